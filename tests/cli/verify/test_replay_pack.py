"""``replay --pack`` hands an examiner all that a replay needs, and nothing else."""

from __future__ import annotations

import shlex
import shutil
from pathlib import Path

import pytest

from glasslog_api.attest.run_input_hashing import measure_inputs
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.artifact_locations import RunInputs, add_inputs, read_inputs
from glasslog_lab.recorder.checkpoint_files import commit_checkpoint, hash_file, list_entries
from glasslog_lab.recorder.kit import Kit, write_kit
from glasslog_lab.recorder.tensor_lists import read_states
from lab.recorder.test_replay_processes import BEACON, state
from support.command_line import run_cli

TOKEN = "hf_" + "qZxKvTbWnRmJcYpLdGsHfUaEoNiMkXwB"[::-1]
JOURNAL = Path("lab/records/run.journal")
PACK = "replay", JOURNAL, "--pack", "pack", "--data", "lab/train.jsonl", "--base", "lab/base"


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def record(
    script: str = "", word: str = "--fast", arguments: str = "", config: str = "{}", second: str = "lab/unread.jsonl"
) -> None:
    """Record three steps with checkpoints, beside private files. The run declares a dataset that it does not read."""
    files = {
        "train.jsonl": '{"a": 1}\n',
        "unread.jsonl": '{"a": "private"}\n',
        "base/config.json": config,
        "base/.env": "private",
        "records/other.inputs": "private",
        "out/notes.txt": "private",
        **{f"out/checkpoint-{step}/training_args.bin": f"{step}\0{arguments}\0" for step in (1, 2, 3)},
    }
    for name, text in files.items():
        Path("lab", name).parent.mkdir(parents=True, exist_ok=True)
        Path("lab", name).write_text(text)
    inputs = {f"/lab/{name}": hash_file(Path("lab", name)) for name in ("train.jsonl", "base/config.json")}
    code = {"/lab/train.py": script.encode()}
    kit = Kit("00", ("python", "train.py", word), "/lab", "/lab/bin/python", (), code, inputs, {}, {}, (1, 1))
    declared = measure_inputs(None, ["lab/train.jsonl", second], JOURNAL.parent, lambda *_: None, print)
    outputs = tuple(str(Path(f"lab/out/checkpoint-{step}").absolute()) for step in (1, 2, 3))
    with Recorder(JOURNAL.parent, strict=True, environment={"kit": kit.digest}).begin(state(0)) as recorder:
        for step, output in enumerate(outputs, 1):
            recorder.step(state(step))
            recorder.checkpoint(files=commit_checkpoint(recorder, output))
    write_kit(kit, JOURNAL)
    add_inputs(JOURNAL, RunInputs(datasets=declared.datasets, outputs=outputs))


def test_a_pack_is_enough_without_the_labs_folder_and_has_nothing_private(tmp_path: Path) -> None:
    record()
    Path("lab/out/checkpoint-3/added").write_text("private")
    withheld, states = (read_inputs(JOURNAL).datasets[1].secret or Path()).read_bytes().strip(), read_states(JOURNAL)
    done = run_cli(*PACK, "--json")
    assert (done.json["steps"], "no checkpoint is packed for steps 3" in done.stderr) == ([1, 2], True)
    shutil.rmtree("lab")
    contents = [Path("pack", name).read_bytes() for name in list_entries(Path("pack"))]
    assert (len(contents), Path("pack").stat().st_mode & 0o077) == (done.json["files"], 0)
    assert [text for text in (b"private", b"unread", withheld, bytes(tmp_path)) if text in b"\n".join(contents)] == []
    assert read_states(Path("pack/run.journal")) == states != ()
    shown = run_cli(*shlex.split(done.json["replay"])[1:], *BEACON, "--count", 3).stderr
    assert all(text in shown for text in ("the data is the run's dataset", "checkpoint-2", "REPLAY-07")), shown
    assert "unable" not in shown


@pytest.mark.parametrize(
    "leak",
    [{"script": f"login({TOKEN!r})"}, {"word": f"--token={TOKEN}"}, {"arguments": TOKEN}, {"config": TOKEN}],
    ids=["script", "command", "checkpoint", "base"],
)
def test_a_credential_is_packed_only_on_request(leak: dict[str, str]) -> None:
    record(**leak)
    refused = run_cli(*PACK)
    assert (refused.returncode, "REPLAY-12" in refused.stderr, TOKEN in refused.stderr) == (2, True, False)
    assert [path.name for path in Path().iterdir() if "pack" in path.name] == []
    assert run_cli(*PACK, "--as-is").returncode == 0


def test_a_credential_in_a_datasets_folder_is_not_packed() -> None:
    Path("lab/data").mkdir(parents=True)
    Path("lab/data/rows.jsonl").write_text('{"a": 2}\n')
    Path("lab/data/.env").write_text(f"HF_TOKEN={TOKEN}\n")
    record(second="lab/data")
    refused = run_cli(*PACK, "--data", "lab/data")
    assert (refused.returncode, "REPLAY-12 nothing was packed: lab/data/.env" in refused.stderr) == (2, True)


def test_an_incomplete_or_unwanted_pack_is_not_written() -> None:
    record()
    assert "config.json" in run_cli(*PACK[:-2]).stderr
    assert "the run read no file of" in run_cli(*PACK, "--data", "lab/out/notes.txt").stderr
    assert "REPLAY-08" in run_cli(*PACK, "--dry-run").stderr
    assert not Path("pack").exists()
    Path("pack").mkdir()
    assert "FILE-10" in run_cli(*PACK).stderr


def test_an_index_in_an_object_store_is_named_by_its_url_and_packed(tmp_path: Path) -> None:
    Path("train.jsonl").write_text('{"a": 1}\n')
    url = f"local://{tmp_path}/bucket/train.records"
    attested = run_cli("attest", "dataset", "train.jsonl", "--index", url, "--source", "synthetic").json
    root = bytes.fromhex(attested["predicate"]["recordsRoot"]["digest"]["glasslogRecordsV1"])
    inputs = {"/lab/train.jsonl": hash_file(Path("train.jsonl"))}
    kit = Kit(
        "00", ("python", "train.py"), "/lab", "/lab/bin/python", (), {"/lab/train.py": b""}, inputs, {}, {}, (1, 1)
    )
    with Recorder(JOURNAL.parent, strict=True, dataset=root, environment={"kit": kit.digest}).begin(
        state(0)
    ) as recorder:
        recorder.step(state(1))
    write_kit(kit, JOURNAL)
    confirmed = f"the data is the run's dataset {root.hex()[:16]}"
    replay = "replay", JOURNAL, "--data", "train.jsonl"
    assert "add --data with the index's URL" in run_cli(*replay, *BEACON).stderr
    assert confirmed in run_cli(*replay, "--data", url, *BEACON).stderr
    assert (
        "other.records: it does not exist" in run_cli(*replay, "--data", url.replace("train", "other"), *BEACON).stderr
    )
    packed = run_cli(*replay, "--data", url, "--pack", "pack", "--json")
    shutil.rmtree("bucket")
    Path("train.records.secret").unlink()
    assert confirmed in run_cli(*shlex.split(packed.json["replay"])[1:], *BEACON).stderr
