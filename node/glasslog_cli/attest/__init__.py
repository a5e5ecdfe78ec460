"""The ``attest`` commands, which create single attestations, and import and export them."""
