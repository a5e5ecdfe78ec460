"""Read and verify a log without running a node: audits, search, lineage, reports, mirrors, witnesses, light client.

The public module is ``light``. A leading underscore marks an internal module. To audit, use ``import glasslog``.
"""
