"""Read and verify a log without running a node: audits, search, lineage, reports, mirrors, witnesses, light client."""
