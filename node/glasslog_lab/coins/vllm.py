"""The 0.2.0 name of the vLLM watermark processor, which existing server command lines use."""

from glasslog_lab.watermark.vllm import WatermarkProcessor


class CoinsProcessor(WatermarkProcessor):
    """``WatermarkProcessor`` under its 0.2.0 name."""
