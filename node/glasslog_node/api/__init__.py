"""The node's HTTP API: submissions from the operator's own clients, and public reads (specs/protocol/log.md, L10)."""
