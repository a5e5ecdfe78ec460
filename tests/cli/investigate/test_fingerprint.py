"""``attest fingerprint`` and ``trace``, as owners and examiners type them (specs/protocol/fingerprint.md)."""

from __future__ import annotations

import json
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Any

import pytest

from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.disclosure import open_bundle
from glasslog.encoding.statement import from_json
from glasslog.ledger.entry import SealedEntry, encode_leaf
from glasslog.sealing.commitments import seal_item
from glasslog_artifacts.weights.model_digests import measure
from glasslog_cli.__main__ import run
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.attestations import run_statement
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.sealing.vault import Vault
from support.audit_ledger import World, write_tiles_folder
from support.fingerprint_models import OWNER, make_model, quantise, save
from support.web_server import Reply, serve
from support.weights_files import (
    onnx_of,
    torch_zip_of,
)


class Ledger:
    """A log on disk, its policy, and the commands."""

    def __init__(self, folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.folder, self.capsys, self.world = folder, capsys, World()

    def run(self, *words: object) -> tuple[int, str, str]:
        status = run([str(word) for word in words])
        return status, *self.capsys.readouterr()

    def publish(self) -> tuple[object, ...]:
        self.world.publish()
        (self.folder / "log").mkdir()
        write_tiles_folder(self.world, self.folder / "log")
        (self.folder / "policy").write_bytes(self.world.policy.format())
        return "--log", self.folder / "log", "--policy", self.folder / "policy"


@pytest.fixture
def ledger(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Ledger:
    return Ledger(tmp_path, capsys)


@pytest.mark.extended
def test_a_model_is_attested_and_its_copy_traced(ledger: Ledger, tmp_path: Path) -> None:
    model = save(tmp_path / "model.safetensors", make_model(1))
    first = save(tmp_path / "first.pt", make_model(3), torch_zip_of)
    status, said, _ = ledger.run("attest", "fingerprint", model, "--initial", first, "--json")
    assert status == 0
    for one in json.loads(said)["statements"]:
        ledger.world.add_height([ledger.world.say(OWNER, from_json(json.dumps(one["statement"])))])
    log = ledger.publish()
    renamed = {f"x{at}": quantise(8)(one) for at, one in enumerate(make_model(1).values())}
    copy = save(tmp_path / "copy.onnx", renamed, onnx_of)
    status, said, told = ledger.run("model", "match", copy, *log, "--examiner", "Institute One")
    assert status == 0
    assert told.startswith(
        "MATCH: these weights resemble at least one logged model\n"
        "  lead       8 of 8 matrices indicate a common origin or shared initialisation with model.safetensors (log "
    )
    predicate: Any = json.loads(said)["predicate"]
    assert (predicate["outcome"], predicate["grade"]) == ("linked", "lead")
    assert predicate["examiner"] == {"name": "Institute One"}
    assert ledger.run("model", "match", copy, *log[:2])[2].startswith("MATCH in an unconfirmed log: ")
    with (tmp_path / "screen").open("w") as screen, redirect_stdout(screen), redirect_stderr(screen):
        ledger.run("model", "match", copy, *log)
    shown = (tmp_path / "screen").read_text()
    assert "{" not in shown
    assert shown.endswith("add -o finding.json\n")
    status, said, _ = ledger.run("model", "match", copy, *log[:2], "--json")
    value = json.loads(said)
    assert (status, value["trace"][0]["hits"], value["trace"][0]["outcome"]) == (3, 8, "linked")
    assert value["statements"][0]["statement"]["predicate"]["rules"][1]["state"] == "unknown"
    stranger = save(tmp_path / "stranger.safetensors", make_model(2))
    status, said, told = ledger.run("model", "match", stranger, *log)
    assert (status, json.loads(said)["predicate"]["outcome"]) == (4, "not-linked")
    assert told.startswith("NO MATCH: ")
    assert "  compared   1 of the 1 fingerprints in " in told
    assert "No trust policy confirms this log." in ledger.run("model", "match", stranger, *log[:2])[2]
    told = ledger.run("model", "match", stranger, *log, "--verbose")[2]
    assert "indicates a common origin (1 of 1 fingerprints had comparable matrices)." in told


def test_two_fine_tunes_of_a_public_base_that_no_log_has(ledger: Ledger, tmp_path: Path) -> None:
    """F7, F9: the finding says by which file the base struck them, for hubs call every file the same."""
    (tmp_path / "base").mkdir()
    base = save(tmp_path / "base" / "model.safetensors", make_model(9))
    one, other = (save(tmp_path / f"{at}.safetensors", make_model(at, first=make_model(9))) for at in (1, 2))
    ledger.world.add_height([ledger.world.say(OWNER, from_json(ledger.run("attest", "fingerprint", one)[1]))])
    log = ledger.publish()
    assert "not evidence: both models may derive from a third." in ledger.run("model", "match", other, *log)[2]
    short, end, _ = ledger.run("model", "match", other, *log, "--public", base)[2].partition("Details: --verbose")
    assert f"by {OWNER}, but the public model.safetensors has those matrices too" in short
    assert (short.startswith("NO LEAD: "), bool(end), len(short.split()) <= 50) == (True, True, True)
    status, _, told = ledger.run("model", "match", other, *log, "--verbose")
    assert status == 0
    assert told.splitlines()[1].startswith("8 of 8 matrices indicate a common origin or shared initialisation ")
    assert "That is a lead (a reason to investigate further), not evidence." in told
    assert "both may derive from a third model" in told
    status, said, told = ledger.run("model", "match", other, *log, "--public", base, "--verbose")
    root, predicate = (measure(base).content_root or b"").hex(), json.loads(said)["predicate"]
    assert (status, predicate["outcome"]) == (4, "inconclusive")
    assert f"8 excluded: model.safetensors (content root {root[:16]}…), which the examiner reports as public" in told
    assert predicate["evidence"] == [{"name": "model.safetensors", "digest": {"glasslogTensorsV1": root}}]
    assert told.startswith("NO LEAD: ")
    assert "a lead" not in told
    assert "Matrices that do not match do not rule out copying." in told


@pytest.mark.extended
@pytest.mark.parametrize("seed", [7_216_554_810_293_847_561, 42, 67280421310721])
def test_a_recorded_seed_shows_that_nobody_else_began_so(ledger: Ledger, tmp_path: Path, seed: int) -> None:
    """F8: from 64 random bits, which the run committed to before its first step."""
    begun = make_model(3)
    with Recorder(tmp_path, "run", seed=seed, strict=True) as recorder:
        recorder.begin([Memory(name, "F32", one.shape, one.tobytes()) for name, one in begun.items()])
    journal, trained = read_journal(tmp_path / "run.journal"), make_model(1, first=begun)
    model, first = save(tmp_path / "model.safetensors", trained), save(tmp_path / "first.safetensors", begun)
    said = json.loads(ledger.run("attest", "fingerprint", model, "--initial", first, "--json")[1])["statements"]
    for one in [run_statement(journal.chain.start), *(from_json(json.dumps(one["statement"])) for one in said)]:
        ledger.world.add_height([ledger.world.say(OWNER, one)])
    log = ledger.publish()
    copy = save(tmp_path / "copy.safetensors", {name: quantise(4)(one) for name, one in trained.items()})
    assert ledger.run("model", "match", copy, *log)[0] == 4
    status, _, told = ledger.run("model", "match", copy, *log, "--rebuilt", first)
    assert (status, told[:10]) == (2, "IMPRINT-03")  # nobody could say what the seed was
    status, _, told = ledger.run(
        "model", "match", copy, *log, "--rebuilt", first, "--run", tmp_path / "run.journal", "--verbose"
    )
    if seed < 1 << 60:  # the last one is what PyTorch's generators begin from if nobody gives them a seed
        assert (status, told.partition(", which others may")[0]) == (2, f"IMPRINT-03 run 'run' has the seed {seed}")
    else:
        assert (status, told.splitlines()[1][:53]) == (0, "8 of 8 matrices indicate a common origin with model.s")


@pytest.mark.extended
def test_a_sealed_imprint_is_compared_once_it_is_opened(ledger: Ledger, tmp_path: Path) -> None:
    """F2: the log has 32 bytes of it, and whoever is given the bundle the rest."""
    model = save(tmp_path / "model.safetensors", make_model(1))
    Vault.create(vault := tmp_path / "vault")
    status, said, _ = ledger.run("attest", "fingerprint", model, "--seal", vault, "-o", tmp_path / "i.sealed", "--json")
    assert status == 0
    item, world = (tmp_path / "i.sealed").read_bytes(), ledger.world
    commitment = seal_item(item, world.membership.genesis_hash, OWNER, 0)
    world.add_height([world.make_block([encode_leaf(SealedEntry(OWNER, 0, commitment))], author=OWNER)])
    log, (sealed,) = ledger.publish(), json.loads(said)["sealed"]
    index = next(at for at, leaf in enumerate(world.leaves) if leaf.endswith(commitment))
    (opening,) = Vault.open(vault).read(sealed["id"]).openings(None)
    (tmp_path / "i.bundle").write_bytes(open_bundle(make_dated_bundle(world.reader(), index), opening))
    shuffled = {name: one[::-1] for name, one in make_model(1).items()}
    copy = save(tmp_path / "copy.safetensors", shuffled)
    assert ledger.run("model", "match", copy, *log)[0] == 4
    status, _, told = ledger.run("model", "match", copy, *log, "--revealed", tmp_path / "i.bundle", "--verbose")
    assert (status, told.splitlines()[1][:18]) == (0, "8 of 8 matrices in")
    assert ledger.run("model", "match", copy, *log[:2], "--revealed", tmp_path / "i.bundle")[0] == 2
    (tmp_path / "cut.bundle").write_bytes((tmp_path / "i.bundle").read_bytes()[:-9])
    assert ledger.run("model", "match", copy, *log, "--revealed", tmp_path / "cut.bundle")[0] == 2  # 1 is a broken log
    twice = ("--revealed", tmp_path / "i.bundle") * 2
    assert len(json.loads(ledger.run("model", "match", copy, *log, *twice, "--json")[1])["trace"]) == 1
    stranger = save(tmp_path / "stranger.safetensors", make_model(2))
    assert "sealed" not in ledger.run("model", "match", stranger, *log, *twice)[2].partition("Trust policy: ")[0]


@pytest.mark.parametrize("variable", ["GLASSLOG_NODE", "GLASSLOG_SPOOL"])
def test_no_variable_makes_a_comparison_public(ledger: Ledger, tmp_path: Path, monkeypatch, variable: str) -> None:
    model = save(tmp_path / "model.safetensors", make_model(1))
    ledger.world.add_height([ledger.world.say(OWNER, from_json(ledger.run("attest", "fingerprint", model)[1]))])
    log = ledger.publish()
    with serve(lambda *_: Reply()) as (url, requests):
        monkeypatch.setenv(variable, url if variable == "GLASSLOG_NODE" else str(tmp_path / "spool"))
        status, _, told = ledger.run("model", "match", model, *log)
    submissions = [path for path in requests if path.startswith("/v1/")]
    assert (status, submissions, (tmp_path / "spool").exists()) == (0, [], False)
    assert f"nothing was sent, because {variable}" in told


def test_an_examiner_without_a_name_is_refused_before_all_is_read(ledger: Ledger, tmp_path: Path) -> None:
    status, _, told = ledger.run("model", "match", tmp_path / "none", "--log", tmp_path / "none", "--examiner", "")
    assert (status, told[:7]) == (2, "PRED-04")


def test_what_was_not_read_of_a_log_is_said(ledger: Ledger, tmp_path: Path) -> None:
    model = save(tmp_path / "model.safetensors", make_model(1))
    log = ledger.publish()
    (entries,) = (tmp_path / "log" / "tile" / "entries").rglob("000.p/*")
    entries.unlink()
    status, _, told = ledger.run("model", "match", model, *log)
    assert status == 2
    assert told.startswith("UNDETERMINED: ")
    assert "This log could not be read completely, and may have more fingerprints." in told


def test_a_broken_log_is_no_ground_for_a_finding(ledger: Ledger, tmp_path: Path) -> None:
    model = save(tmp_path / "model.safetensors", make_model(1))
    log = ledger.publish()
    (entries,) = (tmp_path / "log" / "tile" / "entries").rglob("000.p/*")
    data = bytearray(entries.read_bytes())
    data[-40] ^= 1
    entries.write_bytes(data)
    status, said, told = ledger.run("model", "match", model, *log)
    assert (status, said) == (1, "")
    assert told.startswith("IMPRINT-02")
