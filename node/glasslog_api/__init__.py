"""The functions behind ``import glasslog``: publish, verify, attest, assess and audit (specs/reference/python.md)."""
