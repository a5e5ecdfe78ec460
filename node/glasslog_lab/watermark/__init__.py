"""Public API for serving watermarked outputs, so that models distilled from them can be detected (watermark.md).

``huggingface`` and ``vllm`` have logits processors for text. ``labels`` watermarks and measures a classifier.

The sampling update is that of SynthID-Text (tournament sampling; Dathathri et al., Nature 2024). glasslog adds that
the key, the test plan and the number of attempts are committed in the log before the suspect exists.
"""
