"""The functions of ``import glasslog``: publish, verify, attest, assess and audit (specs/reference/python-api.md)."""
