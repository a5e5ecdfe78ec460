"""The private side of commitments: the vault, encrypted envelopes, key escrow, heartbeats (secrecy.md)."""
