"""Withhold one entry's bytes without hiding what it may have said (specs/protocol/withholding.md)."""
