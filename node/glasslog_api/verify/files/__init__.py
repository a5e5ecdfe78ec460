"""Step 2 of a verdict: compare the files with a release or a pin."""
