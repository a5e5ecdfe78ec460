"""The node's SCITT transparency service: registers Signed Statements and issues receipts (specs/protocol/scrapi.md)."""
