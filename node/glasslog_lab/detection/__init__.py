"""Measurements for the detection tests: text watermarks, weight fingerprints and dataset overlap."""
