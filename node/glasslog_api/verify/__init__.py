"""``glasslog.verify``: check a downloaded model against its publisher's logged release."""
