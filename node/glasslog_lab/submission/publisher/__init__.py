"""A publisher's keys, its journal of signed attestations, and its connection to a sponsor's relay (PB16)."""
