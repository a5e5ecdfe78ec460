"""Unmodified scripts load real models by name under `isolate = true`, and get nothing that is not approved.

The models are downloaded once, and then served by the stand-in Hub, which records every request.
"""

import json
import re
import shutil
import sys
from pathlib import Path

import pytest

pytest.importorskip("peft", reason="peft is not installed: `deploy/run frameworks` has it")

import huggingface_hub
import peft
import transformers

from support.approved_models import ApprovedModels, make_pin
from support.audit_ledger import LAB
from support.hub_pins import HubPins, name_code
from support.hub_server import serve_hub

pytestmark = pytest.mark.filterwarnings("ignore")

LANGUAGE_MODEL, ADAPTER = "HuggingFaceTB/SmolLM2-135M", "org/lora"
EMBEDDER, CLASSIFIER = "sentence-transformers/all-MiniLM-L6-v2", "timm/resnet18.a1_in1k"
LOADED = ["*.json", "*.txt", "model.safetensors"]
# Each defines `load`, and prints something that only a loaded model can compute.
SCRIPTS = {
    "transformers": """
from transformers import pipeline
load = lambda name: pipeline("text-generation", name)
print(load(NAME)("The capital of France is", max_new_tokens=3, do_sample=False)[0]["generated_text"][:24])
""",
    "peft": """
from peft import AutoPeftModelForCausalLM
load = AutoPeftModelForCausalLM.from_pretrained
print(load(NAME).get_base_model().config.hidden_size)
""",
    "sentence_transformers": """
from sentence_transformers import SentenceTransformer as load
print(load(NAME).encode("Hello").shape)
""",
    "timm": """
import timm, torch
load = lambda name: timm.create_model(f"hf-hub:{name}", pretrained=True)
print(tuple(load(NAME)(torch.zeros(2, 3, 64, 64)).shape))
""",
}
TRY_OTHERS = """
import json, huggingface_hub
config = json.load(open(huggingface_hub.hf_hub_download(NAME, "unknown_config.json")))
for attempt in (
    lambda: load("org/unpinned"),
    lambda: load(config["companion"]),
    lambda: huggingface_hub.hf_hub_download(NAME, "added-later.txt"),
    lambda: huggingface_hub.snapshot_download(NAME, revision=MOVED),
):
    try:
        print("got", attempt())
    except (OSError, ValueError):
        print("failed")
"""


def copy_from_hub(name, folder):
    return Path(shutil.copytree(huggingface_hub.snapshot_download(name, allow_patterns=LOADED), folder))


def make_adapter(base, folder):
    model = transformers.AutoModelForCausalLM.from_pretrained(base)
    model.name_or_path = LANGUAGE_MODEL
    peft.get_peft_model(model, peft.LoraConfig(task_type="CAUSAL_LM", r=2)).save_pretrained(folder)
    return Path(folder)


@pytest.mark.parametrize(
    ("library", "name", "expected"),
    [
        ("transformers", LANGUAGE_MODEL, "The capital of France is"),
        ("peft", ADAPTER, "576"),
        ("sentence_transformers", EMBEDDER, "(384,)"),
        ("timm", CLASSIFIER, "(2, 1000)"),
    ],
    ids=SCRIPTS,
)
def test_a_script_loads_its_model_by_name_and_nothing_else(library, name, expected, tmp_path, monkeypatch):
    if library not in sys.modules:
        pytest.importorskip(library, reason=f"{library} is not installed")
    monkeypatch.chdir(tmp_path)
    published = LANGUAGE_MODEL if name == ADAPTER else name
    folders = {published: copy_from_hub(published, "published")}
    if name == ADAPTER:
        folders[name] = make_adapter("published", "adapter")
    (folders[name] / "unknown_config.json").write_text(json.dumps({"companion": "org/companion"}))

    for hub in serve_hub(tmp_path / "hub-cache"):
        (log := ApprovedModels()).set_process_clock(monkeypatch)
        scene = HubPins(log, hub)
        for repository, folder in folders.items():
            log.add(LAB, make_pin(folder, repository, commit=hub.push(repository, folder)))
        assert scene.judge(f"hf://{name}")["status"] == 0

        # The usual cache has loadable models under the other names, and the commit that the branch has moved to.
        snapshot = hub.cache / f"models--{name.replace('/', '--')}"
        for other in ("unpinned", "companion"):
            shutil.copytree(snapshot, hub.cache / f"models--org--{other}", symlinks=True)
            hub.commit(f"org/{other}", hub.read(name))
        moved = hub.commit(name, hub.read(name) | {"added-later.txt": b"new"})
        huggingface_hub.snapshot_download(name)
        scene.approve("custom", name_code("org/unpinned"))
        assert scene.judge("hf://org/custom")["status"] == 1
        hub.requests.clear()

        script = f"NAME, MOVED = {name!r}, {moved!r}\n{SCRIPTS[library]}{TRY_OTHERS}"
        done = scene.start(f"hf://{name}", sys.executable, "-c", script)
        assert done.stdout.splitlines() == [expected, *["failed"] * 4], done.stderr
        with_code = scene.start("hf://org/custom", "echo", "started")
        # The Hub is asked only whether the unpinned name belongs to a repository that was renamed.
        others = [path for _, path in hub.requests if not re.fullmatch("/api/models/[^/]+/[^/]+", path)]
        assert (with_code.returncode, with_code.stdout, others) == (1, "", [])
