"""The demonstration's parts: what a lineage has to hold to be told, what a screen shows; and one whole run."""

from __future__ import annotations

import copy
import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
import trio

import glasslog
from glasslog.encoding.statement import encode_statement, from_json
from glasslog.ledger.entry import number_entry
from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import HEAD, STATEMENT
from glasslog_cli.demo import command as demo_command
from glasslog_host.errors import OperatingError
from glasslog_reader.mirror.explorer_site import check_site
from glasslog_reader.trust_files import load_policy
from glasslog_trials.demo import training
from glasslog_trials.demo.cli_driver import open_command_server
from glasslog_trials.demo.lineage_trace import LineageWalker
from glasslog_trials.demo.progress_bar import Screen
from glasslog_trials.testnet import Testnet as Network
from glasslog_trials.testnet import new_testnet
from support.command_line import run_cli
from support.waiting import PATIENCE

Json = dict[str, Any]
LOG_STARTS = 6
LIES = ["altered-replica", "forged-bundle", "loosened-policy", "lone-fork", "swapped-labels", "double-history"]
RELEASED_FIELDS = {
    "finalized",
    "model",
    "index",
    "checkpoint",
    "seconds_to_published",
    "validators",
    "bundle",
    "policy",
    "bundle_verified",
    "audits",
    "site",
    "training",
    "replay",
    "lineage",
}


class Log:
    """A log and its search in memory: what the lineage asks of a replica."""

    def __init__(self, statements: list[Json]) -> None:
        encoded = [encode_statement(from_json(json.dumps(one))) for one in statements]
        self.leaves = {LOG_STARTS + at: number_entry("lab-1.example", at, one) for at, one in enumerate(encoded)}
        self.subjects = [
            (bytes.fromhex(digest), LOG_STARTS + at)
            for at, one in enumerate(statements)
            for subject in one["subject"]
            for digest in subject["digest"].values()
        ]

    def entry(self, index: int) -> bytes | None:
        return self.leaves.get(index)

    def bundle(self, index: int) -> bytes:
        return self.leaves[index]

    def by_subject(self, digest: bytes) -> list[int]:
        return sorted({index for one, index in self.subjects if one == digest})


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("lineage") / "run"
    program = [sys.executable, "-m", "glasslog_trials.digits.digits"]
    subprocess.run([*program, "train", folder, "--steps", "9", "--every", "3"], check=True, capture_output=True)
    return folder


@pytest.fixture
def stated(run: Path) -> list[Json]:
    return [json.loads(file.read_text()) for file in sorted((run / "statements").iterdir())]


def follow(run: Path, tmp_path: Path, statements: list[Json]) -> LineageWalker:
    log = Log(statements)
    follower = LineageWalker(log.entry, log.bundle, log.by_subject, tmp_path / "policy", tmp_path)
    follower.follow(sha256((run / "digits.safetensors").read_bytes()).digest())
    return follower


def kind_of(statement: Json) -> str:
    return str(statement["predicateType"].split(":")[-2])


def test_a_lineage_leads_from_the_weights_to_the_data(run: Path, tmp_path: Path, stated: list[Json]) -> None:
    lineage = follow(run, tmp_path, stated).lineage
    assert (lineage.steps, lineage.segments) == (9, 3)
    found = {link.index: link.kind for link in lineage.links}
    kinds = {
        "dataset": "data set",
        "training-run": "training run",
        "evaluation-bar": "bar",
        "training-segment": "segment",
    }
    expected = {LOG_STARTS + at: kinds.get(kind_of(one), kind_of(one)) for at, one in enumerate(stated)}
    released = next(index for index, kind in expected.items() if kind == "release")
    assert found == {index: kind for index, kind in expected.items() if index <= released or kind != "model"}


def of(kind: str, number: int = 0) -> Callable[[list[Json]], Json]:
    return lambda stated: [one for one in stated if kind_of(one) == kind][number]


def without(kind: str, number: int = 0) -> Callable[[list[Json]], list[Json]]:
    return lambda stated: [one for one in stated if one is not of(kind, number)(stated)]


def renamed(stated: list[Json], kind: str, number: int, change: Callable[[Json], None]) -> list[Json]:
    """One statement changed, and all that name it by its id name the changed one."""
    changed = of(kind, number)(stated)
    before = statement_id(from_json(json.dumps(changed))).hex()
    change(changed["predicate"])
    after = statement_id(from_json(json.dumps(changed))).hex()
    text = json.dumps(stated).replace(f'"{STATEMENT}": "{before}"', f'"{STATEMENT}": "{after}"')
    return list(json.loads(text))


def changed(kind: str, place: int, /, **members: Any) -> Callable[[list[Json]], list[Json]]:
    return lambda stated: renamed(stated, kind, place, lambda predicate: predicate.update(members))


def moved(kind: str, to: int) -> Callable[[list[Json]], list[Json]]:
    def move(stated: list[Json]) -> list[Json]:
        one = of(kind)(stated)
        rest = [other for other in stated if other is not one]
        return [*rest[:to], one, *rest[to:]]

    return move


def swap_segments(stated: list[Json]) -> list[Json]:
    places = [at for at, one in enumerate(stated) if kind_of(one) == "training-segment"]
    stated[places[0]], stated[places[1]] = stated[places[1]], stated[places[0]]
    return stated


SEAM = {"kind": "gap", "step": 4, "lost": 2}
ELSEWHERE = {"digest": {HEAD: "ab" * 32}}


@pytest.mark.parametrize(
    "plant",
    [
        *[
            without(kind, number)
            for kind, number in [
                ("dataset", 0),
                ("dataset", 1),
                ("training-run", 0),
                ("evaluation-bar", 0),
                ("training-segment", 0),
                ("training-segment", 1),
                ("training-segment", 2),
                ("model", 0),
                ("evaluation", 0),
                ("release", 0),
            ]
        ],
        changed("training-segment", 1, seams=[SEAM]),
        changed("training-segment", 1, number=3),
        changed("training-segment", 1, firstStep=5),
        changed("training-segment", 0, firstStep=2),
        changed("training-segment", 0, lastStep=2),
        changed("training-segment", 1, records=2),
        changed("training-segment", 2, closed="aborted"),
        changed("training-segment", 2, run=ELSEWHERE),
        changed("training-segment", 0, previousHead=ELSEWHERE),
        changed("training-run", 0, level="L0"),
        changed("release", 0, evaluations=[]),
        changed("release", 0, runs=[]),
        changed("release", 0, model={"digest": {STATEMENT: "ab" * 32}}),
        changed("evaluation", 0, bar={"digest": {STATEMENT: "ab" * 32}}),
        moved("evaluation-bar", 7),
        moved("training-run", 7),
        swap_segments,
        lambda stated: [*stated, copy.deepcopy(of("training-segment", 2)(stated))],
    ],
)
def test_a_lineage_with_a_fault_is_not_told(
    run: Path, tmp_path: Path, stated: list[Json], plant: Callable[[list[Json]], list[Json]]
) -> None:
    with pytest.raises(OperatingError, match=r"^DEMO-08 the lineage is broken: .* Next: "):
        follow(run, tmp_path, plant(stated))


def test_a_screen_without_a_terminal_is_plain_lines(capsys: pytest.CaptureFixture[str]) -> None:
    told = list[str]()
    screen = Screen(told.append, live=False)
    screen.open({"parameters": 1_810, "digits": 1_297, "steps": 320, "batch": 32})
    screen.step({"step": 4, "loss": 0.5, "right": 3})
    screen.tell("long " * 100)
    screen.close()
    assert told == ["long " * 100]
    assert capsys.readouterr() == ("", "")


@pytest.mark.parametrize("folder", ["demo", "a folder -- with 'quotes' and \"spaces\"", "/long" * 30])
def test_a_printed_command_can_be_pasted(folder: str) -> None:
    told, words = list[str](), ["verify", f"{folder}/model", "--once", "--policy", f"{folder}/policy", "-o", folder]
    Screen(told.append, live=False).command(shlex.join(["printf", r"%s\n", *words]))
    assert len(told) == 1
    pasted = subprocess.run(["/bin/sh", "-c", "\n".join(told)], capture_output=True, text=True, check=True)
    assert pasted.stdout.splitlines() == words


def test_a_bundle_that_does_not_verify_breaks_the_lineage(run: Path, tmp_path: Path, stated: list[Json]) -> None:
    walker = follow(run, tmp_path, stated)  # its bundles are bare leaves
    walker.policy = new_testnet(tmp_path / "network", validators=4, labs=1, time_ms=0).policy_path
    with pytest.raises(OperatingError, match=r"^DEMO-08 .* the bundle of log index \d+ does not verify"):
        walker.verify()


def test_a_model_that_is_not_there_is_refused_before_anything_starts(tmp_path: Path) -> None:
    with pytest.raises(OperatingError, match=r"^FILE-01 there is no .* Next: "):
        demo_command.command(str(tmp_path / "none"))


@pytest.mark.processes
def test_a_model_of_ones_own_is_attested_and_six_lies_are_caught(run: Path, tmp_path: Path) -> None:
    model = run / "digits.safetensors"
    demo = [sys.executable, "-m", "glasslog_cli", "demo", "--tamper", "--json"]
    done = subprocess.run(
        [*demo, "--model", model, "--keep", tmp_path / "kept"],
        capture_output=True,
        text=True,
        check=False,
        timeout=3 * PATIENCE,
    )
    assert done.returncode == 0, done.stderr
    value = json.loads(done.stdout)
    assert value["bundle_verified"]
    assert {audit["verdict"] for audit in value["audits"]} == {"intact"}
    assert [lie["name"] for lie in value["lies"] if lie["caught"]] == LIES
    assert all(re.fullmatch(r"[A-Z]+(-\d+|\d+)", lie["code"]) for lie in value["lies"])
    assert "diverged at step 33" in value["lies"][4]["says"]
    assert "training" not in value
    assert value["site"] == str(tmp_path / "kept" / "site")
    assert check_site(value["site"], load_policy(Path(value["policy"])), ()).verdict == "sound"


def run_demo(folder: Path, *options: str, **environment: str) -> tuple[Json, str]:
    done = subprocess.run(
        [sys.executable, "-m", "glasslog_cli", "demo", "--json", "--keep", folder, *options],
        capture_output=True,
        text=True,
        check=False,
        timeout=3 * PATIENCE,
        env=os.environ | environment,
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout), done.stderr


def check_the_lead_is_mentioned_twice(folder: Path) -> None:
    """Require the copy's lead once in its answer and once in its lineage, from the command and in the report."""
    mention = re.compile(r"^(?=.*basalt-one)(?=.*gazette-base).*\blead\b|Possible copy", re.MULTILINE)
    read = "--log", folder / "site", "--policy", folder / "network/policy"
    printed = run_cli("model", "assess", folder / "models/basalt-one", *read, "--verbose").stdout
    answer, _, details = printed.partition("\nlineage\n")
    lineage, _, verdicts = details.partition("\nverdicts\n")
    assert [len(mention.findall(part)) for part in (answer, lineage, verdicts)] == [1, 1, 0], printed

    # A drawing of the lineage repeats its text by design.
    page = re.sub(r"<svg.*?</svg>", "", (folder / "report.html").read_text(), flags=re.DOTALL)
    parts = [re.sub(r"<[^>]*>", "", part) for part in re.split(r"(?=<h2)", page)]
    places = [part.strip().splitlines()[0] for part in parts for _ in mention.findall(part)]
    assert len(places) == 2, places
    assert (places[0].startswith("FLAGGED: basalt-one"), places[1].endswith(": Lineage")) == (True, True)


@pytest.mark.main
@pytest.mark.processes
def test_the_whole_demo_keeps_its_released_fields_and_leaves_the_users_files_alone(tmp_path: Path) -> None:
    home = tmp_path / "home"
    home.mkdir()
    (tmp_path / "glasslog.toml").write_text("not TOML")
    folders = dict.fromkeys(("XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_STATE_HOME"), str(home))
    value, _ = run_demo(tmp_path / "a demo", "--tamper", **folders)
    assert value.keys() == RELEASED_FIELDS | {"lies", "language_models"}
    assert [lie["name"] for lie in value["lies"] if lie["caught"]] == LIES
    assert {validator["size"] for validator in value["validators"]} == {value["checkpoint"]}
    models = value["language_models"].pop("models")
    assert value["language_models"] == {"replay": "exact", "match": "linked", "refused": "withdrawn", "text": "in"}
    assert len({model["content_root"] for model in models}) == 4
    for model in models:
        verified = glasslog.verify(model["folder"], publisher=model["publisher"], policy=value["policy"], offline=True)
        assert verified.release.name == model["name"]
    assert not [*home.iterdir()]
    check_the_lead_is_mentioned_twice(tmp_path / "a demo")


@pytest.mark.processes
def test_with_only_the_node_extra_the_demo_names_the_missing_extra_before_it_starts(tmp_path: Path) -> None:
    absent = ("numpy", "fsspec", "gguf", "huggingface_hub", "yaml", "warcio", "networkx", "pyarrow")
    (tmp_path / "sitecustomize.py").write_text(f"import sys\nsys.modules.update(dict.fromkeys({absent}))\n")
    done = subprocess.run(
        [sys.executable, "-m", "glasslog_cli", "demo", "--once", "--keep", tmp_path / "kept"],
        capture_output=True,
        text=True,
        check=False,
        timeout=PATIENCE,
        env=os.environ | {"PYTHONPATH": str(tmp_path)},
    )
    assert done.returncode != 0
    assert "EXTRA-01" in done.stderr
    assert "numpy>=2" in done.stderr
    assert not (tmp_path / "kept").exists()


@pytest.mark.parametrize(
    ("program", "says"), [("glasslog_trials.digits.none", "No module named"), ("glob", "status 0")]
)
def test_a_training_that_does_not_happen_is_said_to(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, program: str, says: str
) -> None:
    monkeypatch.setattr(training, "PROGRAM", program)
    testnet = Network(tmp_path, None, ())  # type: ignore[arg-type]  # nothing is submitted
    with pytest.raises(OperatingError, match=rf"^DEMO-02 the training failed: .*{says}.* Next: "):
        trio.run(training.train, testnet, tmp_path / "training", Screen(lambda _line: None, live=False))


def test_the_command_server_runs_each_command_in_its_own_folder_and_survives_a_failure(tmp_path: Path) -> None:
    async def play() -> None:
        async with open_command_server() as server:
            ask = partial(server.require, cwd=tmp_path, environment={"XDG_CONFIG_HOME": str(tmp_path)})
            with pytest.raises(OperatingError, match=r"^DEMO-09 `glasslog audit --log absent` ended with status 2: \w"):
                await ask("audit", "--log", "absent")
            await ask("context", "add", "first", "--log", "copy")
            shown = await ask("context", "show", "first", "--json")
            assert str(tmp_path / "copy") in json.dumps(shown)

    (tmp_path / "copy").mkdir()
    (tmp_path / "copy/checkpoint").touch()
    trio.run(play)
