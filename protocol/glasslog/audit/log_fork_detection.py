"""Compare two copies or checkpoints of a log to detect a fork, and find who signed both (auditing.md)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from functools import partial

from glasslog.audit.author_forks import find_author_forks
from glasslog.audit.double_votes import VoteConflict, Voters, compare_votes, read_voters, read_vouched_epochs
from glasslog.audit.fork_proof import (
    Culprit,
    Fork,
    SignedCheckpoint,
    find_difference,
    find_equivocators,
    prove_prefix,
    read_signed,
)
from glasslog.audit.log_source import Source, estimate_epochs
from glasslog.errors import ProtocolError
from glasslog.reconfiguration.epoch_history import EpochHistory, list_signing
from glasslog.trust.policy import Bft, make_policy

type Earlier = Callable[[int], Sequence[Bft]]


class Relation(Enum):
    """The relation between two published checkpoints."""

    SAME = "same"
    PREFIX = "prefix"
    FORK = "fork"
    UNDECIDED = "undecided"


@dataclass(frozen=True, slots=True)
class Side:
    """One side of a comparison: a signed checkpoint and, if available, the copy of the log that published it."""

    label: str
    note: bytes | None
    source: Source | None = None


@dataclass(slots=True)
class Comparison:
    """The result of comparing ``first`` and ``second``, which ``fact`` states in one clause.

    ``undecided`` is the reason why there is no verdict, or empty. ``differing_leaf`` is the first leaf, published or
    not, whose hashes differ. ``signers`` are the trust policy's validators that signed each checkpoint. ``least`` is
    how many validators two quorums share: f + 1, or 0 if the checkpoints are of different epochs.
    """

    first: Side
    second: Side
    least: int = 0
    relation: Relation = Relation.UNDECIDED
    fact: str = ""
    undecided: str = ""
    signers: tuple[tuple[str, ...], tuple[str, ...]] = ((), ())
    fork: Fork | None = None
    differing_leaf: int | None = None
    culprits: list[Culprit] = field(default_factory=list[Culprit])
    votes: VoteConflict = field(default_factory=VoteConflict)
    lag: int = 0  # by how many leaves the first checkpoint is shorter than the second

    @property
    def is_fork(self) -> bool:
        """Whether quorums signed two inconsistent checkpoints."""
        return self.relation is Relation.FORK and not self.undecided

    @property
    def contradicts(self) -> bool:
        """Whether quorums signed conflicting checkpoints or certificates."""
        return self.is_fork or bool(self.votes.contradictions)

    def to_value(self) -> dict[str, object]:
        """Return the comparison as a JSON object, with the data needed to verify it."""
        fork = None
        if self.fork is not None:
            fork = {
                "smaller": self.fork.smaller.decode("utf-8", "replace"),
                "larger": self.fork.larger.decode("utf-8", "replace"),
                "prefix_root": self.fork.prefix_root.hex(),
                "proof": [value.hex() for value in self.fork.proof],
            }
        return {
            "first": self.first.label,
            "second": self.second.label,
            "relation": self.relation.value,
            "first_signers": list(self.signers[0]),
            "second_signers": list(self.signers[1]),
            "contradicts": self.contradicts,
            "fact": self.fact,
            "undecided": self.undecided or None,
            "differing_leaf": self.differing_leaf,
            "contradictions": self.votes.contradictions,
            "unvouched": sorted(self.votes.unvouched),
            "culprits": [culprit.to_value() for culprit in self.culprits],
            "culprits_least": self.least,
            "fork": fork,
        }


def collect_culprits(comparisons: Sequence[Comparison]) -> list[Culprit]:
    """Return the equivocating members of all comparisons, sorted by name, with each offence once."""
    found: dict[tuple[str, str], Culprit] = {}
    for comparison in comparisons:
        for culprit in comparison.culprits:
            found.setdefault((culprit.name, culprit.offence), culprit)
    return [found[key] for key in sorted(found)]


def compare(
    first: Side, second: Side, bft: Bft, others: Sequence[Source] = (), earlier: Earlier = lambda _: ()
) -> Comparison:
    """Compare two sides under the auditor's trust policy. Invalid data is reported in the result, never raised.

    ``others`` are further untrusted copies that may supply the consistency proof. ``earlier`` returns the validators of
    earlier epochs who may have signed a given size (``find_earlier``).
    """
    comparison = Comparison(first, second)
    read = [_read(side, bft, earlier, comparison) for side in (first, second)]
    signed = [None if result is None else result[0] for result in read]
    comparison.least = _count_shared([result[1] for result in read if result is not None] or [bft])
    if signed[0] is not None and signed[1] is not None:
        _relate(comparison, signed[0], signed[1], others)
    comparison.signers = (_names(signed[0], comparison), _names(signed[1], comparison))
    if signed[0] is not None and signed[1] is not None:
        if comparison.fork is not None:
            comparison.culprits += _find_in_any_epoch(comparison.fork, [bft, *earlier(signed[0].checkpoint.size)])
        _require_quorums(comparison, signed[0], signed[1])
    if first.source is not None and second.source is not None:
        comparison.differing_leaf = find_difference(first.source, second.source)
        if comparison.differing_leaf is not None:
            pairs = (first.source, signed[0]), (second.source, signed[1])
            comparison.culprits += find_author_forks(*pairs, comparison.differing_leaf)
        voters = [
            read_voters(source, checkpoint)
            for source, checkpoint in zip((first.source, second.source), signed, strict=True)
        ]
        _add_votes(comparison, voters)
    return comparison


def find_earlier(sides: Sequence[Side], bft: Bft) -> Earlier:
    """Return a lookup of earlier epochs' validators, read from the first copy that the trust policy confirms."""
    for side in sides:
        if side.source is None or side.note is None or not estimate_epochs(side.source):
            continue
        with suppress(ProtocolError):
            signed = read_signed(side.note, bft)
            epoch_history = read_vouched_epochs(side.source, signed) if signed.has_quorum else ()
            if len(epoch_history) > 1:
                return partial(_list_earlier, bft, epoch_history)
    return lambda _: ()


def _list_earlier(bft: Bft, epoch_history: EpochHistory, size: int) -> list[Bft]:
    epochs = [epoch_info for epoch_info in list_signing(epoch_history, size) if epoch_info is not epoch_history[-1]]
    return [make_policy(bft.origin, bft.network, epoch_info.members).bft() for epoch_info in epochs]


def _find_in_any_epoch(fork: Fork, known: Sequence[Bft]) -> list[Culprit]:
    """Return the validators that cosigned both checkpoints, with the keys of any epoch."""
    found: dict[str, Culprit] = {}
    for bft in known:
        for culprit in find_equivocators(fork, bft):
            found.setdefault(culprit.name, culprit)
    return list(found.values())


def _count_shared(signing: Sequence[Bft]) -> int:
    """Return how many validators two quorums must share; 0 if they are of different epochs."""
    first, last = signing[0], signing[-1]
    return len(first.members) - first.quorum + 1 if first == last else 0


def _read(side: Side, bft: Bft, earlier: Earlier, comparison: Comparison) -> tuple[SignedCheckpoint, Bft] | None:
    """Return one compared copy's signed checkpoint and the validator set, current or earlier, that signed it."""
    if side.note is None:
        comparison.undecided = comparison.undecided or f"{side.label} has no published checkpoint"
        return None
    try:
        signed = read_signed(side.note, bft)
        by_others = [(read_signed(side.note, validators), validators) for validators in earlier(signed.checkpoint.size)]
        candidates = [(signed, bft), *by_others]
        with_quorum = [candidate for candidate in candidates if candidate[0].has_quorum]
        convicting = [candidate for candidate in candidates if len(candidate[0].signers) >= candidate[0].quorum]
        return (with_quorum or convicting or candidates)[0]
    except ProtocolError as error:
        comparison.undecided = comparison.undecided or f"the checkpoint of {side.label}: {error}"
        return None


def _names(signed: SignedCheckpoint | None, comparison: Comparison) -> tuple[str, ...]:
    """Return the validators that count. One cosignature proves a fork, but only both confirm that copies agree."""
    if signed is None:
        return ()
    return tuple(sorted(signed.counted if comparison.fork is None else signed.signers))


def _relate(
    comparison: Comparison, first: SignedCheckpoint, second: SignedCheckpoint, others: Sequence[Source]
) -> None:
    """Determine whether the two checkpoints are consistent, and keep the proof of the fork if they are not."""
    comparison.lag = second.checkpoint.size - first.checkpoint.size
    sides = [(comparison.first, first), (comparison.second, second)]
    sides.sort(key=lambda side: (side[1].checkpoint.size, side[1].checkpoint.root))
    (low_side, low), (high_side, high) = sides
    size, whole = low.checkpoint.size, high.checkpoint.size
    notes = (low_side.note or b"", high_side.note or b"")
    if size == whole:
        if low.checkpoint.root == high.checkpoint.root:
            comparison.relation, comparison.fact = Relation.SAME, f"both have the same root at size {size}"
        else:
            comparison.relation = Relation.FORK
            comparison.fork = Fork(*notes, high.checkpoint.root)
            comparison.fact = f"they have different roots at size {size}"
        return
    if size == 0:
        comparison.relation, comparison.fact = Relation.PREFIX, "an empty log is a prefix of every log"
        return
    for source in (high_side.source, low_side.source, *others):
        if source is None or source.size < whole:
            continue
        try:
            prefix, proof = prove_prefix(source, size, whole, high.checkpoint.root)
        except ProtocolError:
            continue
        if prefix == low.checkpoint.root:
            comparison.relation = Relation.PREFIX
            comparison.fact = f"the log at size {whole} begins with the one at size {size}"
        else:
            comparison.relation = Relation.FORK
            comparison.fork = Fork(*notes, prefix, proof)
            comparison.fact = f"the log of {high_side.label} at size {whole} has another root at size {size}"
        return
    comparison.undecided = f"no given copy has the log of {high_side.label} at size {whole}"


def _require_quorums(comparison: Comparison, first: SignedCheckpoint, second: SignedCheckpoint) -> None:
    for side, signed in ((comparison.first, first), (comparison.second, second)):
        names = _names(signed, comparison)
        if len(names) < signed.quorum and not comparison.undecided:
            how = "" if len(names) == len(signed.signers) else " with both Ed25519 and ML-DSA"
            count = f"{len(names)} of the policy's validators cosigned it{how}, {signed.quorum} needed"
            comparison.undecided = f"the checkpoint of {side.label} has no quorum: {count}"


def _add_votes(comparison: Comparison, voters: Sequence[Voters | None]) -> None:
    first, second = voters
    if first is not None and second is not None:
        comparison.votes = compare_votes(first, second)
        comparison.culprits += comparison.votes.culprits
