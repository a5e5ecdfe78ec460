"""Consent, the log's beacon, and recorded commands that crash, hang or cheat (custody.md, C10, C18)."""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from glasslog.custody.replay_sampling import draw_segments
from glasslog_host.node_address import ConfiguredNode
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.checkpoint_files import FileDigest, hash_file
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.kit import Kit, write_kit
from glasslog_lab.recorder.replay.segments import Replayed
from glasslog_reader.log_view import open_lookup
from glasslog_trials.testnet import Testnet as Network
from support.command_line import run_cli
from support.published_models import node_of
from support.waiting import PATIENCE

BEACON = "--beacon", "00" * 32
FOLDER = "import json, os, pathlib; folder = pathlib.Path(json.loads(os.environ['GLASSLOG_RECORD'])['folder'])\n"


def state(step: int) -> list[Memory]:
    return [Memory("w", "U8", (1,), bytes([step]))]


def honest(first: int, last: int) -> list[Replayed]:
    return [Replayed(step, content_root(state(step))) for step in range(first - 1, last + 1)]


def record(folder: Path, script: str = "", inputs: Mapping[str, FileDigest] | None = None) -> tuple[Path, str]:
    """Record three segments of one step, claiming that ``script`` trained them. Return the journal and kit digest."""
    files = {"/lab/train.py": script.encode()}
    kit = Kit("00", ("python", "train.py"), "/lab", "/lab/bin/python", (), files, inputs or {}, {}, {}, (1, 1))
    with Recorder(folder, strict=True, environment={"kit": kit.digest}).begin(state(0)) as recorder:
        for step in range(1, 4):
            recorder.step(state(step))
            recorder.checkpoint()
    write_kit(kit, folder / "run.journal")
    return folder / "run.journal", kit.digest


def test_no_process_starts_without_consent_or_with_a_changed_kit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, digest = record(tmp_path / "records", "raise SystemExit(3)")
    started, create = [], subprocess.Popen.__init__
    monkeypatch.setattr(subprocess.Popen, "__init__", lambda *a, **k: started.append(a) or create(*a, **k))
    for words in ((), ("--run-code", digest), ("--sandbox", "bubblewrap"), ("--run-code", "1" * 64, "--no-sandbox")):
        shown = run_cli("replay", path, *BEACON, "--note", "two words", *words)
        assert (shown.returncode, shown.stdout) == (2, "")
        assert all(text in shown.stderr for text in ("REPLAY-07", "python train.py", "/lab/train.py", digest))
    following = shlex.split(re.findall(r"`(.*)`", shown.stderr)[-1])[1:]
    for file in (path.with_suffix(".kit") / name for name in ("kit.json", "files/lab/train.py")):
        kept = file.read_bytes()
        file.write_bytes(kept[:-2] + b"0" + kept[-1:])
        assert "REPLAY-04" in run_cli(*following).stderr
        file.write_bytes(kept)
    assert not started
    predicate = run_cli(*following).json["predicate"]
    assert (len(started), predicate["note"]) == (1, "two words")
    assert "ended with status 3" in predicate["sampled"][0]["reason"]


@pytest.mark.parametrize(
    ("script", "reason", "printed"),
    [
        ("", "the command ended with status 0 before step", ""),
        ("raise KeyError('\\x1b[2J/home/private')", "the command ended with status 1 before step", "/home/private"),
        ("import time; time.sleep(600)", "the replay did not end within 3 seconds", ""),
        (FOLDER + "folder.mkdir(); (folder / 'result.json').write_text('[')", "the replay's results cannot be", ""),
        (FOLDER + "folder.mkdir(); (folder / 'result.json').symlink_to('JOURNAL')", "the replay left something", ""),
    ],
    ids=["nothing", "crash", "hang", "nonsense", "link"],
)
def test_a_command_that_does_not_train_is_unable(tmp_path: Path, script: str, reason: str, printed: str) -> None:
    path, digest = record(tmp_path, script.replace("JOURNAL", str(tmp_path / "run.journal")))
    limit = 3 if "sleep" in script else 600
    done = run_cli("replay", path, *BEACON, "--run-code", digest, "--no-sandbox", "--timeout", limit)
    (segment,) = done.json["predicate"]["sampled"]
    assert (done.returncode, segment["outcome"], segment["reason"][: len(reason)]) == (1, "unable", reason)
    assert printed in done.stderr
    assert (done.json["predicate"]["detectionProbability"], "catches" in done.stderr) == ("0", False)
    assert "0 of 3 segments replayed" in done.stderr
    assert "\x1b" not in done.stderr
    assert not any(private in done.stdout for private in ("private", "glasslog-partial-", str(tmp_path)))


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP], ids=lambda number: number.name)
def test_an_interrupted_replay_leaves_no_process_and_no_scratch_folder(tmp_path: Path, number: int) -> None:
    os.mkfifo(pipe := tmp_path / "pipe")
    (scratch := tmp_path / "scratch").mkdir()
    script = f"import time; pipe = open({str(pipe)!r}, 'w'); time.sleep({PATIENCE})\n"
    script += "print('survived', file=pipe, flush=True)"
    path, digest = record(tmp_path, script)
    defaults = "[signal.signal(n, h) for n, h in ((1, signal.SIG_DFL), (2, signal.default_int_handler))]"  # under nohup
    program = f"import runpy, signal; {defaults}; runpy.run_module('glasslog_cli', run_name='__main__')"
    command = [sys.executable, "-c", program, "replay", path, *BEACON, "--run-code", digest, "--no-sandbox"]
    environment = {**os.environ, "TMPDIR": str(scratch)}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as process, pipe.open() as running:
        process.send_signal(number)
        assert (running.read(), process.communicate()[0], process.returncode) == ("", b"", 130)
    assert not list(scratch.iterdir())


def test_inputs_are_listed_by_folder_and_code_among_them_is_named(tmp_path: Path) -> None:
    (given := tmp_path / "given").write_text("rows")
    names = [*(f"/cache/model/part-{number:02}.safetensors" for number in range(30)), "/cache/model/z.py", "/lab/rows"]
    path, _ = record(tmp_path, inputs=dict.fromkeys(names, hash_file(given)))
    shown = run_cli("replay", path, *BEACON, "--data", f"file://{given}").stderr
    assert re.search(r"(?m)^inputs +/cache/model: 31 files, 124 bytes$", shown)
    assert re.search(r"(?m)^input +/lab/rows \(4 bytes\)$", shown)
    assert re.search(r"(?m)^code +/cache/model/z.py ", shown)
    assert ("REPLAY-07" in shown, "part-07" in shown) == (True, False)


def test_people_are_shown_a_short_probability(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "examiner", type("Module", (), {"replay": honest}))
    done = run_cli("replay", record(tmp_path)[0], "examiner:replay", *BEACON, "--count", 2)
    assert "with probability 0.666\n" in done.stderr
    assert done.json["predicate"]["detectionProbability"] == "0.666666666666"


@pytest.mark.parametrize(
    ("words", "code"),
    [
        ((*BEACON, "--sandbox", "bubblewrap", "--no-sandbox"), "REPLAY-08"),
        (("json:dumps", *BEACON, "--sandbox", "bubblewrap"), "REPLAY-08"),
        ((*BEACON, "--tolerance", "inf"), "REPLAY-08"),
        ((), "REPLAY-09"),
    ],
)
def test_unusable_options_are_refused(tmp_path: Path, words: tuple[str, ...], code: str) -> None:
    assert code in run_cli("replay", record(tmp_path)[0], *words).stderr


def test_the_log_gives_one_beacon_and_only_for_the_journal_that_it_holds(
    shared_network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, _ = record(tmp_path / "records")
    monkeypatch.setitem(sys.modules, "examiner", type("Module", (), {"replay": honest}))
    node = node_of(shared_network)
    command = "replay", path, "examiner:replay", "--log", node, "--policy", shared_network.policy_path
    assert "REPLAY-10 nobody has attested this run" in run_cli(*command).stderr
    assert run_cli("attest", "run", path, "--node", node, "--wait").returncode == 0
    first = run_cli(*command).json["predicate"]
    with open_lookup(node, None) as lookup:
        size = lookup.size
    assert run_cli(*command, "--node", node, "--wait").returncode == 0
    with open_lookup(node, None, at_least=size + 1, wait=PATIENCE):
        assert run_cli(*command).json["predicate"] == first
    journal, beacon = read_journal(path), bytes.fromhex(first["beacon"]["digest"]["sha256"])
    (index,) = draw_segments(beacon, journal.chain.start.run, range(3), 1)
    assert first["sampled"][0]["segment"]["digest"] == {"glasslogHeadV1": journal.segments[index][0].head.hex()}
    log = "--log", ConfiguredNode.read(Path(node)).url, "--policy", shared_network.policy_path
    assessed = run_cli("model", "assess", content_root(state(3)).hex(), *log, "--json")
    assert re.search(r'"beacon-early"[^}]*"pass"', assessed.stdout), assessed.stdout + assessed.stderr
    path.write_bytes(path.read_bytes()[:-1])
    assert "REPLAY-10 the journal lacks 1 of the 4 segments" in run_cli(*command).stderr


@pytest.mark.parametrize("step", [0, 3], ids=["initial", "final"])
def test_a_replay_does_not_vouch_for_logged_weights_that_the_journal_lacks(shared_network, tmp_path, monkeypatch, step):
    path, _ = record(tmp_path / "records")
    monkeypatch.setitem(sys.modules, "examiner", type("Module", (), {"replay": honest}))
    node, attestations = node_of(shared_network), tmp_path / "run.jsonl"
    run_cli("attest", "run", path, "-o", attestations)
    recorded, copied = (content_root(state(each)).hex() for each in (step, 99))
    attestations.write_text(attestations.read_text().replace(recorded, copied))
    assert run_cli("log", "submit", attestations, "--node", node, "--wait").returncode == 0
    refused = run_cli("replay", path, "examiner:replay", "--log", node, "--policy", shared_network.policy_path)
    assert (refused.returncode, "attests other weights or gaps" in refused.stderr) == (2, True)
