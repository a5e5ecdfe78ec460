"""Record unmodified scripts with ZeRO, QLoRA and DPO, publish them as ``record`` suggests, and verify the result."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from frameworks.stack_processes import TWO_RANKS, require, run_python
from glasslog_cli.__main__ import run
from glasslog_lab.recorder import read_order
from glasslog_lab.recorder.environment import SAME_RUN
from glasslog_lab.recorder.journal import read_start

require("deepspeed", "trl", "bitsandbytes")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

LAB = "lab.example"
ZERO = """
import json, sys
import deepspeed
from transformers import AutoModelForCausalLM, Trainer, TrainingArguments

deepspeed.ops.__compatible_ops__["deepspeed_shm_comm"] = False  # compile nothing
out, stage = sys.argv[1:]
config = dict.fromkeys(["train_batch_size", "train_micro_batch_size_per_gpu", "gradient_accumulation_steps"], "auto")
config |= {"bf16": {"enabled": True}, "zero_optimization": {"stage": int(stage)}}
arguments = TrainingArguments(
    f"{out}/checkpoints", max_steps=4, save_steps=2, logging_steps=1, per_device_train_batch_size=2, learning_rate=1e-2,
    gradient_accumulation_steps=2, weight_decay=0.1, optim="adamw_torch", bf16=True, use_cpu=True, ddp_backend="gloo",
    deepspeed=config, disable_tqdm=True,
)
rows = [[int(word) + 2 for word in json.loads(line)["prompt"].split()] for line in open("train.jsonl")]
data = [{"input_ids": row, "labels": row} for row in rows]
trainer = Trainer(AutoModelForCausalLM.from_pretrained("base"), arguments, train_dataset=data)
trainer.train()
assert isinstance(trainer.model_wrapped, deepspeed.DeepSpeedEngine)
"""
QLORA = """
import json, sys
from datasets import Dataset
from peft import LoraConfig
from transformers import AutoModelForCausalLM, BitsAndBytesConfig, set_seed
from trl import SFTConfig, SFTTrainer

out = sys.argv[1]
set_seed(0)
quantization = BitsAndBytesConfig(load_in_4bit=True, bnb_4bit_quant_type="nf4", bnb_4bit_use_double_quant=True)
model = AutoModelForCausalLM.from_pretrained("base", quantization_config=quantization, device_map="cpu")
data = Dataset.from_list([{"text": json.loads(line)["prompt"]} for line in open("train.jsonl")])
arguments = SFTConfig(
    f"{out}/checkpoints", max_steps=4, save_steps=2, logging_steps=1, per_device_train_batch_size=2, learning_rate=1e-2,
    bf16=False, use_cpu=True, report_to=[], disable_tqdm=True,
)
trainer = SFTTrainer(model, arguments, train_dataset=data, peft_config=LoraConfig(r=2))
trainer.train()
"""
DPO = """
import json, sys
from datasets import Dataset
from trl import DPOConfig, DPOTrainer

out = sys.argv[1]
data = Dataset.from_list([json.loads(line) for line in open("train.jsonl")])
arguments = DPOConfig(
    f"{out}/checkpoints", max_steps=4, save_steps=2, logging_steps=1, per_device_train_batch_size=2, learning_rate=1e-2,
    bf16=False, use_cpu=True, report_to=[], disable_tqdm=True,
)
trainer = DPOTrainer("base", args=arguments, train_dataset=data)
trainer.train()
"""
SAVE = """
trainer.save_model(f"{out}/final")
if trainer.is_world_process_zero():
    with open(f"{out}/losses.json", "w") as file:
        json.dump([entry["loss"] for entry in trainer.state.log_history if "loss" in entry], file)
"""
STACKS = {  # the script, the words before and after its name, and the rows that a rank consumes in a step
    "zero-1": (ZERO, TWO_RANKS, ["1"], 4),
    "zero-2": (ZERO, TWO_RANKS, ["2"], 4),
    "qlora": (QLORA, [], [], 2),
    "dpo": (DPO, [], [], 2),
}


@dataclass(frozen=True)
class Recorded:
    """A training that ran with and without ``record`` in the current folder, and what ``record`` printed."""

    stack: str
    printed: str


def write_base(folder: Path) -> None:
    """Save a model whose embeddings are smaller than the scales of its quantized layers, as in Llama 2 70B."""
    tokenizers: Any = import_module("tokenizers")
    transformers: Any = import_module("transformers")
    vocabulary = {word: number for number, word in enumerate(["<e>", "<u>", *map(str, range(14))])}
    words = tokenizers.Tokenizer(tokenizers.models.WordLevel(vocabulary, "<u>"))
    words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    transformers.PreTrainedTokenizerFast(tokenizer_object=words, eos_token="<e>", pad_token="<e>").save_pretrained(
        folder
    )
    sizes = {"vocab_size": 16, "hidden_size": 64, "intermediate_size": 128, "num_hidden_layers": 2}
    transformers.LlamaForCausalLM(transformers.LlamaConfig(**sizes, num_attention_heads=2)).save_pretrained(folder)


@pytest.fixture(scope="module", params=STACKS)
def recorded(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Recorded]:
    top, (script, launcher, arguments, _) = tmp_path_factory.mktemp(request.param), STACKS[request.param]
    (folder := top / "project").mkdir()
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        for variable in ("XDG_CONFIG_HOME", "XDG_CACHE_HOME", "XDG_DATA_HOME"):
            patch.setenv(variable, str(top / variable))
        write_base(folder / "base")
        rows = [{"prompt": f"{n % 8} {n // 8} 3", "chosen": f" {n % 14}", "rejected": " 0 0"} for n in range(32)]
        Path("train.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
        Path("glasslog.toml").write_text('[datasets."train.jsonl"]\nsource = "synthetic"\nlicense = "CC0-1.0"\n')
        Path("train.py").write_text(script + SAVE)
        run_python(folder, *launcher, "train.py", "plain", *arguments)
        record = ["-m", "glasslog_cli", "record", "--base", "base", "--data", "train.jsonl", "--", sys.executable]
        printed = run_python(folder, *record, *launcher, "train.py", "recorded", *arguments)
        assert run(["init", LAB]) == 0
        yield Recorded(request.param, printed)


def find_weights(folder: str | Path) -> Path:
    (path,) = Path(folder).glob("*.safetensors")
    return path


def test_recording_changes_neither_losses_nor_weights(recorded: Recorded) -> None:
    plain, with_record = (json.loads(Path(out, "losses.json").read_text()) for out in ("plain", "recorded"))
    assert plain == with_record
    assert len(set(plain)) == 4
    assert find_weights("plain/final").read_bytes() == find_weights("recorded/final").read_bytes()


def test_it_is_one_run_with_every_update_and_its_rows(recorded: Recorded) -> None:
    assert "RECORD-" not in recorded.printed
    assert re.search(r"run\.journal: 4 steps, 0 skipped, 0 gaps, .*\nEvery update of", recorded.printed)
    journals = list(Path("glasslog-records").glob("*.journal"))
    assert [path.name for path in journals if SAME_RUN not in read_start(path).environment] == ["run.journal"]
    rows = [
        [index for batch in step.micro_batches or () for index in batch.indices or ()]
        for journal in journals
        for step in read_order(journal)
    ]
    rows_per_step = STACKS[recorded.stack][3]
    assert [len(step) for step in rows] == [rows_per_step] * 4 * len(journals)
    assert len({index for step in rows for index in step}) == rows_per_step * len(rows)


def test_the_suggested_publish_gives_a_model_that_verifies_with_its_run(
    recorded: Recorded, capsys: pytest.CaptureFixture[str]
) -> None:
    (suggested,) = re.findall(r"Next, to publish the model: glasslog (.*? --license SPDX)", recorded.printed)
    words = shlex.split(suggested.replace("NAME@VERSION", "tuned@1").replace("SPDX", "MIT"))
    assert words[:2] == ["publish", "recorded/final"]
    assert run(words) == 0
    assert run(["verify", "recorded/final", "--publisher", LAB, "--require", "run"]) == 0

    capsys.readouterr()
    assert run(["model", "assess", "recorded/final", "--json"]) == 0
    results = {rule["rule"]: rule["result"] for rule in json.loads(capsys.readouterr().out)["rules"]}
    assert "fail" not in results.values()
    assert (results["output-mismatch"], results["step-gap"]) == ("pass", "pass")
    # Nobody can recompute a quantization, and here it concerns most weights.
    assert results["parent-mismatch"] == ("unable" if recorded.stack == "qlora" else "pass")


def test_a_checkpoint_is_published_with_its_step(recorded: Recorded) -> None:
    published = ["publish", "recorded/checkpoints/checkpoint-2", "--name", "early@1", "--license", "MIT"]
    assert run([*published, "--to", "early"]) == 0
    assert run(["verify", "early", "--publisher", LAB, "--require", "run"]) == 0


def test_weights_changed_after_training_are_refused_as_the_run_s(
    recorded: Recorded, capsys: pytest.CaptureFixture[str]
) -> None:
    weights = find_weights(shutil.copytree("plain/final", "changed"))
    data = weights.read_bytes()
    weights.write_bytes(data[:-2] + bytes([data[-2] ^ 2]) + data[-1:])
    assert run(["publish", "changed", "--name", "changed@1", "--license", "MIT"]) == 2
    assert "is found in no recorded step" in " ".join(capsys.readouterr().err.split())


def test_another_base_is_refused(recorded: Recorded, capsys: pytest.CaptureFixture[str]) -> None:
    write_base(Path("other"))
    assert run(["publish", "recorded/final", "--name", "other@1", "--license", "MIT", "--base", "other"]) == 2
    assert "MODEL-11" in capsys.readouterr().err
