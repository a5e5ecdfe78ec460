"""SCITT support: COSE receipts, their signing keys, and Transparent Statements that carry them."""
