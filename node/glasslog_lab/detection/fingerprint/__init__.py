"""Fingerprint model weights, and recognize a fine-tuned, quantized or pruned copy (specs/protocol/fingerprint.md).

The fingerprint's bits are SimHash (Charikar, STOC 2002): the signs of random projections of rows and columns. glasslog
adds that fingerprints are dated by the log, so that matrices shared with older models can be excluded.
"""
