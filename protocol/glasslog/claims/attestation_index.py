"""Collect a log's attestations during an audit, and query them by id, subject, author and type (Q4)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from itertools import islice
from typing import cast

from glasslog.audit.listeners import AuditedBlock, ClosedHeight, Listener
from glasslog.claims.claim_store import Batch, ClaimStore, Digest, Height, SealedCommitment, StoredClaim
from glasslog.claims.digest_search import StatementSearch
from glasslog.claims.typed_attestation import Claim, P, digest_of, list_mentions, read_claim, read_entry
from glasslog.entry import SEALED_START, STATEMENT_START, Genesis, LeafKind, entry_prefix
from glasslog.errors import ProtocolError
from glasslog.membership import Membership
from glasslog.predicates.base import TYPE_PREFIX, Predicate, Subject, read_subjects
from glasslog.predicates.evaluation import EvaluationBar
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, SEALED, STATEMENT, STEPS, TENSORS, Resource
from glasslog.predicates.model import Model, PinnedBase, read_pin
from glasslog.predicates.network_members import CompromiseNotice, SearchIndex, ValidatorRules
from glasslog.predicates.registry import BY_TYPE
from glasslog.predicates.schema import load_record
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.usage_terms_and_reports import Rights
from glasslog.predicates.withdrawal import Key, Withdrawal, list_keys, list_targets, reaches
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership
from glasslog.statement import Statement

_SOUGHT_MAX = 10_000  # ids of foreign attestations to search for: any author can cite arbitrarily many
_BUFFERED = 1_024  # attestations buffered before a write: on-disk stores are faster in batches
_OURS = TYPE_PREFIX.encode()  # only entries that contain this prefix are decoded
_COMMITMENT_BYTES = 32
_PINS_CACHED = 4_096  # content roots: thousands of runs may share one base


class ClaimsReader(Listener):
    """An audit listener that collects the attestations below log index ``up_to`` into a ``batch``."""

    def __init__(self, up_to: int | None = None) -> None:
        self.batch = Batch()
        self._up_to = up_to

    def take_block(self, block: AuditedBlock) -> None:
        """Collect the attestations of the next block."""
        if self._up_to is not None and block.first_index >= self._up_to:
            return
        kinds = {leaf[1] for leaf in block.entries}
        if kinds == {LeafKind.STATEMENT} and _OURS not in b"".join(block.entries):
            self.batch.others += len(block.entries)  # fast path: no glasslog predicate in the whole block
            return
        author, number = block.header.author, block.header.first
        for place, leaf in enumerate(block.entries):
            index = block.first_index + place
            if self._up_to is not None and index >= self._up_to:
                return
            if leaf[:2] == STATEMENT_START and _OURS in leaf:
                self._take(index, author, number + place, leaf)
            elif leaf[:2] == SEALED_START:
                self.batch.sealed.append(SealedCommitment(index, author, leaf[-_COMMITMENT_BYTES:]))
            else:
                self.batch.others += 1

    def close_height(self, closed: ClosedHeight) -> None:
        """Record a height's log size, time and root."""
        if closed.ending is not None and (self._up_to is None or closed.size <= self._up_to):
            self.batch.heights.append(Height(closed.size, closed.ending.time, closed.root))

    def part(self) -> ClaimsReader:
        """Return a reader for another range of the same log."""
        return type(self)(self._up_to)

    def batches(self) -> Iterator[Batch]:
        """Yield the collected batches in log order."""
        yield self.batch

    def _take(self, index: int, author: str, number: int, leaf: bytes) -> None:
        _, _, statement = read_entry(leaf)
        name = str(statement["predicateType"])
        predicate = BY_TYPE.get(name)
        if predicate is None:  # a foreign type that only contains our prefix
            self.batch.others += 1
            return
        try:
            record = load_record(predicate, statement.get("predicate", {}), "predicate")
        except ProtocolError as error:
            self.batch.unreadable.append((index, str(error)))
            return
        for evidence in record.evidence:
            commitment = digest_of(evidence, SEALED)
            if commitment is not None:
                self.batch.opened.append(SealedCommitment(index, author, commitment))
        mentions = tuple(dict.fromkeys((mention.algorithm, mention.digest) for mention in list_mentions(record)))
        subjects = _list_digests(read_subjects(statement))
        body = leaf[len(entry_prefix(LeafKind.STATEMENT, author, number)) :]
        self.batch.statements.append(StoredClaim(index, leaf, name, sha256(body).digest(), subjects, mentions))


def _list_digests(subjects: Sequence[Subject]) -> tuple[Digest, ...]:
    found = (
        (name, value) for subject in subjects for name, value in subject.digest.items() if isinstance(value, bytes)
    )
    return tuple(dict.fromkeys(found))


class Claims(Listener):
    """The attestations of glasslog's types below log index ``up_to``, collected from an audit into a claim store.

    ``reader`` is the listener class for parallel workers. ``effective`` and ``by`` return read-only views, which hide
    attestations withdrawn as errors, by other authors than ``author``, or logged at or after index ``before``.
    """

    def __init__(self, store: ClaimStore, up_to: int | None = None, reader: type[ClaimsReader] = ClaimsReader) -> None:
        self.epoch_history: EpochHistory = ()  # the membership of each epoch
        self._up_to = up_to
        self._store = store
        self._reader = ClaimsReader(up_to)
        self._part = reader(up_to)
        self._near: tuple[int, Height | None] = (
            0,
            None,
        )  # the last leaf looked up and its height: lookups tend to be adjacent
        self._whole = self  # the unfiltered claims behind this view
        self._errors: Mapping[tuple[str, Key], Sequence[int]] | None = None  # withdrawals as an error; set if effective
        self._pins: dict[bytes, dict[str, list[tuple[Claim[Predicate], PinnedBase]]]] = {}  # a view's cache
        self.author: str | None = None
        self.before: int | None = None

    # --- audit listener ---

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Record the first epoch's members."""
        del genesis
        self.epoch_history = (EpochMembership(membership),)

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Record the next epoch's members."""
        self.epoch_history += (epoch_info,)

    @property
    def membership(self) -> Membership | None:
        """The current membership; None before the genesis was read."""
        return self.epoch_history[-1].members if self.epoch_history else None

    def take_block(self, block: AuditedBlock) -> None:
        """Collect the attestations of the next block."""
        self._reader.take_block(block)
        self.flush(_BUFFERED)

    def close_height(self, closed: ClosedHeight) -> None:
        """Record a height's log size, time and root."""
        self._reader.close_height(closed)
        self.flush(_BUFFERED)

    def part(self) -> ClaimsReader:
        """Return a listener for a worker that audits another range of the log."""
        return self._part.part()

    def join(self, part: ClaimsReader) -> None:
        """Add the attestations that a worker collected from the next range."""
        self.flush()
        for batch in part.batches():
            self._store.add(batch)

    def flush(self, least: int = 1) -> None:
        """Write the buffered batch to the store if it has at least ``least`` items."""
        if len(self._reader.batch) >= least:
            self._store.add(self._reader.batch)
            self._reader.batch = Batch()

    def search_foreign(self) -> StatementSearch | None:
        """Return a listener that finds cited attestations of third-party types in a second pass; None if unneeded.

        Pass the listener to ``add_foreign`` afterwards.
        """
        unknown = frozenset(islice(self.store.unknown(), _SOUGHT_MAX)) if self.has_foreign else frozenset[bytes]()
        return StatementSearch(unknown, self._up_to) if unknown else None

    def add_foreign(self, search: StatementSearch) -> None:
        """Record which cited attestation ids the second audit pass found among third-party types."""
        self.store.add_foreign({identifier: identifier in search.found for identifier in search.ids})

    @property
    def has_foreign(self) -> bool:
        """Whether the log has attestations that are not indexed here: of third-party types, or malformed."""
        counts = self.store.counts()
        return counts.others + counts.unreadable > 0

    def is_absent(self, statement: bytes) -> bool:
        """Return whether an id that is not in the store is certainly not in the log either."""
        return self.store.is_foreign(statement) is False or not self.has_foreign

    @property
    def store(self) -> ClaimStore:
        """The claim store, after flushing the buffered batch."""
        self._whole.flush()
        return self._store

    # --- views (Q6, Q14) ------------------------------------------------------------------------

    def effective(self) -> Claims:
        """Return this view without the attestations that their authors withdrew as errors."""
        if self._errors is not None:
            return self
        errors: dict[tuple[str, Key], list[int]] = defaultdict(list)
        for withdrawal in self._whole.every(Withdrawal):
            if withdrawal.predicate.reason == "error":
                for target in list_targets(withdrawal.predicate, withdrawal.subjects):
                    errors[withdrawal.author, target].append(withdrawal.index)
        view = self._view(self.author, self.before)
        view._errors = errors  # noqa: SLF001 - a copy of this object
        return view

    @property
    def logged(self) -> Claims:
        """The same view, including attestations that were withdrawn as errors."""
        if self.author is None and self.before is None:
            return self._whole
        view = self._view(self.author, self.before)
        view._errors = None  # noqa: SLF001 - a copy of this object
        return view

    def by(self, author: str | None, before: int | None = None) -> Claims:
        """Return a view of one author's attestations (None: all authors') logged before index ``before``.

        The result never reaches further into the log than this view does.
        """
        limits = [limit for limit in (before, self.before) if limit is not None]
        return self._view(author, min(limits, default=None))

    @property
    def everyone(self) -> Claims:
        """The same view of the attestations, widened to all authors and to the end of the log."""
        return self._view(None, None)

    def _view(self, author: str | None, before: int | None) -> Claims:
        view = object.__new__(Claims)
        vars(view).update(vars(self))
        view.author, view.before = author, before
        view._pins = {} if self is self._whole else self._pins
        return view

    def counts(self, claim: Claim[Predicate]) -> bool:
        """Return whether this view includes an attestation."""
        if self.author not in (None, claim.author) or not self._reaches(claim.index):
            return False
        if not self._errors or _is_irrevocable(claim.predicate):
            return True
        keys = list_keys(claim.predicate, claim.id, claim.subjects)
        withdrawn = (index for key in keys for index in self._errors.get((claim.author, key), ()))
        return not any(claim.index < index and self._reaches(index) for index in withdrawn)

    def _reaches(self, index: int) -> bool:
        return self.before is None or index < self.before

    @property
    def has_errors(self) -> bool:
        """Whether this view may hide attestations that their authors withdrew as errors."""
        return bool(self._errors)

    # --- queries ---

    @property
    def size(self) -> int:
        """The log size at the end of the last height; 0 before the first."""
        last = self.store.last_height()
        return 0 if last is None else last.size

    @property
    def now(self) -> int:
        """The time of the view's last height in ms since 1970, against which deadlines are checked; 0 if none."""
        if self.before is not None:
            return self.time_of(self.before - 1)
        last = self.store.last_height()
        return 0 if last is None else last.time

    def time_of(self, index: int) -> int:
        """Return the time of the height that contains a leaf, in milliseconds since 1970."""
        if self is not self._whole:
            return self._whole.time_of(index)
        first, height = self._near
        if height is None or not first <= index < height.size:
            height = self.store.height_of(index)
            self._near = index, height
        return self.now if height is None else height.time

    def __len__(self) -> int:
        """Count the attestations, except validators' voting rules (V10) and search index attestations."""
        apart = (ValidatorRules.type_uri(), SearchIndex.type_uri())
        return self.store.counts().statements - sum(1 for kind in apart for _ in self.store.every(kind))

    @property
    def sealed_entries(self) -> int:
        """The number of sealed commitments."""
        return self.store.counts().sealed

    @property
    def others(self) -> int:
        """The number of attestations of types that no custody rule checks."""
        return self.store.counts().others

    def every(self, predicate: type[P]) -> Iterator[Claim[P]]:
        """Yield every attestation of one predicate type, in log order."""
        return self._typed(self.store.every(predicate.type_uri()), predicate)

    def by_id(self, statement: bytes | str | None) -> Claim[Predicate] | None:
        """Return the first attestation with this id."""
        return next(iter(self.entries_of(statement)), None)

    def entries_of(self, statement: bytes | str | None) -> list[Claim[Predicate]]:
        """Return every attestation with this id: any author can log the same statement again."""
        return list(self._read_all(self.store.named(statement) if isinstance(statement, bytes) else ()))

    def at(self, index: int) -> Claim[Predicate] | None:
        """Return the attestation at a log index; None if it is another kind of entry, or outside this view."""
        return next(self._read_all([index]), None) if self.store.has(index) else None

    def stated(self, predicate: type[P], statement: bytes | str | None) -> Claim[P] | None:
        """Return the first attestation with this id, if it has the given predicate type."""
        found = self.by_id(statement)
        return None if found is None or not isinstance(found.predicate, predicate) else cast("Claim[P]", found)

    def about(self, algorithm: str, digest: bytes) -> list[Claim[Predicate]]:
        """Return the attestations whose subject has this digest, in log order."""
        return list(self._read_all(self.store.about((algorithm, digest))))

    def of(self, predicate: type[P], algorithm: str, digest: bytes | str | None) -> list[Claim[P]]:
        """Return the attestations of one predicate type whose subject has this digest."""
        found = self.store.about((algorithm, digest), predicate.type_uri()) if isinstance(digest, bytes) else ()
        return list(self._typed(found, predicate))

    def mentioning(self, predicate: type[P], algorithm: str, digest: bytes | str | None) -> list[Claim[P]]:
        """Return the attestations of one predicate type that refer to this digest, in log order."""
        found = self.store.mentioning((algorithm, digest), predicate.type_uri()) if isinstance(digest, bytes) else ()
        return list(self._typed(found, predicate))

    def naming(self, algorithm: str, digest: bytes) -> list[Claim[Predicate]]:
        """Return the attestations of any type that refer to this digest, in log order."""
        return list(self._read_all(self.store.mentioning((algorithm, digest))))

    def withdrawing(self, claim: Claim[Predicate]) -> list[Claim[Withdrawal]]:
        """Return the withdrawals that apply to an attestation (Q14), in the order of the log."""
        keys = list_keys(claim.predicate, claim.id, claim.subjects)
        found = {
            withdrawal.index: withdrawal
            for key in keys
            for withdrawal in (*self.of(Withdrawal, *key), *self.mentioning(Withdrawal, *key))
            if withdrawal.author == claim.author
            and reaches(withdrawal.predicate, withdrawal.index, claim.index)
            and key in list_targets(withdrawal.predicate, withdrawal.subjects)
        }
        return [found[index] for index in sorted(found)]

    def find_pin(self, author: str, root: bytes) -> tuple[Claim[Predicate], PinnedBase] | None:
        """Return an author's first run or model that pins a content root to a repository commit, and the pin (Q13)."""
        if root not in self._pins or self is self._whole:
            if len(self._pins) >= _PINS_CACHED:
                self._pins.clear()
            runs, models = (
                self._whole.mentioning(TrainingRun, TENSORS, root),
                self._whole.mentioning(Model, TENSORS, root),
            )
            bases: list[tuple[Claim[Predicate], Resource | None]] = [(run, run.predicate.parent) for run in runs]
            bases += [(model, base) for model in models for base in model.predicate.base_model]
            self._pins[root] = {}
            for claim, base in sorted(bases, key=lambda pair: pair[0].index):
                if (pin := read_pin(base)) is not None and pin.root == root:
                    self._pins[root].setdefault(claim.author, []).append((claim, pin))
        return next((found for found in self._pins[root].get(author, ()) if self.counts(found[0])), None)

    def all(self) -> Iterator[Claim[Predicate]]:
        """Yield every attestation in this view, in log order."""
        return self._read_all(self.store.every())

    def statement(self, claim: Claim[Predicate]) -> Statement:
        """Return an attestation's complete in-toto statement, including fields that its predicate does not declare."""
        return read_entry(self.store.leaf(claim.index))[2]

    def size_at(self, root: bytes | str | None) -> int | None:
        """Return the log size of the height that ended with this root; None if there is none."""
        height = self.store.height_with(root) if isinstance(root, bytes) else None
        return None if height is None else height.size

    def _typed(self, indices: Iterable[int], predicate: type[P]) -> Iterator[Claim[P]]:
        for claim in self._read_all(indices):
            assert isinstance(claim.predicate, predicate), (
                "the store's type index returned an attestation of another type"
            )
            yield cast("Claim[P]", claim)

    def _read_all(self, indices: Iterable[int]) -> Iterator[Claim[Predicate]]:
        return filter(self.counts, map(self._read, filter(self._reaches, indices)))

    def _read(self, index: int) -> Claim[Predicate]:
        return read_claim(index, self.store.leaf(index), self.time_of(index))


def _is_irrevocable(predicate: Predicate) -> bool:
    """Return whether an attestation keeps counting after a withdrawal, because others rely on it (Q14)."""
    is_contract = isinstance(predicate, Rights) and predicate.kind == "agreement"
    return is_contract or isinstance(predicate, EvaluationBar | CompromiseNotice | Withdrawal)


def count_unrevealed(claims: Claims) -> Sequence[tuple[str, int, int]]:
    """Return, for each author with unrevealed sealed entries, its name, their count and the first log index."""
    found: dict[str, tuple[int, int]] = {}
    for author, index, is_open in claims.store.seals():
        if not is_open:
            count, first = found.get(author, (0, index))
            found[author] = (count + 1, min(first, index))
    return [(author, *found[author]) for author in sorted(found)]


# --- digests mistaken for a model's content root ---

_KINDS = {
    RECORDS: "the dataset",
    ORDER: "the record order of the dataset",
    HEAD: "the head of the run or segment",
    STEPS: "the steps of the segment",
    "sha256": "the sha256 of",
    "blake3": "the blake3 of",
}


@dataclass(frozen=True, slots=True)
class DigestDescription:
    """A description of a digest, and the content root of the model in the same attestation, if any."""

    what: str
    model: bytes | None = None


def identify(claims: Claims, digest: bytes) -> DigestDescription | None:
    """Describe a digest that is not a model's content root; None if it is one, or is unknown.

    Users who ask about a model often copy the wrong digest from a lineage or a listing.
    """
    if claims.about(TENSORS, digest) or claims.naming(TENSORS, digest):
        return None
    stated = claims.by_id(digest)
    if stated is not None:
        what = f"the id of the {stated.predicate.NAME} attestation at log index {stated.index}"
        return DigestDescription(what, stated.digest(TENSORS))
    for algorithm, kind in _KINDS.items():
        for claim in claims.about(algorithm, digest):
            name = next(subject.called for subject in claim.subjects if subject.digest.get(algorithm) == digest)
            return DigestDescription(f"{kind} {name} (log index {claim.index})", claim.digest(TENSORS))
    for algorithm, kind in ((RECORDS, "a dataset"), (HEAD, "a run or segment"), (STATEMENT, "an attestation")):
        for claim in claims.naming(algorithm, digest):
            return DigestDescription(f"{kind} that log index {claim.index} refers to")
    return None
