"""The 0.2.0 name of the Hugging Face watermark processor."""

from __future__ import annotations

from typing import Any

from glasslog_lab.detection.watermark.logits_update import Array, Watermarker
from glasslog_lab.watermark.huggingface import Model, WatermarkProcessor

_NOT_GIVEN: Any = object()  # not None, which programs pass when they assign the watermarker later


class CoinsProcessor(WatermarkProcessor):
    """``WatermarkProcessor`` under its 0.2.0 name. 0.2.0 called the watermarker ``coins``; both names work.

    ``coins`` is the stored attribute, as in 0.2.0, so that subclasses can override it and tests can patch it.
    """

    def __init__(self, coins: Watermarker = _NOT_GIVEN, *, watermarker: Watermarker = _NOT_GIVEN) -> None:
        if (coins is _NOT_GIVEN) == (watermarker is _NOT_GIVEN):
            raise TypeError("CoinsProcessor takes exactly one of the arguments coins and watermarker")
        super().__init__(watermarker if coins is _NOT_GIVEN else coins)

    @property
    def watermarker(self) -> Watermarker:
        """The attribute ``coins``, under the name that the base class uses."""
        return self.coins

    @watermarker.setter
    def watermarker(self, watermarker: Watermarker) -> None:
        self.coins = watermarker

    @watermarker.deleter
    def watermarker(self) -> None:
        del self.coins

    def generate(self, model: Model, *args: Any, coins: bool = True, **options: Any) -> Array:  # noqa: ANN401 - the model's own
        """Call ``WatermarkProcessor.generate``, with ``coins`` as the 0.2.0 name of its ``watermark`` argument."""
        return super().generate(model, *args, **({"watermark": coins} | options))

    def construct_processor(self, vocab_size: int, device: object = None) -> CoinsProcessor:  # noqa: ARG002 - as it is called
        """Create the processor for one generation."""
        return CoinsProcessor(self.watermarker)
