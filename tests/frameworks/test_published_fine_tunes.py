"""Record an unmodified Trainer script, publish what it saved with one command, and verify the download."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_cli.__main__ import run
from glasslog_lab.recorder.journal import read_start
from support.hub_server import serve_hub
from support.running_testnet import run_testnet
from support.waiting import PATIENCE

pytestmark = pytest.mark.journey

transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")

LAB = "lab-1.example"
SIZES = {"vocab_size": 96, "hidden_size": 64, "intermediate_size": 96, "num_hidden_layers": 2, "num_attention_heads": 2}
TRAIN = """
import sys
from datasets import load_dataset
import torch
from peft import LoraConfig, get_peft_model
from transformers import AutoModelForCausalLM, Trainer, TrainingArguments

base, out = sys.argv[1:]
torch.manual_seed(0)
model = AutoModelForCausalLM.from_pretrained(base, dtype=torch.float32)
if out == "lora":
    model = get_peft_model(model, LoraConfig(r=4, lora_alpha=8, target_modules=["q_proj", "v_proj"]))
data = load_dataset("json", data_files="train.jsonl", cache_dir="datasets")["train"]
arguments = TrainingArguments(
    f"{out}/checkpoints", max_steps=4, save_steps=2 if out == "lora" else 100, per_device_train_batch_size=2,
    save_strategy="steps" if out == "lora" else "no", learning_rate=1e-2, report_to=[], use_cpu=True, disable_tqdm=True,
)
trainer = Trainer(model, arguments, train_dataset=data)
trainer.train()
if out == "lora":
    trainer.save_model("lora/adapter")
    model = model.merge_and_unload()
model.to(torch.bfloat16).save_pretrained(f"{out}/release", max_shard_size="100KB")
"""


@dataclass(frozen=True)
class Lab:
    """A project folder with a recorded LoRA run, and the commits of the base models on the Hub."""

    folder: Path
    commits: dict[str, str]
    examiner: Path


def record_run(out: str, base: str) -> None:
    """Train in the current folder, and save the results in ``out``."""
    named = [] if out == "full" else ["--base", f"hf://maker/{base}"]  # or the recorder asks the model
    command = ["record", *named, "--data", "train.jsonl", "--", sys.executable, "train.py", f"maker/{base}"]
    subprocess.run([sys.executable, "-m", "glasslog_cli", *command, out], check=True, timeout=5 * PATIENCE)


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    top = tmp_path_factory.mktemp("lab")
    (folder := top / "project").mkdir()
    torch: Any = import_module("torch")
    shared = {**SIZES, "num_key_value_heads": 2, "tie_word_embeddings": True}
    bases = {
        "llama": transformers.LlamaForCausalLM(transformers.LlamaConfig(**shared)),
        "mixtral": transformers.MixtralForCausalLM(transformers.MixtralConfig(**shared, num_local_experts=4)),
    }
    with run_testnet(top / "net") as network, pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        for variable in ("XDG_CONFIG_HOME", "XDG_CACHE_HOME"):
            patch.setenv(variable, str(top / variable))
        for name, count in (("train.jsonl", 8), ("test.jsonl", 2)):
            rows = [[(row * count + place) % 96 for place in range(8)] for row in range(count)]
            Path(name).write_text("".join(json.dumps({"input_ids": row, "labels": row}) + "\n" for row in rows))
        Path("train.py").write_text(TRAIN)
        node, policy = str(network.labs[0].config_path), str(network.policy_path)
        assert run(["context", "add", "lab", "--node", node, "--policy", policy]) == 0
        for hub in serve_hub(top / "hub-cache"):
            commits = {}
            for name, model in bases.items():
                model.to(torch.bfloat16).save_pretrained(top / name)
                commits[name] = hub.push(f"maker/{name}", top / name)
            record_run("lora", "llama")
            yield Lab(folder, commits, network.validators[0].config_path)


@pytest.mark.extended(cases=["full/release-llama-4", "experts/release-mixtral-4"])
@pytest.mark.parametrize(
    ("saved", "base", "step"),
    [
        ("lora/checkpoints/checkpoint-2", "llama", 2),
        ("lora/release", "llama", 4),
        ("lora/adapter", "llama", 4),
        ("full/release", "llama", 4),
        ("experts/release", "mixtral", 4),
    ],
)
def test_fine_tune_is_published_and_verified(
    lab: Lab, saved: str, base: str, step: int, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    out = saved.partition("/")[0]
    if not Path(out).exists():
        record_run(out, base)
    name = f"{saved.replace('/', '-')}@1"
    declared = ["--data-source", "synthetic", "--data-license", "CC0-1.0"]
    assert run(["publish", saved, "--name", name, "--license", "MIT", "--eval", "loss=2.5@test.jsonl", *declared]) == 0
    download = shutil.copytree(saved, tmp_path / "download")
    sources = [f"hf://maker/{base}", "lora/adapter"]
    model = glasslog.verify(download, publisher=LAB, name=name, require="run,evaluation", made_from=sources)
    assert model.release.bases == (f"hf://maker/{base}@{lab.commits[base][:12]}",)
    assert model.release.datasets == ("train.jsonl (synthetic; CC0-1.0)",)
    assert model.release.runs[0].endswith(f"step {step}")
    assert sum("was recomputed locally" in note for note in model.notes) == 2
    if saved.endswith("release"):
        assert transformers.AutoModelForCausalLM.from_pretrained(model.path).config.model_type == base

    capsys.readouterr()
    assert run(["model", "assess", str(download), "--json"]) == 0
    assessed = json.loads(capsys.readouterr().out)
    results = {rule["rule"]: rule["result"] for rule in assessed["rules"]}
    assert (results["parent-mismatch"], results["output-mismatch"], results["step-gap"]) == ("pass",) * 3
    # Nobody has replayed the run's batches, and the log is compared with no second copy.
    undecided = {"undeclared-data": "unable", "split-view": "unable"}
    assert {rule: result for rule, result in results.items() if result in ("fail", "unable")} == undecided
    assert assessed["lineage"]["missing"] == []
    assert run(["model", "lineage", str(download)]) == 0
    shown = capsys.readouterr().out
    assert all(part in shown for part in (f"maker/{base}", "train.jsonl", "training run", f"pkg:generic/{name}"))
    assert not any(each.is_new for each in glasslog.publish(saved, name=name, license="MIT").attestations)


def test_weights_that_the_run_did_not_give_are_not_published_as_its_output(lab: Lab) -> None:
    changed = Path(shutil.copytree("lora/release", "lora/changed"))
    shard = min(changed.glob("*.safetensors"))
    data = shard.read_bytes()
    shard.write_bytes(data[:-2] + bytes([data[-2] ^ 2]) + data[-1:])
    with pytest.raises(glasslog.OperatingError, match=r"MODEL-0[68] .*`run=False`"):
        glasslog.publish(changed, name="changed@1", license="MIT")
    with pytest.raises(glasslog.OperatingError, match="MODEL-"):
        glasslog.publish("lora/release", name="other-base@1", license="MIT", base="hf://maker/mixtral")
    glasslog.publish(changed, name="changed@1", license="MIT", run=False, base="hf://maker/llama")
    with pytest.raises(glasslog.VerificationError, match="no recorded training run"):
        glasslog.verify(changed, publisher=LAB, require="run")


def test_without_a_run_a_merge_is_checked_and_an_adapter_names_its_base(lab: Lab) -> None:
    options: dict[str, Any] = {"name": "unrecorded@1", "license": "MIT", "run": False, "dry_run": True}
    merged = glasslog.publish("lora/release", base="hf://maker/llama", **options).attestations[0]
    assert merged.statement["predicate"]["derivation"]["checked"] == "rounding"
    with pytest.raises(glasslog.OperatingError, match=r"MODEL-08 .* is not the merge"):
        glasslog.publish("lora/release", base="hf://maker/llama", adapter="lora/checkpoints/checkpoint-2", **options)
    adapter = glasslog.publish("lora/adapter", **options).attestations[0].statement["predicate"]
    assert adapter["baseModelRelation"] == "adapter"
    assert adapter["baseModel"][0]["uri"] == f"pkg:huggingface/maker/llama@{lab.commits['llama']}"


def test_a_recorded_and_replayed_fine_tune_is_assessed_as_consistent(lab: Lab) -> None:
    """This comes last, because the replay changes the assessment of the run's other releases."""
    data = {"data_source": "synthetic", "data_license": "CC0-1.0"}
    glasslog.publish("lora/release", name="lora-release@1", license="MIT", evaluations="loss=2.5@test.jsonl", **data)
    journal = min(Path("glasslog-records").glob("*.journal"), key=lambda path: read_start(path).started)
    # Publishing a checkpoint adds a proof to the folder from which the second segment is replayed.
    glasslog.publish("lora/checkpoints/checkpoint-2", name="lora-checkpoints-checkpoint-2@1", license="MIT", **data)
    consent = ["--run-code", read_start(journal).environment["kit"], "--no-sandbox"]
    replay = ["replay", str(journal), "--count", "2", "--data", "train.jsonl", *consent]
    assert run([*replay, "--node", str(lab.examiner), "--wait"]) == 0
    assessed = glasslog.assess("lora/release", log=lab.examiner.with_name("data"))
    assert (assessed.status, assessed.result) == (0, "consistent")
