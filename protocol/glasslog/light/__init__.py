"""A light client, which verifies a log from a trust policy, genesis or checkpoint without storing it.

``TrustedLog`` has every check and no I/O; ``glasslog_reader.light`` fetches and stores (light-client.md).
"""
