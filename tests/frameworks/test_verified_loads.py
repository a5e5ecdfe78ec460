"""Whatever verifies loads as the original does, and an isolated program loads its approved models by name."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest

pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytest.importorskip("transformers", reason="transformers is not installed")
pytest.importorskip("peft", reason="peft is not installed")

import transformers
from transformers.pipelines import SUPPORTED_TASKS

from frameworks import loader_comparison, loader_mutations, loader_results
from support.approved_models import to_toml
from support.command_line import run_process
from support.hub_server import serve_hub
from support.pinning_labs import Pins
from support.published_models import LAB, node_of

pytestmark = [pytest.mark.unit, pytest.mark.filterwarnings("ignore"), pytest.mark.fork_server]

SEEDS = (*range(60), 1134)  # the last one removes a checkpoint that is an adapter's base
SAMPLED = ("plain", "sharded", "unequal-variants", "adapter", "base-and-adapter", "ignored-weights")


@pytest.fixture(scope="module")
def releases(shared_network, tmp_path_factory):
    folder = tmp_path_factory.mktemp("releases")
    with loader_results.quiet_and_offline():
        refusals = loader_comparison.publish_originals(folder, shared_network, SAMPLED)
        assert refusals.keys() <= {"ignored-weights"}, refusals
        yield folder


@pytest.fixture
def comparison(releases, tmp_path):
    return loader_comparison.Comparison(releases, tmp_path / "copy")


@pytest.mark.extended
def test_a_mutated_folder_that_verifies_loads_as_the_original(comparison):
    assert list(comparison.run(SEEDS)) == []
    for mode in loader_comparison.MODES:
        assert 0 < comparison.counts[mode, loader_comparison.VERIFIED] < len(SEEDS), mode


def test_the_comparison_notices_a_hidden_file_a_second_weights_file_and_a_pointer(comparison, monkeypatch):
    monkeypatch.setattr(comparison, "verify", lambda content, mode: True)
    for mutation, mode in (
        (loader_mutations.link_unopenable, ()),
        (loader_mutations.add_pickle, ("weights_only",)),
        (loader_mutations.point_weights, ("weights_only",)),
    ):
        outcomes = (comparison.judge("plain", [(mutation, seed)], [mode])[mode][0] for seed in range(20))
        assert loader_comparison.VIOLATION in outcomes, mutation.__name__


LOAD_DEFAULTS = """
import json, transformers
models = [transformers.AutoModel.from_pretrained("t5-small"), transformers.pipeline("sentiment-analysis").model]
print(json.dumps([model.get_input_embeddings().weight[1].tolist() for model in models]))
"""


def test_an_isolated_program_loads_a_short_name_and_a_pipelines_default_model(shared_network, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    classifier, abbreviation = SUPPORTED_TASKS["text-classification"]["default"]["model"]
    t5 = transformers.T5Config(vocab_size=8, d_model=8, d_kv=4, d_ff=8, num_layers=1, num_heads=2)
    bert = transformers.DistilBertConfig(vocab_size=8, dim=8, hidden_dim=8, n_layers=1, n_heads=2)
    models = {"t5": transformers.T5Model(t5), "bert": transformers.DistilBertForSequenceClassification(bert)}
    for folder, model in models.items():
        model.save_pretrained(folder)
    Path("bert/vocab.txt").write_text("[PAD]\n[UNK]\n[CLS]\n[SEP]\n[MASK]\ngood\n")
    Path("rules").mkdir()
    top = {"policy": str(shared_network.policy_path), "log": node_of(shared_network), "isolate": True}
    Path("rules/allow.toml").write_text(to_toml([{"pinned_by": LAB}], **top))

    for hub in serve_hub(tmp_path / "hub-cache"):
        hub.push("google-t5/t5-small", Path("t5"))
        hub.renamed["t5-small"] = "google-t5/t5-small"
        commit = abbreviation.ljust(40, "0")
        hub.commits[commit] = hub.commits[hub.push(classifier, Path("bert"))]
        hub.revisions[classifier] = {"main": commit, commit: commit}
        Pins(hub, shared_network, "").pin_all(["hf://google-t5/t5-small", f"hf://{classifier}"])
        command = [sys.executable, "-c", LOAD_DEFAULTS]
        done = run_process("verify", "--hub-cache", "--allowlist", "rules/allow.toml", "--", *command)
        assert done.returncode == 0, done.stderr
        assert json.loads(done.stdout) == [model.get_input_embeddings().weight[1].tolist() for model in models.values()]
