"""The ``watermark`` commands, which detect distillation with a committed SynthID-Text watermark."""
