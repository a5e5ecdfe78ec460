"""A static, verifiable search index, computed from a log's leaves and served beside its tiles (search.md)."""
