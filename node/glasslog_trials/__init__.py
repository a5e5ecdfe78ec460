"""Demos, an example training run, local test networks, benchmarks and calibration experiments."""
