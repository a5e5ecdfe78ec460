"""A watermarked copy loads in transformers, behaves like its master, and is found after it is saved again (WW2)."""

from __future__ import annotations

from typing import Any

import pytest

from glasslog_lab.detection.weight_watermark.embedding import STRENGTH, inspect_master, write_copy
from glasslog_lab.detection.weight_watermark.master import open_model
from glasslog_lab.detection.weight_watermark.measurement import measure_suspect
from support import disguises as d

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
pytestmark = [pytest.mark.extended, pytest.mark.filterwarnings("ignore")]

KEY = b"A" * 32
SIZES = {"vocab_size": 600, "hidden_size": 64, "num_hidden_layers": 2, "num_attention_heads": 4}


def load(folder):
    model, report = transformers.AutoModelForCausalLM.from_pretrained(
        folder, dtype=torch.float32, output_loading_info=True
    )
    assert not any(report.values())
    return model.eval()


def predict(model):
    tokens = torch.randint(600, (4, 64), generator=torch.Generator().manual_seed(0))
    with torch.no_grad():
        return model(tokens, labels=tokens)


@pytest.mark.parametrize(
    ("family", "dtype", "settings"),
    [("llama", "bfloat16", {"intermediate_size": 192}), ("gpt2", "float32", {})],
)
def test_a_sharded_copy_loads_with_its_ties_and_perplexity(tmp_path, family, dtype, settings):
    torch.manual_seed(0)
    config = transformers.AutoConfig.for_model(family, tie_word_embeddings=True, **SIZES, **settings)
    made = transformers.AutoModelForCausalLM.from_config(config).to(getattr(torch, dtype))
    made.save_pretrained(tmp_path / "master", max_shard_size="100KB")
    master = inspect_master(tmp_path / "master")
    assert write_copy(master, KEY, STRENGTH, tmp_path / "copy").left_out == []
    assert len(list((tmp_path / "copy").glob("*.safetensors"))) > 1

    copy = load(tmp_path / "copy")
    before, after = predict(load(tmp_path / "master")), predict(copy)
    assert copy.lm_head.weight is copy.get_input_embeddings().weight
    assert 0 < (after.logits - before.logits).norm() / before.logits.norm() < 0.03
    assert abs((after.loss - before.loss).expm1()) < 0.006

    torch.save(copy.half().state_dict(), saved := tmp_path / "pytorch_model.bin")
    assert measure_suspect(master, open_model(saved), tmp_path / "residuals").residuals.score(KEY) > 100


def test_the_disguises_that_should_preserve_the_function_do(tmp_path):
    model = d.write_llama(tmp_path / "model")
    disguised = d.disguise_folder(model, tmp_path / "disguised", "permute", "rotate", "scale", "pad")
    before, after = predict(load(model)).logits, predict(load(disguised)).logits
    assert (after - before).norm() / before.norm() < 0.02
