"""The node's HTTP API: submissions from the operator's own clients, and public reads (specs/log.md, L10)."""
