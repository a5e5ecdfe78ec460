"""Import third-party ML metadata and signatures as attestations, and export attestations (formats.md)."""
