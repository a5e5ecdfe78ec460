"""The base and the other models that ``glasslog record`` finds among the weights that a script loads (C13)."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from glasslog_lab.recorder.artifact_locations import BaseInput, read_inputs
from glasslog_lab.recorder.torch import attach
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

# Importing transformers takes seconds, so one process forks a child for each case.
CASES = """
import copy, gc, sys
import peft, torch
from safetensors.torch import load_file
from transformers import AutoConfig, AutoModelForCausalLM, LlamaForCausalLM, Trainer, TrainingArguments
from multiprocessing import get_context

load, tokens = LlamaForCausalLM.from_pretrained, torch.arange(4)[None]

def fit(model, steps=2, between=lambda: None):
    optimizer = torch.optim.SGD([value for value in model.parameters() if value.requires_grad], lr=0.5)
    for _ in range(steps):
        model.train()(tokens, labels=tokens).loss.backward()
        optimizer.step()
        between()

def lora(model):
    return peft.get_peft_model(model, peft.LoraConfig(r=2, target_modules=["q_proj"], init_lora_weights=False))

def trainer(model, steps, resume):
    arguments = TrainingArguments("out", max_steps=steps, save_steps=2, use_cpu=True, report_to=[], learning_rate=0.1)
    rows = [{"input_ids": [1, 2, 3], "labels": [1, 2, 3]}] * 8
    Trainer(model, arguments, train_dataset=rows).train(resume_from_checkpoint=resume)

class Vision(torch.nn.Module):
    def __init__(self):
        super().__init__()
        self.tower, self.language = load("tower").requires_grad_(False), load("base")
    def forward(self, tokens, labels):
        return self.language(tokens, labels=labels)

def dpo():
    reference, model = load("copy", dtype=torch.bfloat16), load("base")
    torch.load("data.pt"), torch.load("optimizer.pt")
    average = copy.deepcopy(model)
    fit(model)

def distil():
    teacher, related, model = load("teacher"), load("related"), load("base").half().float()
    fit(model)
    load("tower")  # after the training

def scratch():
    teacher = load("teacher")
    fit(LlamaForCausalLM(AutoConfig.from_pretrained("teacher")))

def tower():
    fit(Vision())

def late():
    fit(load("base"), between=lambda: load("teacher"))

def files():
    model = LlamaForCausalLM(AutoConfig.from_pretrained("base"))
    model.load_state_dict(load_file("base/model.safetensors"))
    teacher = torch.nn.Linear(4, 4)
    teacher.weight.data = load_file("odd.safetensors")["w"]
    fit(model)

def adapter(is_resumed=False):
    model = load("base")
    model = peft.PeftModel.from_pretrained(model, "adapter", is_trainable=True) if is_resumed else lora(model)
    fit(model)
    model.save_pretrained("adapter")

def foreign():
    fit(peft.PeftModel.from_pretrained(load("base"), "theirs", is_trainable=True))

def auto():
    model = AutoModelForCausalLM.from_pretrained("theirs")
    model.lm_head.requires_grad_()
    fit(model)

def restart(is_resumed=False):
    model = load("restarted") if is_resumed else LlamaForCausalLM(AutoConfig.from_pretrained("base"))
    fit(model)
    model.save_pretrained("restarted")

def checkpoint(is_resumed=False):
    reference, model = load("copy"), load("base")
    if is_resumed:
        torch.load("out/ema.pt")
    trainer(model, 4 if is_resumed else 2, is_resumed)
    torch.save({name: value + 1 for name, value in model.state_dict().items()}, "out/ema.pt")

def run(name, *arguments):
    from glasslog_lab.recorder.torch import Attached
    (attached,) = [one for one in gc.get_objects() if type(one) is Attached]
    attached._target = name + "-records"
    globals()[name](*arguments)

for case in sys.argv[1:]:
    name, _, again = case.partition("+")
    print("case", case, file=sys.stderr, flush=True)
    child = get_context("fork").Process(target=run, args=(name, True) if again else (name,))
    child.start()
    child.join()
    assert child.exitcode == 0, case
"""
EXPECTED = {
    "dpo": ("base", {}),
    "distil": ("base", {"teacher": "not-stated", "related": "not-stated"}),
    "scratch": (None, {"teacher": "not-stated"}),
    "tower": ("base", {"tower": "part"}),
    "late": ("base", {"teacher": "not-stated"}),
    "files": ("base", {"odd.safetensors": "not-stated"}),
    "adapter": ("base", {}),
    "foreign": ("base", {"theirs": "part"}),
    "auto": ("base", {"theirs": "part"}),
    "restart": (None, {}),
    "checkpoint": ("base", {}),
}


def make_model(size: int = 8) -> Any:
    sizes = {"hidden_size": size, "intermediate_size": size, "num_hidden_layers": 1, "num_attention_heads": 2}
    return transformers.LlamaForCausalLM(transformers.LlamaConfig(vocab_size=24, **sizes))


def record(folder: Path, *words: str, status: int = 0) -> str:
    environment = {**os.environ, "HF_HUB_OFFLINE": "1", "OMP_NUM_THREADS": "1", "XDG_CACHE_HOME": str(folder / "cache")}
    command = [sys.executable, "-m", "glasslog_cli", "record", *words]
    done = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, timeout=3 * PATIENCE, check=False
    )
    assert done.returncode == status, done.stderr
    return done.stderr


def list_models(journal: Path) -> tuple[str | None, dict[str, str]]:
    inputs = read_inputs(journal)
    assert inputs.models is not None
    base = None if inputs.base is None else Path(inputs.base.location).name
    return base, {Path(model.location).name: model.role.value for model in inputs.models}


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with some models, in which each case has been recorded."""
    import peft
    from safetensors.torch import save_file

    folder, base = tmp_path_factory.mktemp("lab"), make_model()
    for name, model in ("base", base), ("copy", base), ("teacher", make_model()), ("tower", make_model(4)):
        model.save_pretrained(folder / name)
    base.lm_head.weight.data += 1
    base.save_pretrained(folder / "related")
    settings = peft.LoraConfig(r=2, target_modules=["q_proj"], init_lora_weights=False)
    base.name_or_path = str(folder / "base")
    peft.get_peft_model(base, settings).save_pretrained(folder / "theirs")
    save_file({"w": torch.randn(4, 4)}, folder / "odd.safetensors")
    torch.save({"features": torch.randn(9, 9)}, folder / "data.pt")
    torch.save({"state": {"lm_head.weight": {"exp_avg": torch.randn(24, 8)}}}, folder / "optimizer.pt")
    (folder / "train.py").write_text(CASES)
    resumed = "adapter+again", "restart+again", "checkpoint+again"
    messages = record(folder, "--", sys.executable, "train.py", *EXPECTED, *resumed)
    (folder / "messages").write_text(messages)
    return folder


@pytest.mark.parametrize("case", EXPECTED)
def test_a_run_lists_the_models_that_it_loaded_and_nothing_else(lab: Path, case: str) -> None:
    journals = list((lab / f"{case}-records").glob("*.journal"))
    assert journals
    assert all(list_models(journal) == EXPECTED[case] for journal in journals), list(map(list_models, journals))


def test_the_models_are_listed_at_the_start_and_a_late_one_gets_one_warning(lab: Path) -> None:
    messages = (lab / "messages").read_text()
    assert f"glasslog: {lab / 'tower'} is a part of the trained model" in messages
    assert messages.count("RECORD-") == 1, messages
    assert f"RECORD-22 the script loaded {lab / 'teacher'} after the run's first update" in messages


def test_a_model_that_is_written_again_after_the_run_is_known_to_have_changed(lab: Path) -> None:
    (model,) = read_inputs(lab / "files-records" / "run.journal").models or ()
    assert not model.has_changed()
    Path(model.location).touch()
    assert model.has_changed()


def test_a_job_that_loads_a_model_and_takes_no_step_is_told_how_to_attest_its_data(lab: Path) -> None:
    script = "from safetensors.torch import load_file; load_file('teacher/model.safetensors')"
    messages = record(lab, "--name", "generation", "--", sys.executable, "-c", script, status=3)
    assert f" attest dataset DATA --generated-by {lab / 'teacher'}`" in messages


@pytest.mark.parametrize("is_loaded", [True, False])
def test_an_attached_model_has_a_base_only_if_it_has_those_weights(tmp_path: Path, is_loaded: bool) -> None:
    make_model().save_pretrained(tmp_path / "base")
    model = transformers.LlamaForCausalLM.from_pretrained(tmp_path / "base")
    model = model if is_loaded else transformers.LlamaForCausalLM(model.config)
    attach(tmp_path, model, teachers=["gpt-5"], evaluators=[tmp_path / "base"]).close()
    assert read_inputs(tmp_path / "run.journal").base == (BaseInput(str(tmp_path / "base")) if is_loaded else None)
    assert list_models(tmp_path / "run.journal")[1] == {"gpt-5": "teacher", "base": "evaluator"}
