"""Whoever walks ahead of an audit, in this process: what processes, clusters and state files do."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache

import pytest

from glasslog.audit import RangeResult, RangeTask, audit_range, author_forks, finality
from glasslog.audit.parallel_ranges import is_prefix_of
from glasslog.bundle import verifier
from glasslog.crypto import checkpoint, signed_note
from glasslog.crypto.identity import verify_ed25519, verify_mldsa44
from support.audit_ledger import MemorySource


@contextmanager
def verify_once() -> Iterator[None]:
    """Verify equal signatures once in this block: verification is a pure function."""
    with pytest.MonkeyPatch.context() as patch:
        for module in (author_forks, finality, checkpoint, signed_note, verifier):
            patch.setattr(module, "verify_ed25519", cache(verify_ed25519))
        patch.setattr(checkpoint, "verify_mldsa44", cache(verify_mldsa44))
        yield


class Scouts:
    """Walks stretches of the same source ahead of the audit, and keeps what is behind it."""

    def __init__(self, source: MemorySource, cuts: Sequence[int], known: RangeResult | None = None) -> None:
        self.source, self.cuts, self.known = source, sorted({*cuts, source.size}), known
        self.kept: list[RangeResult] = []
        self.taken = 0

    def audit_ranges(self, errand: RangeTask) -> Iterator[tuple[int, RangeResult | None]]:
        first = 0
        if self.known is not None and is_prefix_of(self.source, self.known):
            first = self.known.end.edge.size
            yield first, self.known
        for last in self.cuts:
            if last > first:
                stretch = audit_range(self.source, errand, first, last)
                self.taken += stretch is not None
                yield last, stretch
            first = max(first, last)

    def keep(self, walked: RangeResult) -> None:
        self.kept.append(walked)
