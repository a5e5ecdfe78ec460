"""The ``log`` commands, which search, submit to, prove, mirror and report on a log, and manage its trust policy."""
