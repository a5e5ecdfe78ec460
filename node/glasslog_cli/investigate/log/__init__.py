"""The ``log`` commands that search, list, compare, mirror and report on a log, and manage its trust policy."""
