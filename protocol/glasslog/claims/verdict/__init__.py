"""Decide what the log has against a release or a pin. Every reader gets this verdict from ``release_status``."""
