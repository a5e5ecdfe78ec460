"""The 0.2.0 name of the Hugging Face watermark processor."""

from __future__ import annotations

from typing import Any

from glasslog_lab._detection.watermark.logits_update import Array
from glasslog_lab.watermark.huggingface import Model, WatermarkProcessor


class CoinsProcessor(WatermarkProcessor):
    """``WatermarkProcessor`` under its 0.2.0 name."""

    def generate(self, model: Model, *args: Any, coins: bool = True, **options: Any) -> Array:  # noqa: ANN401 - the model's own
        """Call ``WatermarkProcessor.generate``, with ``coins`` as the 0.2.0 name of its ``watermark`` argument."""
        return super().generate(model, *args, **({"watermark": coins} | options))

    def construct_processor(self, vocab_size: int, device: object = None) -> CoinsProcessor:  # noqa: ARG002 - as it is called
        """Create the processor for one generation."""
        return CoinsProcessor(self.watermarker)
