"""Set up a watermark key, serve watermarked outputs and measure a suspect model (specs/protocol/watermark.md).

The sampling update is that of SynthID-Text (tournament sampling; Dathathri et al., Nature 2024). glasslog adds that the
key, the test plan and the number of attempts are committed in the log before the suspect exists.
"""
