"""Step 1 of a verdict: find the evidence, in a proof file or in the log."""
