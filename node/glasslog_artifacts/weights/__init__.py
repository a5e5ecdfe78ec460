"""Identify model weights by content: read them without running any code, and digest them.

``model_digests.measure`` is the entry point. ``readers`` locate the tensors in each file format, and ``hashing``
digests files and tensors. specs/protocol/weights.md says what is digested and why.
"""
