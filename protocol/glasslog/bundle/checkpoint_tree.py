"""Remember what has been verified under one checkpoint, because the bundles of a lineage repeat most of their parts."""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.merkle import InclusionVerifier


class CheckpointTree:
    """The Merkle tree of a verified ``checkpoint``, with the results of the checks that were made against it."""

    def __init__(self, checkpoint: Checkpoint) -> None:
        self.checkpoint = checkpoint
        self._inclusion = InclusionVerifier(checkpoint.size, checkpoint.root)
        self._results = dict[tuple[object, ...], object]()

    def verify_leaf(self, index: int, leaf: bytes, path: bytes) -> None:
        """Verify a leaf's inclusion proof. Raises ProofError PROOF-01 to PROOF-03 if it does not lead to the root."""
        self.once(self._inclusion.verify, index, leaf, path)

    def once[*Arguments, Result](self, check: Callable[[*Arguments], Result], *arguments: *Arguments) -> Result:
        """Call a pure function, unless it has already returned a result for equal arguments."""
        key = check, *arguments
        try:
            return cast("Result", self._results[key])
        except KeyError:
            pass
        result = self._results[key] = check(*arguments)
        return result
