"""Measure the watermark test's power and robustness on small teacher and student language models."""
