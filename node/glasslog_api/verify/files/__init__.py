"""Compare the files with a release or a pin."""
