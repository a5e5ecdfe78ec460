"""``glasslog.register``: all releases, datasets and withdrawals of a log as tables (specs/protocol/register.md)."""
