"""Maintain and check static mirrors: tlog-tiles folders that any web server or bucket can serve (mirror.md)."""
