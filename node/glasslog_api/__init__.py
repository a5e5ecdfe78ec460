"""The functions behind ``import glasslog``: publish, verify, attest, assess and audit (specs/guides/labs/python.md)."""
