"""Two ranks commit to the root of the saved model without gathering it (C8)."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog.custody import Event, EventKind, Record, merge_ranks
from glasslog.custody.run_records import ROWS
from glasslog_artifacts.weights.model_digests import measure
from glasslog_cli.__main__ import run
from glasslog_lab.recorder.journal import read_journal
from support.running_testnet import run_testnet
from support.waiting import PATIENCE

transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

TRAINING_PATIENCE = 5 * PATIENCE  # distributed training takes minutes even on an idle machine
VARIABLES = {"OMP_NUM_THREADS": "1", "HF_HUB_OFFLINE": "1"} | (
    {"GLOO_SOCKET_IFNAME": "lo"} if sys.platform == "linux" else {}
)
TRAIN = """
import json, sys
from transformers import AutoModelForCausalLM, Trainer, TrainingArguments
from transformers.distributed import DistributedConfig

model = AutoModelForCausalLM.from_pretrained("base", distributed_config=DistributedConfig(fsdp_size=2))
arguments = TrainingArguments(
    sys.argv[1], max_steps=3, save_steps=2, save_only_model=True, per_device_train_batch_size=2, use_cpu=True
)
trainer = Trainer(model, arguments, train_dataset=[json.loads(line) for line in open("train.jsonl")])
trainer.train()
trainer.save_model(f"{sys.argv[1]}/final")
"""
COUNT = """
import atexit, json, runpy, sys, torch.distributed as distributed

model = runpy.run_path("train.py", run_name="__main__")["model"]
rank, groups = distributed.get_rank(), list(distributed.distributed_c10d._world.pg_map)
atexit._run_exitfuncs()  # the recorder closes the run here
held = sum(value.to_local().numel() for value in model.parameters()) / model.num_parameters()
with open(f"{sys.argv[1]}-{rank}.json", "w") as file:
    json.dump({"held": held, "collectives": sum(group._get_sequence_number_for_group() for group in groups)}, file)
"""


def run_all(folder: Path, *commands: list[str]) -> None:
    """Run Python commands side by side, and leave none of their processes behind."""
    started = [
        subprocess.Popen([sys.executable, *words], cwd=folder, env=os.environ | VARIABLES, start_new_session=True)
        for words in commands
    ]
    try:
        assert [process.wait(TRAINING_PATIENCE) for process in started] == [0] * len(started)
    finally:
        for process in started:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGTERM)  # torchrun then ends its ranks
                with suppress(subprocess.TimeoutExpired):
                    process.wait(40)
                process.kill()


@pytest.fixture(scope="module")
def runs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder, script = tmp_path_factory.mktemp("runs"), Path(__file__).with_name("sharded_runs.py")
    run_all(folder, *(["-W", "ignore", str(script), str(folder), rank] for rank in "01"))
    return folder


def read_records(folder: Path, name: str = "run") -> list[Record]:
    return [Record.decode(data) for _, records in read_journal(folder / f"{name}.journal").segments for data in records]


def list_events(folder: Path, kind: EventKind) -> list[Event]:
    return [record.event for record in read_records(folder) if record.event.kind is kind]


def read_last_root(folder: Path) -> bytes | None:
    """Return the root that the run commits to after its last step."""
    return read_journal(folder / "run.journal").end.params


def read_root(folder: Path, name: str) -> bytes:
    root = measure(folder / f"{name}.safetensors").content_root
    assert root is not None
    return root


def read_seen(folder: Path, rank: int = 0) -> Any:
    return json.loads((folder / f"seen-{rank}.json").read_text())


@pytest.mark.parametrize(
    "name",
    ["fsdp2", "hsdp", "fsdp1", "fsdp1-original", "ddp", "fsdp2-budget", "ddp-budget", "fsdp2-gather", "columns-gather"],
)
def test_two_ranks_commit_to_the_root_of_the_saved_file(runs: Path, name: str) -> None:
    folder = runs / name
    checkpoints = list_events(folder, EventKind.CHECKPOINT)
    assert [event.params for event in checkpoints if event.optimizer] == [read_root(folder, "checkpoint")]
    # Under a budget, the other states that the script took are checkpoints too.
    taken = {read_root(folder, path.stem) for path in folder.glob("*.safetensors")} if "budget" in name else set()
    assert {event.params for event in checkpoints if not event.optimizer} <= taken
    assert read_last_root(folder) == read_root(folder, "close")
    assert not list_events(folder, EventKind.GAP)
    assert read_seen(folder)["keys"] == []


@pytest.mark.parametrize("name", ["fsdp2-budget", "ddp-budget"])
def test_shared_steps_send_under_4_kib_per_tensor_and_rank(runs: Path, name: str) -> None:
    folder = runs / name
    sent = {int(tag.split("/")[0]): size for tag, size in read_seen(folder, 1)["sent"].items() if "/step/" in tag}
    assert len(sent) >= 2
    assert 0 < max(sent.values()) < 4096
    roots = {event.step: event.params for event in list_events(folder, EventKind.STEP)}
    for step in sorted(sent)[:2]:
        assert roots[step] == read_root(folder, f"step-{step}")


def test_a_stopped_hashing_thread_stalls_no_step(runs: Path) -> None:
    folder = runs / "stopped"
    assert read_seen(folder, 1)["released"] is True
    waiting = read_seen(folder)["waiting"]  # the threads that waited for rank 1, in order
    assert len(waiting) > 20
    assert "MainThread" not in waiting[: waiting.index("trained")]
    assert [event.params for event in list_events(folder, EventKind.STEP)] == [None] * 20 + [read_root(folder, "close")]
    assert "20 weight commitments were lost: rank 1 " in read_seen(folder)["line"]


def test_sharded_run_commits_after_every_step_and_only_rank_0_claims_it(runs: Path) -> None:
    assert "every update of FSDPSequential (11 tensors, 17,817 parameters)" in read_seen(runs / "fsdp2")["line"]
    assert len({event.params for event in list_events(runs / "fsdp2", EventKind.STEP)} - {None}) == 4
    assert read_seen(runs / "fsdp2", 1)["line"].endswith("; rank 0's journal has the weight commitments")


@pytest.mark.parametrize("name", ["fsdp2", "ddp"])
def test_checkpoint_and_close_commit_to_the_heads_of_all_ranks(runs: Path, name: str) -> None:
    own, other = read_records(runs / name), read_records(runs / name, "run-rank1")
    ends = [record for record in own if record.event.kind in (EventKind.CHECKPOINT, EventKind.CLOSE)]
    assert len(ends) == 2
    for end in ends:
        step = next(one for one in other if (one.event.kind, one.event.step) == (EventKind.STEP, end.event.step))
        following = next(one for one in other if one.number == step.number + 1)
        assert end.event.rank_heads == merge_ranks([end.previous, following.previous])


def test_split_columns_are_not_hashed_in_memory(runs: Path) -> None:
    assert "only saved checkpoints commit to the weights, which are sharded" in read_seen(runs / "columns")["line"]
    assert {record.event.params for record in read_records(runs / "columns")} == {None}


@pytest.mark.parametrize(
    ("name", "reason"), [("unequal", "rank 1's replica of 3.bias differs"), ("frozen", "0.weight")]
)
def test_hidden_write_on_rank_1_becomes_a_gap(runs: Path, name: str, reason: str) -> None:
    (gap,) = list_events(runs / name, EventKind.GAP)
    assert reason in gap.reason
    assert read_last_root(runs / name) == read_root(runs / name, "close")


@pytest.mark.parametrize("name", ["alone", "dead"])
def test_missing_rank_costs_one_commitment_and_no_step(runs: Path, name: str) -> None:
    assert "1 weight commitment was lost: rank 1 " in read_seen(runs / name)["line"]
    assert [event.params is not None for event in list_events(runs / name, EventKind.STEP)] == [True, True]


def test_rank_0_hashes_alone_if_no_other_replica_is_recorded(runs: Path) -> None:
    folder = runs / "unrecorded"
    assert read_last_root(folder) == read_root(folder, "close")
    assert list_events(folder, EventKind.CLOSE)[0].rank_heads is None


@pytest.mark.parametrize("journal", ["run", "run-rank1"])
def test_all_ranks_resume_at_the_step_that_rank_0_finds(runs: Path, journal: str) -> None:
    events = [record.event for record in read_records(runs / "resumed", journal)]
    assert [event.step for event in events if event.kind is EventKind.STEP] == [1, 2, 3, 4, 3]


def test_trainer_on_two_fsdp_ranks_is_published_and_verified_without_a_gather(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for variable in ("XDG_CONFIG_HOME", "XDG_CACHE_HOME"):
        monkeypatch.setenv(variable, str(tmp_path / variable))
    sizes = {"vocab_size": 97, "hidden_size": 32, "intermediate_size": 49, "num_hidden_layers": 1}
    config = transformers.LlamaConfig(**sizes, num_attention_heads=2, tie_word_embeddings=True)
    transformers.LlamaForCausalLM(config).save_pretrained("base")
    rows = "".join(json.dumps({"input_ids": [n, 2, 3], "labels": [n, 2, 3]}) + "\n" for n in range(16))
    for name, text in {"train.py": TRAIN, "count.py": COUNT, "train.jsonl": rows}.items():
        Path(name).write_text(text)
    local = ["--rdzv-backend", "c10d", "--rdzv-endpoint", "127.0.0.1:0", "--local-addr", "127.0.0.1"]
    launch = ["-m", "torch.distributed.run", "--nproc-per-node", "2", *local, "count.py"]
    record = ["-m", "glasslog_cli", "record", "--base", "base", "--data", "train.jsonl", "--", sys.executable]
    run_all(tmp_path, [*record, *launch, "recorded"], [*launch, "plain"])

    for rank in range(2):
        recorded, plain = (json.loads(Path(f"{name}-{rank}.json").read_text()) for name in ("recorded", "plain"))
        assert recorded == plain
        assert 0.45 < recorded["held"] < 0.55
        assert recorded["collectives"] > 0
    assert read_root(tmp_path, "recorded/final/model") == read_root(tmp_path, "plain/final/model")
    steps = list_events(tmp_path / "glasslog-records", EventKind.STEP)
    assert [event.values.get(ROWS) for event in steps] == [2, 2, 2]
    with run_testnet(tmp_path / "net") as network:
        node, policy = str(network.labs[0].config_path), str(network.policy_path)
        assert run(["context", "add", "lab", "--node", node, "--policy", policy]) == 0
        declared = ["--license", "MIT", "--data-source", "synthetic", "--data-license", "CC0-1.0"]
        for number, saved in enumerate(("recorded/checkpoint-2", "recorded/final")):
            assert run(["publish", saved, "--name", f"sharded@{number}", *declared]) == 0
            glasslog.verify(saved, publisher="lab-1.example", name=f"sharded@{number}", require="run")
