"""The internals of ``glasslog_lab.client`` and ``glasslog_lab.spool``: connections, receipts and the spool's files."""
