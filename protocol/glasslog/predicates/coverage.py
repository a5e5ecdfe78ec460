"""How often a training run committed to its weights, and the one wording for it (specs/protocol/custody.md, C2, C6)."""

from __future__ import annotations

from glasslog.predicates.schema import member, record


@record
class Coverage:
    """The weight commitments of consecutive steps. Steps that were repeated after a rollback count each time."""

    steps: int = member("Number of updates in the hash chain.", default=0)
    committed: int = member("Number of steps after which the weights were hashed.", default=0)
    distance: int = member(
        "The most steps without a new weight commitment, counting missing steps and those of earlier segments.",
        default=0,
    )
    trailing: int = member("Number of steps between the last weight commitment and the end.", default=0)
    frozen_reads: int = member("Number of weight commitments for which frozen tensors were hashed again.", default=0)
    frozen_reused: int = member("Number of weight commitments that reuse earlier digests of frozen tensors.", default=0)
    gaps: int = member("Number of declared gaps.", default=0)
    unbound: int = member("Number of resumes and rollbacks from weights that have no commitment.", default=0)

    def then(self, later: Coverage) -> Coverage:
        """Return the coverage of these steps followed by the ``later`` ones."""
        return Coverage(
            steps=self.steps + later.steps, committed=self.committed + later.committed,
            distance=max(self.distance, later.distance), trailing=later.trailing,
            frozen_reads=self.frozen_reads + later.frozen_reads, frozen_reused=self.frozen_reused + later.frozen_reused,
            gaps=self.gaps + later.gaps, unbound=self.unbound + later.unbound,
        )  # fmt: skip

    @property
    def is_complete(self) -> bool:
        """Whether every step has a weight commitment, and no gap or unbound restart interrupts them."""
        return self.committed == self.steps and self.distance <= 1 and self.trailing == self.gaps == self.unbound == 0

    def describe(self) -> str:
        """Return clauses such as "100 steps chained; weights hashed after 5, at most 21 steps apart"."""
        return f"{self.steps:,} steps chained"
