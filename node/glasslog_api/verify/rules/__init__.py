"""Choose the release or pin that meets the caller's requirements. The log's objections come from ``claims.verdict``."""
