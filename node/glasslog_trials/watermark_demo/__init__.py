"""`glasslog demo --distillation`: a lab detects a classifier distilled from its watermarked labels, and clears another.

For text, the watermark is SynthID-Text's tournament sampling (Dathathri et al., Nature 2024); for labels, one g-value
picks between two candidates. glasslog adds that the key, the test plan and the number of attempts are committed in the
log before the suspect exists.
"""
