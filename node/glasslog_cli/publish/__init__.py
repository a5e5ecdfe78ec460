"""Commands that record, attest, seal and publish: ``record``, ``publish``, ``attest`` and ``vault``."""
