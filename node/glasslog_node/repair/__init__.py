"""Find and repair what a failing disk has damaged, while the node runs (specs/protocol/storage.md, S26)."""
