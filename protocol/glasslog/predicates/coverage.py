"""How often a training run committed to its weights, and the one wording for it (specs/protocol/custody.md, C2, C6)."""

from __future__ import annotations

from glasslog.predicates.schema import member, record
from glasslog.text.sentences import say


@record
class Coverage:
    """The weight commitments of consecutive steps. Repeated steps count each time; an omitted number is 0."""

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
            steps=self.steps + later.steps,
            committed=self.committed + later.committed,
            distance=max(self.distance, later.distance),
            trailing=later.trailing,
            frozen_reads=self.frozen_reads + later.frozen_reads,
            frozen_reused=self.frozen_reused + later.frozen_reused,
            gaps=self.gaps + later.gaps,
            unbound=self.unbound + later.unbound,
        )

    @property
    def is_complete(self) -> bool:
        """Whether every step has a weight commitment, and no gap or unbound restart interrupts them."""
        return self.committed == self.steps and self.distance <= 1 and self.trailing == self.gaps == self.unbound == 0

    def describe(self, *, is_partial: bool = False) -> str:
        """Return clauses such as "100 steps chained; weights hashed after 5, at most 21 steps apart".

        ``is_partial`` adds that the run may have further steps.
        """
        clauses = [say("coverage.steps", count=_group(self.steps))]
        if not self.committed:
            clauses += [say("coverage.none")] if self.steps else []
        elif self.committed == self.steps and self.distance <= 1:
            clauses += [say("coverage.every")]
        else:
            clauses += [say("coverage.some", committed=_group(self.committed), count=_group(self.distance))]
        counts = {"trailing": self.trailing if self.committed else 0, "gaps": self.gaps, "unbound": self.unbound}
        clauses += [say("coverage.frozen", count=_group(self.frozen_reads))] if self.frozen_reused else []
        clauses += [say(f"coverage.{name}", count=_group(count)) for name, count in counts.items() if count]
        return "; ".join([*clauses, say("coverage.partial")] if is_partial else clauses)


def _group(count: int) -> int | str:
    return f"{count:,}" if count > 1 else count
