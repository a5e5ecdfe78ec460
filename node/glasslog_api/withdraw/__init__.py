"""``glasslog.withdraw``: withdraw a release or pins, and find the models that depend on them."""
