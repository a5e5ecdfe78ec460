"""The ``verify`` command, with the verifiers for each type of proof."""
