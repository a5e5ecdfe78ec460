"""Benchmarks of every speed goal against a baseline, measured in alternating pairs (specs/reference/benchmarks.md)."""
