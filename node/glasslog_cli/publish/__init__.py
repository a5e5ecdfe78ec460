"""The ``publish`` command, which logs a model with its lineage."""
