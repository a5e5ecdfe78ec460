"""``glasslog.pin``: read models that others published, compare them with the log, and log what was read."""
