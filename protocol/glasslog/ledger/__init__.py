"""The replicated ledger: its entries, blocks and members, and the state machine that appends a height (``ledger``).

The docstring of ``glasslog.consensus`` follows an attestation from its submission into the store.
"""

from glasslog._moved_modules import keep_old_names

keep_old_names(__name__)
