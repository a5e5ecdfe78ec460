"""Signing keys, the Merkle tree, and the signed formats that are built on them."""
