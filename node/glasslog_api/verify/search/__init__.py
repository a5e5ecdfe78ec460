"""Find the releases or pins that a model may be, in a proof file or in the log (``verifier.py`` has the steps)."""
