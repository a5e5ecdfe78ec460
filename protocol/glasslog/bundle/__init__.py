"""Bundles: self-contained proofs that verify one log entry offline (specs/protocol/log.md, L11 and L13).

A bundle is one deterministic-CBOR array, and every part of it is verified: each leaf by an inclusion proof against the
checkpoint, the checkpoint by a quorum of the trust policy's keys, and the author's signature by the key in its
membership leaf. Nothing derivable is repeated, so no byte can change unnoticed. Version 2 also proves the entry's date.
"""
