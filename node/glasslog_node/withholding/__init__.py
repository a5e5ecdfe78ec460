"""Obey the node's own withholding notices, and confirm those of other members (specs/protocol/withholding.md)."""
