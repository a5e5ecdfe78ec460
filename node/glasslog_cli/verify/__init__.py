"""The ``verify`` and ``audit`` commands, with the verifiers for each type of proof."""
