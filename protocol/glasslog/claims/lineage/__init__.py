"""Trace the base models, training runs and datasets of a model, with their authors and usage terms."""
