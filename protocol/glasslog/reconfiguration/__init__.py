"""Bootstrap a network and reconfigure its membership: candidates, approvals and epochs (specs/protocol/epochs.md)."""
