"""The in-memory shelf, under the name that tests import."""

from glasslog.claims.memory_shelf import MemoryShelf

__all__ = ["MemoryShelf"]
