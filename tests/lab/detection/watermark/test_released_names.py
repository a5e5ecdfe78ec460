"""The names that 0.2.0 promised in ``glasslog_lab.coins`` forward to ``glasslog_lab.watermark``."""

from __future__ import annotations

from pkgutil import resolve_name
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from glasslog_lab.coins import choices, picking
from glasslog_lab.coins.huggingface import CoinsProcessor
from glasslog_lab.detection.watermark.logits_update import Watermarker
from glasslog_lab.detection.watermark.token_eligibility import Vocabulary
from glasslog_lab.watermark import classifier_labels, vllm


def test_coins_argument_still_switches_the_watermark() -> None:
    def generate(**options: Any) -> dict[str, Any]:
        return options

    key = classifier_labels.ServingKey(bytes(32), bytes(32), "text", 6)
    processor = CoinsProcessor(Watermarker(key, Vocabulary([" a", " b"])))
    model = SimpleNamespace(generate=generate, generation_config=None)
    assert processor.generate(model, do_sample=True) == {"do_sample": True, "watermarking_config": processor}
    assert processor.generate(model, do_sample=True, coins=False) == {"do_sample": True}
    assert processor.construct_processor(2).watermarker is processor.watermarker


def test_released_vllm_command_line_string_loads_the_processor() -> None:
    assert issubclass(resolve_name("glasslog_lab.coins.vllm:CoinsProcessor"), vllm.WatermarkProcessor)


def test_label_functions_keep_their_import_paths() -> None:
    assert picking.pick_candidate is classifier_labels.pick_candidate
    assert choices.tabulate_choices is classifier_labels.tabulate_choices


def make_watermarker() -> Watermarker:
    key = classifier_labels.ServingKey(bytes(32), bytes(32), "text", 6)
    return Watermarker(key, Vocabulary([" a", " b"]))


@pytest.mark.parametrize("keyword", ["coins", "watermarker"])
def test_processor_takes_the_keyword_of_either_release(keyword: str) -> None:
    watermarker = make_watermarker()
    processor = CoinsProcessor(**{keyword: watermarker})
    assert processor.coins is processor.watermarker is watermarker
    assert processor.construct_processor(2).coins is watermarker


def test_assigning_coins_replaces_the_watermark() -> None:
    processor, other = CoinsProcessor(make_watermarker()), make_watermarker()
    processor.coins = other
    assert processor.watermarker is other


def test_processor_needs_exactly_one_watermark() -> None:
    with pytest.raises(TypeError, match="exactly one"):
        CoinsProcessor()
    with pytest.raises(TypeError, match="exactly one"):
        CoinsProcessor(make_watermarker(), watermarker=make_watermarker())


@pytest.mark.parametrize("name", ["coins", "watermarker"])
def test_either_attribute_can_be_patched(name: str) -> None:
    first, other = make_watermarker(), make_watermarker()
    processor = CoinsProcessor(first)
    with patch.object(processor, name, other):
        assert processor.coins is processor.watermarker is other
    assert processor.coins is processor.watermarker is first


def test_subclass_that_overrides_coins_decides_the_watermark() -> None:
    """A server that rotates keys this way must not silently keep generating with the old one."""
    newest = make_watermarker()

    class Rotating(CoinsProcessor):
        coins = property(lambda _: newest, lambda _, value: None)

    assert Rotating(make_watermarker()).watermarker is newest


def test_watermark_can_be_assigned_later() -> None:
    assert CoinsProcessor(None).coins is None
