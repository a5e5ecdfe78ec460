"""Step 4 of a verdict: describe the accepted model, and prepare the command that loads it."""
