"""The parts of ``glasslog_reader._lookup``: proved entry bundles, the attested index, and lineages (specs/search.md)."""
