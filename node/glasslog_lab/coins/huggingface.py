"""The 0.2.0 name of the Hugging Face watermark processor."""

from __future__ import annotations

from typing import Any

from glasslog_lab._detection.watermark.logits_update import Array, Watermarker
from glasslog_lab.watermark.huggingface import Model, WatermarkProcessor


class CoinsProcessor(WatermarkProcessor):
    """``WatermarkProcessor`` under its 0.2.0 name. 0.2.0 called the watermarker ``coins``; both names work."""

    def __init__(self, coins: Watermarker | None = None, *, watermarker: Watermarker | None = None) -> None:
        given = [one for one in (coins, watermarker) if one is not None]
        if len(given) != 1:
            raise TypeError("CoinsProcessor takes exactly one of the arguments coins and watermarker")
        super().__init__(given[0])

    @property
    def coins(self) -> Watermarker:
        """``watermarker`` under its 0.2.0 name."""
        return self.watermarker

    @coins.setter
    def coins(self, watermarker: Watermarker) -> None:
        self.watermarker = watermarker

    def generate(self, model: Model, *args: Any, coins: bool = True, **options: Any) -> Array:  # noqa: ANN401 - the model's own
        """Call ``WatermarkProcessor.generate``, with ``coins`` as the 0.2.0 name of its ``watermark`` argument."""
        return super().generate(model, *args, **({"watermark": coins} | options))

    def construct_processor(self, vocab_size: int, device: object = None) -> CoinsProcessor:  # noqa: ARG002 - as it is called
        """Create the processor for one generation."""
        return CoinsProcessor(self.watermarker)
