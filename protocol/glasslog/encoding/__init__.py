"""Encode and decode CBOR values and in-toto statements."""
