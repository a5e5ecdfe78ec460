"""From unmodified training scripts to readers: a model's lineage has what it learned from, and nothing else.

``lab-1`` owns the models, and ``lab-2`` trains with them. Its scripts are in ``learning_runs.py``.
"""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from hashlib import sha256
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
from blake3 import blake3

from frameworks.stack_processes import TWO_RANKS, require, run_python
from glasslog.predicates.training import TrainingRun
from glasslog_artifacts.files.digest_cache import SETTLED_NS
from glasslog_artifacts.files.file_listing import list_trusted_devices
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.journal import read_start
from glasslog_store import Store
from glasslog_trials.testnet import Testnet as Network
from support.answer_rows import read_rows
from support.command_line import COMMAND, Outcome, run_cli
from support.running_testnet import wait_until_idle
from support.waiting import PATIENCE, wait_until

require("deepspeed", "trl", "bitsandbytes")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

Publish = Callable[[str], str]
OWNER, TRAINER, EXAMINER = "lab-1.example", "lab-2.example", "institute-de.example"
LOADED = "loaded, role not stated"
RELATIONS = "teacher", "includes", LOADED
OTHER_MODELS = {  # by case: the relation to each model besides the base
    "sft": {},
    "dpo": {},
    "dpo-copy": {},
    "dpo-other": {"reference": LOADED},
    "grpo": {"reward": LOADED},
    "student": {"teacher": LOADED},
    "own": {"flagship": LOADED},
    "qlora": {},
    "adapter": {},
    "resumed-adapter": {},
    "ema": {},
    "vision": {"tower": "includes"},
    "evaluated": {},
    "diffusion": {},
}
RECORD = "-m", "glasslog_cli", "record", "--data", "train.jsonl"
TERMS = """
kind = "policy"
assigner = { name = "The owner" }
permissions = [{ action = "evaluate" }]
prohibitions = [{ action = "distil" }]
"""
FINE_TUNE = """
import torch, transformers

model, tokens = transformers.LlamaForCausalLM.from_pretrained("out/student").train(), torch.arange(8)[None]
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
model(tokens, labels=tokens).loss.backward()
optimizer.step()
model.save_pretrained("out/tuned")
"""
DISTIL = """
import json, os, sys, time, torch
from safetensors.torch import load_file, save_file

base, teacher, out = sys.argv[1:]
torch.manual_seed(0)
model, frozen = torch.nn.Linear(4, 4, bias=False), load_file(f"{teacher}/model.safetensors")["weight"][:4]
model.load_state_dict(load_file(f"{base}/model.safetensors"))
if "RANK" in os.environ:
    torch.distributed.init_process_group("gloo")
trained = torch.nn.parallel.DistributedDataParallel(model) if "RANK" in os.environ else model
optimizer = torch.optim.SGD(model.parameters(), lr=0.01)
for line in list(open("train.jsonl"))[:2]:
    row = torch.tensor([[*map(float, json.loads(line)["text"].split()), 1]])
    optimizer.zero_grad()
    (trained(row) - row @ frozen).square().mean().backward()
    optimizer.step()
while os.path.exists("hold"):
    time.sleep(0.1)
if os.environ.get("RANK", "0") == "0":
    os.makedirs(out, exist_ok=True)
    save_file(model.state_dict(), f"{out}/model.safetensors")
    open(f"{out}/config.json", "w").write("{}")
"""
# `record` runs this in every process. It notes each pass over a file of over 4 MiB, which only the teacher has.
COUNT_PASSES = """
import os
from glasslog_artifacts.weights.hashing import job
from glasslog_lab.recorder import checkpoint_files as _checkpoint_files

def count(module, purpose, read_size):
    original = module.hash_file
    def hash_file(file, *arguments, **options):
        if read_size(file) > 4 << 20:
            with open("passes", "a") as passes:
                print(purpose, file=passes)
        return original(file, *arguments, **options)
    module.hash_file = hash_file

count(job, "root", lambda file: file.size)
count(_checkpoint_files, "kit", os.path.getsize)
"""


@dataclass(frozen=True)
class Labs:
    """The members of a network, who all work in the current folder."""

    network: Network

    def send(self, member: str, *words: object) -> Outcome:
        """Run a command that writes to the log, and wait until every node has the result."""
        done = run_cli(*words, "--node", self.network.folder / member / "config.toml")
        assert done.returncode == 0, done.stdout + done.stderr
        wait_until_idle(self.network)
        return done

    def read(self, *words: object) -> Outcome:
        return run_cli(*words, "--log", self.network.folder / EXAMINER / "data")

    def release(self, member: str, folder: str, *words: object) -> str:
        """Publish a folder under its own name, and return all that was printed."""
        named = "--name", f"{Path(folder).name}@109", "--license", "MIT", "--no-fingerprint"
        done = self.send(member, "publish", folder, *named, *words)
        return done.stdout + done.stderr

    def verify(self, folder: str) -> Outcome:
        return self.read("verify", folder, "--publisher", TRAINER, "--strict")

    def assess(self, folder: str) -> Any:
        return self.read("model", "assess", folder, "--json").json

    def assert_honest(self, folder: str) -> None:
        verified, assessed = self.verify(folder), self.read("model", "assess", folder, "--verbose")
        assert verified.returncode == 0, verified
        assert assessed.returncode == 0, assessed
        heading, _, details = assessed.stdout.partition("\n")
        assert heading.startswith("NOT FLAGGED: "), assessed.stdout
        assert re.search(r"claims +(consistent|incomplete)", details)
        assert not any(word in details for word in ("FLAGGED", "WARNING", "prohibit")), assessed.stdout

    def read_log(self) -> bytes:
        with Store.open(self.network.labs[1].config.data, readonly=True) as store:
            return b"".join(store.leaves(0, store.size))

    def count_runs(self) -> int:
        return self.read_log().count(TrainingRun.type_uri().encode())


def list_other_models(lineage: Any) -> dict[str, str]:
    edges = [edge for edge in lineage["edges"] if edge["relation"] in RELATIONS]
    return {edge["called"]: edge["relation"] for edge in edges}


def write_models() -> None:
    tokenizers: Any = import_module("tokenizers")
    transformers: Any = import_module("transformers")
    import_module("torch").seed()  # the shared log links equal weights
    vocabulary = {word: number for number, word in enumerate(["<e>", "<u>", *map(str, range(14))])}
    words = tokenizers.Tokenizer(tokenizers.models.WordLevel(vocabulary, "<u>"))
    words.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    tokenizer = transformers.PreTrainedTokenizerFast(tokenizer_object=words, eos_token="<e>", pad_token="<e>")
    sizes = {"hidden_size": 64, "intermediate_size": 64, "num_hidden_layers": 1, "num_attention_heads": 2}
    tokens = {"vocab_size": 16, "pad_token_id": 0, "eos_token_id": 0, "bos_token_id": None}
    for name in "base", "reference", "teacher", "flagship", "judge", "reward":
        kind = transformers.LlamaForSequenceClassification if name == "reward" else transformers.LlamaForCausalLM
        kind(transformers.LlamaConfig(**sizes, **tokens, num_labels=1)).save_pretrained(name)
        tokenizer.save_pretrained(name)
    shutil.copytree("base", "copy")
    sizes |= {"hidden_size": 8, "intermediate_size": 8, "image_size": 4, "patch_size": 4}
    transformers.CLIPVisionModel(transformers.CLIPVisionConfig(**sizes)).save_pretrained("tower")


def write_pipeline() -> None:
    torch: Any = import_module("torch")
    transformers: Any = import_module("transformers")
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2}
    transformers.CLIPTextModel(transformers.CLIPTextConfig(**sizes, vocab_size=16)).save_pretrained(
        "pipeline/text_encoder"
    )
    Path("pipeline/unet").mkdir()
    Path("pipeline/unet/config.json").write_text("{}")
    weights = torch.nn.Sequential(torch.nn.Linear(8, 64), torch.nn.SiLU(), torch.nn.Linear(64, 8)).state_dict()
    import_module("safetensors.torch").save_file(weights, "pipeline/unet/diffusion_pytorch_model.safetensors")
    components = {"text_encoder": ["transformers", "CLIPTextModel"], "unet": ["diffusers", "UNet2DConditionModel"]}
    Path("pipeline/model_index.json").write_text(json.dumps(components))


def write_matrix(folder: str, rows: int = 4) -> None:
    Path(folder).mkdir()
    Path(folder, "config.json").write_text("{}")
    weights = {"weight": import_module("torch").randn(rows, 4)}
    import_module("safetensors.torch").save_file(weights, f"{folder}/model.safetensors")


@pytest.fixture(scope="module")
def labs(shared_network: Network, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Labs]:
    top = tmp_path_factory.mktemp("learned")
    (folder := top / "project").mkdir()
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        for variable in ("XDG_CONFIG_HOME", "XDG_CACHE_HOME"):
            patch.setenv(variable, str(top / variable))
        patch.setenv("GLASSLOG_POLICY", str(shared_network.policy_path))
        rows = [{"text": f"{n} 3 4", "prompt": f"{n} 3", "chosen": f" {n}", "rejected": " 0 0"} for n in range(8)]
        Path("train.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
        Path("glasslog.toml").write_text('[datasets."train.jsonl"]\nsource = "other-private"\nlicense = "MIT"\n')
        Path("distil.py").write_text(DISTIL)
        yield Labs(shared_network)


@pytest.fixture(scope="module")
def publish(labs: Labs) -> Publish:
    """Train every case. The result publishes one, and returns what that printed.

    The judge and the flagship prohibit ``distil``.
    """
    write_models()
    write_pipeline()
    Path("terms.toml").write_text(TERMS)
    for name in "base", "reference", "teacher", "reward", "tower", "pipeline", "judge", "flagship":
        owner = TRAINER if name == "flagship" else OWNER
        labs.release(owner, name, "--no-run")
        if name in ("judge", "flagship"):
            logged = labs.read("log", "list", "--author", owner, "--type", "model", "--limit", 1, "--json").json
            about = logged["entries"][0]["index"]
            labs.send(owner, "attest", "rights", "--about", about, "--facts", "terms.toml", "--wait")
    shutil.copy(Path(__file__).with_name("learning_runs.py"), "train.py")
    printed = run_python(Path.cwd(), *RECORD, "--", sys.executable, "train.py", *OTHER_MODELS)
    assert "RECORD-" not in printed
    options = {"evaluated": ["--evaluator", "judge"]}
    return cache(lambda case: labs.release(TRAINER, f"out/{case}", *options.get(case, ())))


@pytest.mark.parametrize("case", OTHER_MODELS)
def test_an_honest_run_names_its_other_models_and_is_not_flagged(labs: Labs, publish: Publish, case: str) -> None:
    warnings = [line for line in publish(case).splitlines() if "warning:" in line.lower()]
    assert [line for line in warnings if "'training_args.bin'" not in line] == []  # every Trainer saves that file
    lineage = labs.assess(f"out/{case}")["lineage"]
    assert list_other_models(lineage) == OTHER_MODELS[case]
    assert "unnamed_models" not in lineage
    cited = [edge["called"] for edge in lineage["edges"] if edge["resolved_by"] == "id"]
    assert ("pipeline" if case == "diffusion" else "base") in cited
    labs.assert_honest(f"out/{case}")


def test_the_withdrawal_of_an_evaluator_does_not_reach_the_model(labs: Labs, publish: Publish) -> None:
    publish("evaluated")
    withdrawn = labs.send(OWNER, "withdraw", "judge@109", "--reason", "safety", "--yes")
    assert "evaluated@109" not in withdrawn.stdout
    labs.assert_honest("out/evaluated")


def test_the_withdrawal_of_a_teacher_reaches_the_student_and_its_fine_tune(labs: Labs, publish: Publish) -> None:
    publish("student")
    publish("sft")
    Path("tune.py").write_text(FINE_TUNE)
    run_python(Path.cwd(), *RECORD, "--folder", "tuning", "--", sys.executable, "tune.py")
    labs.release(TRAINER, "out/tuned", "--run", "tuning")
    reached = "student", "tuned"

    def monitor(case: str) -> Outcome:
        return labs.read("monitor", "--state", f"{case}.state", "--depends-on", f"out/{case}/glasslog.proof", "--once")

    for case in *reached, "sft":
        labs.assert_honest(f"out/{case}")
        assert monitor(case).returncode == 0

    withdrawn = labs.send(OWNER, "withdraw", "teacher@109", "--reason", "safety", "--yes")
    for case in reached:
        assert f"{case}@109" in withdrawn.stdout
        refused, alerted = labs.verify(f"out/{case}"), monitor(case)
        assert refused.returncode == 1
        assert "source-withdrawn" in refused.stdout + refused.stderr
        assert alerted.returncode == 5
        assert "teacher" in alerted.stdout
    labs.assert_honest("out/sft")
    assert monitor("sft").returncode == 0


def test_the_withdrawal_of_a_pipeline_reaches_a_lora_of_one_component(labs: Labs, publish: Publish) -> None:
    publish("diffusion")
    labs.send(OWNER, "withdraw", "pipeline@109", "--reason", "safety", "--yes")
    refused = labs.verify("out/diffusion")
    assert (refused.returncode, "source-withdrawn" in refused.stderr) == (1, True)


def list_identifiers(folder: str) -> list[bytes]:
    """Return the name, path and digests by which a model could be recognised, as bytes and as text."""
    measured, data = measure(Path(folder)), Path(folder, "model.safetensors").read_bytes()
    digests = [*measured.roots, *(tensor.content for tensor in measured.tensors)]
    digests += [sha256(data).digest(), blake3(data).digest()]
    return [folder.encode(), str(Path.cwd()).encode(), *digests, *(digest.hex()[:16].encode() for digest in digests)]


def record_followed(labs: Labs, records: str, *command: str) -> None:
    """Record a script that cannot end before a follower has logged its run."""
    earlier = labs.count_runs()
    Path("hold").touch()
    with subprocess.Popen([sys.executable, *RECORD, "--folder", records, "--every", "1", "--", *command]) as training:
        try:
            wait_until(lambda: Path(records, "run.inputs").exists())
            node = "--node", labs.network.labs[1].config_path, "--wait"
            follow = "attest", "run", records, "--follow", "--spool", f"{records}.spool", *node
            follower = subprocess.Popen([*COMMAND, *follow])
            try:
                wait_until(lambda: labs.count_runs() > earlier)
            except BaseException:
                follower.kill()
                raise
        finally:
            Path("hold").unlink()
    assert (training.returncode, follower.wait(PATIENCE)) == (0, 0)


@pytest.mark.parametrize("case", ["unnamed", "followed", "named"])
def test_a_private_teacher_is_logged_only_if_the_lab_names_it(labs: Labs, case: str) -> None:
    base, teacher, out, records = f"{case}-base", f"oracle-{case}", f"{case}-pupil", f"{case}-records"
    write_matrix(base)
    write_matrix(teacher)
    labs.release(OWNER, base, "--no-run")
    command = sys.executable, "distil.py", base, teacher, out
    if case == "followed":
        record_followed(labs, records, *command)
    else:
        run_python(Path.cwd(), *RECORD, "--folder", records, "--", *command)
    is_named = case == "named"
    labs.release(TRAINER, out, "--run", records, *(["--teacher", teacher] if is_named else []))

    kit = read_start(Path(records, "run.journal")).environment["kit"]
    inputs = "--base", base, "--base", teacher, "--data", "train.jsonl"
    replayed = labs.send(EXAMINER, "replay", records, *inputs, "--run-code", kit, "--no-sandbox", "--wait")
    assessed = labs.assess(out)
    results = {rule["rule"]: rule["result"] for rule in assessed["rules"]}
    assert results["undeclared-data"] == ("pass" if is_named else "unable")
    assert ("REPLAY-11" in replayed.stderr) != is_named
    assert assessed["lineage"].get("unnamed_models") == (None if is_named else 1)
    assert ("replayed every step exactly" in read_rows(assessed["answer"], "training")) == is_named
    labs.assert_honest(out)

    public = labs.read_log() + b"".join(file.read_bytes() for file in Path(out).iterdir())
    root = measure(Path(teacher)).content_root
    assert [each for each in list_identifiers(teacher) if each in public] == ([root] if is_named else [])


def test_a_teacher_is_not_hashed_again_by_another_rank_or_job(labs: Labs, monkeypatch: pytest.MonkeyPatch) -> None:
    if Path.cwd().stat().st_dev not in list_trusted_devices():
        pytest.skip("the digest cache is used on local file systems of Linux only")
    write_matrix("large", rows=1 << 18)
    write_matrix("small")
    Path(".hooks").mkdir()
    Path(".hooks", "sitecustomize.py").write_text(COUNT_PASSES)
    monkeypatch.setenv("PYTHONPATH", str(Path(".hooks").absolute()))
    written = Path("large/model.safetensors").stat().st_ctime_ns
    wait_until(lambda: time.time_ns() > written + SETTLED_NS)

    def list_passes(*words: str) -> list[str]:
        Path("passes").write_text("")
        run_python(Path.cwd(), *words)
        return Path("passes").read_text().split()

    record = *RECORD, "--folder", "jobs", "--teacher", "large", "--", sys.executable, *TWO_RANKS, "distil.py"
    # The command computes the content root, and one rank the file's digest for the replay kits.
    assert list_passes(*record, "small", "large", "first") == ["root", "kit"]
    assert list_passes(*record, "first", "large", "second") == []
    assert not read_inputs(Path("jobs/run.journal")).late
    assert list_passes("-m", "glasslog_cli", "attest", "run", "jobs", "-o", "jobs.jsonl") == []
    assert (measure(Path("large")).content_root or b"").hex() in Path("jobs.jsonl").read_text()
