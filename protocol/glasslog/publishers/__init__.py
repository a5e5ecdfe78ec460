"""Publishers: authors who sign their own attestations, which a member relays (specs/protocol/publishers.md)."""
