"""The parts of ``glasslog_reader.lookup``: proved entry bundles, the attested index, and lineages (specs/search.md)."""
