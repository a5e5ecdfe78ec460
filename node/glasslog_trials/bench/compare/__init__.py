"""Benchmarks of every speed goal against a baseline, measured in alternating pairs (specs/speed.md)."""
