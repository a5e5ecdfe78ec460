"""The sponsor's side of publishing: admissions, quotas and the relay (specs/protocol/publishers.md, PB14)."""
