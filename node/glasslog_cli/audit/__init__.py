"""The ``audit`` command, which verifies a whole copy of the log."""
