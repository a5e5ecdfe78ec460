"""What frameworks save of a recorded training, and what glasslog says of it: the table of weights.md, by rows."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from glasslog.encoding.statement import from_json
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.derivation.model_linking import Weights, redo
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.tensor_lists import states_folder
from support.command_line import invoke
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
peft: Any = pytest.importorskip("peft", reason="peft is not installed")
pytestmark = pytest.mark.filterwarnings("ignore")

from glasslog_lab.recorder.torch import attach  # noqa: E402  only where torch is there

STEPS = 4


@dataclass
class Trained:
    """A recorded training: its model at the end, what was kept after each step, and its journal."""

    model: Any
    kept: list[dict[str, Any]]
    journal: Path


def make_model(seed: int = 0) -> Any:
    """A language model whose output is tied to its embeddings, as most are."""
    torch.manual_seed(seed)
    config = transformers.LlamaConfig(
        vocab_size=24,
        hidden_size=16,
        intermediate_size=16,
        num_hidden_layers=1,
        num_attention_heads=2,
        num_key_value_heads=2,
        max_position_embeddings=16,
        tie_word_embeddings=True,
    )
    return transformers.LlamaForCausalLM(config)


def train(folder: Path, model: Any, inner: Any = None) -> Trained:
    """Train for a few recorded steps; ``inner`` is called where the model is a part of what is trained."""
    words = torch.arange(16).reshape(2, 8)
    trained = [one for one in model.parameters() if one.requires_grad]
    optimizer, kept = torch.optim.AdamW(trained, lr=0.01), list[dict[str, Any]]()
    attached = attach(folder, model)
    for _ in range(STEPS):
        optimizer.zero_grad()
        (inner or model)(input_ids=words, labels=words).loss.backward()
        optimizer.step()
        kept.append(deepcopy((inner or model).state_dict()))
    attached.close()
    return Trained(model, kept, next(folder.glob("*.journal")))


@pytest.fixture(scope="module")
def trained(tmp_path_factory: pytest.TempPathFactory) -> Trained:
    return train(tmp_path_factory.mktemp("run"), make_model())


def attest(path: Path, run: Path, *words: object) -> tuple[str, Model]:
    """What is said of a file, and its statement."""
    done = invoke("attest", "model", path, "--run", run, "--no-cache", "--json", *words)
    assert done.exit_code == 0, (done.output, done.exception)
    told = json.loads(done.stdout)
    return told["origin"]["line"], Model.read(from_json(json.dumps(told["statements"][0]["statement"])))


def operations(said: Model) -> list[tuple[str, str]]:
    return [(one.name, one.repeated) for one in said.operations]


def load(state: Mapping[str, Any]) -> Any:
    model = make_model()
    model.load_state_dict(state)
    return model


def test_state_dict(trained: Trained, tmp_path: Path) -> None:
    torch.save(trained.model.state_dict(), tmp_path / "model.pt")
    line, said = attest(tmp_path / "model.pt", trained.journal)
    assert "at its end, after step 4 of 4" in line
    assert (operations(said), said.recorded[0].step) == ([], STEPS)


@pytest.mark.parametrize("size", ["1GB", "4KB"], ids=["one file", "shards"])
def test_save_pretrained_leaves_out_a_tied_tensor(trained: Trained, tmp_path: Path, size: str) -> None:
    trained.model.save_pretrained(tmp_path / "model", max_shard_size=size)
    line, said = attest(tmp_path / "model", trained.journal)
    assert "at its end, after step 4 of 4" in line
    assert operations(said) == [("tied", "exact")]
    end = read_journal(trained.journal).end
    assert said.content_root is not None
    assert said.content_root.digest != {TENSORS: end.params} == said.recorded[0].params_root.digest


def test_best_checkpoint_of_mid_run(trained: Trained, tmp_path: Path) -> None:
    load(trained.kept[1]).save_pretrained(tmp_path / "best")
    line, said = attest(tmp_path / "best", trained.journal, "--step-proof", tmp_path / "proof")
    assert "after step 2 of 4" in line
    assert said.recorded[0].step == 2
    assert invoke("attest", "run", trained.journal, "-o", tmp_path / "run.jsonl").exit_code == 0
    words = ("--statement", tmp_path / "run.jsonl", "--content", tmp_path / "best")
    done = invoke("verify", tmp_path / "proof", *words)
    assert done.exit_code == 0, (done.output, done.exception)


@pytest.mark.parametrize("dtype", ["bfloat16", "float16", "float64"])
def test_cast(trained: Trained, tmp_path: Path, dtype: str) -> None:
    trained.model.save_pretrained(tmp_path / "trained")
    cast = deepcopy(trained.model).to(getattr(torch, dtype))
    cast.save_pretrained(tmp_path / "cast")
    alone = invoke("attest", "model", tmp_path / "cast", "--run", trained.journal, "--no-cache")
    assert alone.exit_code == (dtype == "float16"), "only float16 needs the trained file"
    line, said = attest(tmp_path / "cast", trained.journal, "--made-from", tmp_path / "trained")
    assert "checked bit for bit" in line
    assert operations(said) == [("tied", "exact"), ("cast", "exact")]
    with torch.no_grad():  # the next number that the type has: near, and no cast
        first = next(cast.parameters())
        first[0, 0] = torch.nextafter(first[0, 0], torch.tensor(9, dtype=first.dtype))
    cast.save_pretrained(tmp_path / "near")
    words = ("--made-from", tmp_path / "trained", "--no-cache")
    refused = invoke("attest", "model", tmp_path / "near", "--run", trained.journal, *words)
    assert str(refused.exception).startswith("MODEL-08 'model.embed_tokens.weight' of ")


@pytest.mark.parametrize("has_lists", [True, False], ids=["tensor lists", "journal of 0.2.0"])
@pytest.mark.parametrize("dtype", ["float32", "bfloat16"])
def test_adapter_and_its_merge(tmp_path: Path, dtype: str, has_lists: bool) -> None:
    base = make_model().to(getattr(torch, dtype))
    base.save_pretrained(tmp_path / "base")
    base.float()
    config = peft.LoraConfig(r=2, lora_alpha=8, target_modules=["q_proj", "v_proj"], task_type="CAUSAL_LM")
    run = train(tmp_path / "run", peft.get_peft_model(base, config))
    run.model.save_pretrained(tmp_path / "adapter")
    if not has_lists:
        shutil.rmtree(states_folder(run.journal))
    make_model(seed=1).save_pretrained(tmp_path / "other")
    words: tuple[object, ...] = ("--run", run.journal, "--no-cache", "--made-from", tmp_path / "other")
    assert invoke("attest", "model", tmp_path / "adapter", *words).exit_code == 1
    line, said = attest(tmp_path / "adapter", run.journal, "--made-from", tmp_path / "base")
    assert "at its end, after step 4 of 4" in line
    assert operations(said) == [("adapter", "exact"), ("tied", "exact")]
    assert [one.name for one in said.base_model] == ["base"]

    run.model.merge_and_unload().to(getattr(torch, dtype)).save_pretrained(tmp_path / "merged")
    words = ("--made-from", tmp_path / "base", "--made-from", tmp_path / "adapter")
    line, said = attest(tmp_path / "merged", run.journal, *words, "--recipe", tmp_path / "recipe")
    assert operations(said)[2:] == [("merged-adapter", "rounding"), *[("cast", "exact")] * (dtype == "bfloat16")]
    assert [base.name for base in said.base_model] == ["base"]
    merged, *files = (Weights(tmp_path / name, measure(tmp_path / name)) for name in ("merged", "base", "adapter"))
    assert said.derivation == redo((tmp_path / "recipe").read_bytes(), merged, files)
    assert said.recorded[0].step == STEPS
    refused = invoke("attest", "model", tmp_path / "base", "--run", run.journal, "--no-cache", *words)
    assert "is not the merge of the adapter" in str(refused.exception)


def test_averages(trained: Trained, tmp_path: Path) -> None:
    averaged, words = torch.optim.swa_utils.AveragedModel(load(trained.kept[0])), list[object]()
    for step in (2, 3, 4):
        one = load(trained.kept[step - 1])
        one.save_pretrained(tmp_path / str(step))
        averaged.update_parameters(one)
        words += ["--made-from", tmp_path / str(step)]
    averaged.module.save_pretrained(tmp_path / "average")
    _, said = attest(tmp_path / "average", trained.journal, *words)
    assert operations(said) == [("tied", "exact"), ("average", "rounding")]
    assert [one.step for one in said.recorded] == [2, 3, 4]
    refused = invoke("attest", "model", tmp_path / "average", "--run", trained.journal, "--no-cache", *words[:4])
    assert "is not the average" in str(refused.exception)


def test_moving_average_is_self_reported(trained: Trained, tmp_path: Path) -> None:
    moving = torch.optim.swa_utils.AveragedModel(
        load(trained.kept[0]), multi_avg_fn=torch.optim.swa_utils.get_ema_multi_avg_fn(0.9)
    )
    for state in trained.kept:
        moving.update_parameters(load(state))
    moving.module.save_pretrained(tmp_path / "ema")
    line, said = attest(tmp_path / "ema", trained.journal, "--operation", "moving-average")
    assert "is self-reported" in line
    assert (operations(said), said.recorded[0].step) == ([("moving-average", "no")], STEPS)


def test_model_inside_a_module_of_the_program(tmp_path: Path) -> None:
    class Program(torch.nn.Module):  # type: ignore[misc]  # torch is not there for who checks types
        def __init__(self) -> None:
            super().__init__()
            self.model = make_model()

    program = Program()
    run = train(tmp_path / "run", program, program.model)
    program.model.save_pretrained(tmp_path / "model")
    line, said = attest(tmp_path / "model", run.journal)
    assert "at its end, after step 4 of 4" in line
    assert operations(said) == [("renamed", "exact"), ("tied", "exact")]


def test_trained_model_as_a_part_of_what_is_released(trained: Trained, tmp_path: Path) -> None:
    whole = {f"language.{name}": one for name, one in trained.model.state_dict().items()}
    torch.save(whole | {"vision.weight": torch.ones(3)}, tmp_path / "whole.pt")
    line, said = attest(tmp_path / "whole.pt", trained.journal)
    assert operations(said) == [("part", "exact")]
    assert "of its" in line


SHARDED = """
import sys, torch, torch.distributed as distributed
from torch.distributed.checkpoint.state_dict import StateDictOptions, get_model_state_dict
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.fsdp import fully_shard

distributed.init_process_group("gloo")
model = torch.nn.Linear(4, 4)
fully_shard(model, mesh=init_device_mesh("cpu", (2,)))
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
model(torch.ones(3, 4)).sum().backward()
optimizer.step()
whole = get_model_state_dict(model, options=StateDictOptions(full_state_dict=True, cpu_offload=True))
if distributed.get_rank() == 0:
    torch.save(whole, sys.argv[1])
distributed.destroy_process_group()
"""


@pytest.mark.parametrize("gathered", [True, False], ids=["gathered", "in parts"])
def test_weights_that_two_ranks_had_in_parts(tmp_path: Path, gathered: bool) -> None:
    (tmp_path / "train.py").write_text(SHARDED)
    ranks: list[str | Path] = [
        sys.executable,
        "-m",
        "torch.distributed.run",
        "--standalone",
        "--local-addr=127.0.0.1",
        "--nproc-per-node",
        "2",
        tmp_path / "train.py",
    ]
    gather = ["--gather"] if gathered else []
    words = [sys.executable, "-m", "glasslog_cli", "record", "--folder", str(tmp_path / "run"), *gather, "--"]
    done = subprocess.run(
        [*words, *ranks, tmp_path / "whole.pt"], capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    assert done.returncode == 0, done.stderr
    line, said = attest(tmp_path / "whole.pt", tmp_path / "run")
    assert "at its end, after step 1 of 1" in line
    assert operations(said) == []


def test_another_training_of_the_same_model_is_none(trained: Trained, tmp_path: Path) -> None:
    make_model(seed=1).save_pretrained(tmp_path / "other")
    done = invoke("attest", "model", tmp_path / "other", "--run", trained.journal, "--no-cache")
    assert (done.exit_code, done.stdout) == (1, "")
    assert done.stderr.startswith("MODEL-06 ")
