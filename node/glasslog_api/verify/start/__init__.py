"""Describe the accepted model, and prepare the command that loads it."""
