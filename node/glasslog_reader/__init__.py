"""Read and verify a log without running a node: audits, search, lineage, reports, mirrors, witnesses, light client.

The manual documents ``light``; the other modules are internal. To audit, use ``import glasslog``.
"""
