"""``glasslog.withdraw``: withdraw a release, and find the models that depend on it."""
