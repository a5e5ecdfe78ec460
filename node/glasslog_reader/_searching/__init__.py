"""Search a remote log: proved entry bundles, the attested index, and related attestations (search.md)."""
