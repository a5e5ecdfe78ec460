"""Experiments that measure the power and false-positive rates of the watermark and fingerprint tests."""
