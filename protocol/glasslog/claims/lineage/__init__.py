"""Trace the base models, training runs and datasets of a model, with their authors and usage terms."""

from glasslog._moved_modules import keep_old_names

keep_old_names(__name__)
