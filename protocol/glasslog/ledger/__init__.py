"""The replicated ledger: its entries, blocks and members, and the state machine that appends a height (``ledger``).

The docstring of ``glasslog.consensus`` follows an attestation from its submission into the store.
"""
