"""Measure how close two models' weights are, and pair their matrices by content (K12)."""
