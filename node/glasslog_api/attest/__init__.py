"""``glasslog.attest_model`` and ``glasslog.attest_dataset``, with reference lookup and submission."""
