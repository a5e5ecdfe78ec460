"""Collect a log's attestations during an audit, and query them by id, subject, author and type (Q4)."""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, TypeAlias, cast

from glasslog.audit.listeners import AuditedBlock, ClosedHeight, Listener
from glasslog.claims.attestation_reader import UNREADABLE_KEY, ClaimsReader, credit_relayed
from glasslog.claims.claim_store import Batch, ClaimStore, Height
from glasslog.claims.typed_attestation import Attribution, Claim, P, list_mentions, read_claim, read_entry
from glasslog.entry import Genesis
from glasslog.independence import EpochLabels
from glasslog.membership import Membership
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import EvaluationBar
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, STATEMENT, STEPS, TENSORS, Resource
from glasslog.predicates.model import Model, PinnedBase, read_pin
from glasslog.predicates.network_members import CompromiseNotice, SearchIndex, ValidatorRules
from glasslog.predicates.publishers import Admission
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.usage_terms_and_reports import Rights
from glasslog.predicates.withdrawal import Key, UnreadableWithdrawal, Withdrawal, list_keys, list_targets, reaches
from glasslog.publishers.registry import Registry
from glasslog.publishers.statements import sponsor_of, unwrap
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership
from glasslog.statement import Statement

if TYPE_CHECKING:
    from glasslog.claims.digest_search import StatementSearch

__all__ = ["Claims", "ClaimsReader", "DigestDescription", "count_unrevealed", "identify"]

_Errors: TypeAlias = Mapping[tuple[str, Key], Sequence[int]]  # the log indices of withdrawals as an error
_SOUGHT_MAX = 10_000  # ids of foreign attestations to search for: any author can cite arbitrarily many
_BUFFERED = 1_024  # attestations buffered before a write: on-disk stores are faster in batches
_CLAIMS_CACHED = 4_096
_CACHED_LEAF_BYTES_MAX = 4_096  # larger leaves are not cached: 60 kB decode to many objects
_PINS_CACHED = 4_096  # content roots: thousands of runs may share one base


class Claims(Listener):
    """The attestations of glasslog's types below log index ``up_to``, collected from an audit into a claim store.

    ``reader`` is the listener class for parallel workers. ``effective`` and ``by`` return read-only views, which hide
    attestations withdrawn as errors, by other authors than ``author``, or logged at or after index ``before``.

    Queries omit publishers' attestations, because anybody can have any number of publishers (PB11). They include a
    publisher's in the views ``by`` and ``trusting`` it, in ``with_publishers``, and when given its envelope's ID.
    A reader that has only some of a publisher's envelopes passes ``checks_sequence=False``.
    """

    def __init__(
        self, store: ClaimStore, up_to: int | None = None, reader: type[ClaimsReader] = ClaimsReader, *,
        checks_sequence: bool = True,
    ) -> None:  # fmt: skip
        self._registry = Registry(store.registry, checks_sequence=checks_sequence)
        self._publishers: Mapping[str, int | None] | None = {}  # those included, each below a log index; None: all
        self.epoch_history: EpochHistory = ()  # the membership of each epoch
        self._up_to = up_to
        self._store = store
        self._reader = ClaimsReader(up_to)
        self._is_flushed = True
        self._decoded: dict[int, Claim[Predicate]] = {}  # by log index; all views share this cache
        self._part = reader(up_to)
        self._near: tuple[int, Height | None] = (
            0,
            None,
        )  # the last leaf looked up and its height: lookups tend to be adjacent
        self._whole = self  # the unfiltered claims behind this view
        self._errors: dict[str, _Errors] | None = None  # by publisher, "" for the members; set if effective
        self._pins: dict[bytes, dict[str, list[tuple[Claim[Predicate], PinnedBase]]]] = {}  # a view's cache
        self.author: str | None = None
        self.before: int | None = None

    # --- audit listener ---

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Record the first epoch's members."""
        self._reader.founded(genesis, membership)
        self.epoch_history = (EpochMembership(membership),)

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Record the next epoch's members."""
        self.epoch_history += (epoch_info,)

    @property
    def membership(self) -> Membership | None:
        """The current membership; None before the genesis was read."""
        return self.epoch_history[-1].members if self.epoch_history else None

    @property
    def labels(self) -> EpochLabels:
        """The independence of each epoch's validators (L17)."""
        return EpochLabels.of(self.epoch_history)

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
            self.add(batch)

    def add(self, batch: Batch) -> None:
        """Store a reader's next batch, crediting its envelopes by the acceptance rule."""
        self._store.add(credit_relayed(batch, self._registry))
        self._decoded.clear()  # a later entry can date an attestation, or disown it

    def flush(self, least: int = 1) -> None:
        """Write the buffered batch to the store if it has at least ``least`` items."""
        if len(self._reader.batch) >= least:
            self.add(self._reader.batch)
            self._reader.batch = Batch()
        self._is_flushed = not self._reader.batch

    def search_foreign(self) -> StatementSearch | None:
        """Return a listener that finds cited attestations of third-party types in a second pass; None if unneeded.

        Pass the listener to ``add_foreign`` afterwards.
        """
        from glasslog.claims.digest_search import StatementSearch  # only an audit needs it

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
        if not self._whole._is_flushed:  # noqa: SLF001 - the original of this object
            self._whole.flush()
        return self._store

    @property
    def registry(self) -> Registry:
        """The publishers' names and key sets at the end of the log."""
        self._whole.flush()
        return self._registry

    # --- views (Q6, Q14) ------------------------------------------------------------------------

    def effective(self) -> Claims:
        """Return this view without the attestations that their authors withdrew as errors, or disowned."""
        if self._errors is not None:
            return self
        view = self._view(self.author, self.before)
        view._errors = {"": self._list_errors("")}  # noqa: SLF001 - a copy of this object
        return view

    def _list_errors(self, publisher: str) -> _Errors:
        errors: dict[tuple[str, Key], list[int]] = defaultdict(list)
        for withdrawal in map(self._read, self.store.every(Withdrawal.type_uri(), publisher)):
            notice = cast("Withdrawal", withdrawal.predicate)
            if notice.reason == "error" and withdrawal.disowned_at is None:
                for target in list_targets(notice, withdrawal.subjects):
                    errors[withdrawal.author, target].append(withdrawal.index)
        return errors

    @property
    def logged(self) -> Claims:
        """The same view, including attestations that were withdrawn as errors or disowned."""
        if self.author is None and self.before is None and self._publishers == {}:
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
        """The same view of the attestations, widened to all members and included publishers, and to the log's end."""
        return self._view(None, None)

    @property
    def with_publishers(self) -> Claims:
        """The same view, including every publisher. No verdict on another author may depend on it."""
        view = self._view(self.author, self.before)
        view._publishers = None  # noqa: SLF001 - a copy of this object
        return view

    def trusting(self, authors: Iterable[str]) -> Claims:
        """Return this view, in which the publishers among these authors count like members."""
        view = self._view(self.author, self.before)
        if self._publishers is not None:
            added = dict.fromkeys(filter(sponsor_of, authors))
            view._publishers = {**self._publishers, **added}  # noqa: SLF001 - a copy of this object
        return view

    def citing(self, claim: Claim[Predicate]) -> Claims:
        """Return this view, including the publishers whose envelopes an attestation cites."""
        if not self.store.has_publishers:
            return self
        cited = [mention.digest for mention in list_mentions(claim.predicate) if mention.algorithm == STATEMENT]
        found = (self.store.attribution(index) for identifier in cited for index in self.store.named(identifier))
        return self.trusting(by.author for by in found if by is not None and by.envelope in cited)

    def select(self, indices: Iterable[int], cited: bytes = b"") -> Iterator[int]:
        """Yield the stored attestations of members and included publishers, and the one in the envelope ``cited``."""
        for index in indices:
            by = self._store.attribution(index)
            if by is None or by.envelope == cited or self.includes(by.author, index):
                yield index

    def includes(self, author: str, index: int = 0) -> bool:
        """Return whether an author is a member, or a publisher whose attestation at ``index`` queries return."""
        if self._publishers is None or author == self.author or sponsor_of(author) is None:
            return True
        limit = self._publishers.get(author, 0)
        return limit is None or index < limit

    def _view(self, author: str | None, before: int | None) -> Claims:
        view = object.__new__(Claims)
        vars(view).update(vars(self))
        view.author, view.before = author, before
        if self._publishers is not None and self.author and author != self.author and sponsor_of(self.author):
            view._publishers = {self.author: self.before, **self._publishers}  # a cited publisher, up to the citation
        view._pins = {} if self is self._whole else self._pins
        return view

    def sponsors(self, author: str) -> set[str]:
        """Return every member that admitted a publisher, under any name; none for a member."""
        sponsor = sponsor_of(author)
        if sponsor is None:
            return set()
        record = self.registry.name(author)
        return {sponsor, *(() if record is None else self.registry.sponsors(record.publisher))}

    def counts(self, claim: Claim[Predicate]) -> bool:
        """Return whether an attestation is by this view's author, within its range, and not withdrawn in it."""
        if self.author not in (None, claim.author) or not self._reaches(claim.index):
            return False
        if isinstance(claim.predicate, UnreadableWithdrawal):  # only ``list_unreadable`` and its like return these
            return False
        if claim.disowned_at is not None and isinstance(claim.predicate, Withdrawal):
            return self._errors is None
        publisher = claim.author if sponsor_of(claim.author) else ""
        if self._errors is None or not (publisher or self._errors[""]) or _is_irrevocable(claim.predicate):
            return True
        if claim.disowned_at is not None and self._reaches(claim.disowned_at):
            return False
        if publisher not in self._errors:
            self._errors[publisher] = self._list_errors(publisher)
        errors = self._errors[publisher]
        withdrawn = (index for key in _list_keys(claim) for index in errors.get((claim.author, key), ()))
        return not any(claim.index < index and self._reaches(index) for index in withdrawn)

    def _reaches(self, index: int) -> bool:
        return self.before is None or index < self.before

    @property
    def has_errors(self) -> bool:
        """Whether this view may hide attestations that their authors withdrew as errors, or disowned."""
        return self._errors is not None and (bool(self._errors[""]) or self.store.has_publishers)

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
        """Count the attestations, except validators' voting rules (V10), search index attestations and admissions."""
        apart = (
            ValidatorRules.type_uri(),
            SearchIndex.type_uri(),
            Admission.type_uri(),
            UnreadableWithdrawal.type_uri(),
        )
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
        return self._typed(self._list_every, predicate)

    def by_id(self, statement: bytes | str | None) -> Claim[Predicate] | None:
        """Return the first attestation with this id."""
        return next(iter(self.entries_of(statement)), None)

    def entries_of(self, statement: bytes | str | None) -> list[Claim[Predicate]]:
        """Return every attestation with this id: any author can log the same statement again.

        An envelope's ID finds the attestation in it, whoever its publisher is.
        """
        if not isinstance(statement, bytes):
            return []
        return list(self._read_all(self.store.named(statement), cited=statement))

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
        if not isinstance(digest, bytes):
            return []
        return list(self._typed(partial(self.store.about, (algorithm, digest)), predicate))

    def mentioning(self, predicate: type[P], algorithm: str, digest: bytes | str | None) -> list[Claim[P]]:
        """Return the attestations of one predicate type that refer to this digest, in log order."""
        if not isinstance(digest, bytes):
            return []
        return list(self._typed(partial(self._list_mentioning, algorithm, digest), predicate))

    def naming(self, algorithm: str, digest: bytes) -> list[Claim[Predicate]]:
        """Return the attestations of any type that refer to this digest, in log order."""
        return list(self._read_all(self._list_mentioning(algorithm, digest)))

    def withdrawing(self, claim: Claim[Predicate]) -> list[Claim[Withdrawal]]:
        """Return the withdrawals that name an attestation (Q14), in log order. See also ``list_withdrawals``."""
        own = self.trusting([claim.author])
        found = {
            withdrawal.index: withdrawal
            for key in _list_keys(claim)
            for withdrawal in (*own.of(Withdrawal, *key), *own.mentioning(Withdrawal, *key))
            if withdrawal.author == claim.author
            and withdrawal.disowned_at is None
            and reaches(withdrawal.predicate, withdrawal.index, claim.index)
            and key in list_targets(withdrawal.predicate, withdrawal.subjects)
        }
        return [found[index] for index in sorted(found)]

    def list_unreadable(self, digests: Iterable[bytes] | None = None) -> list[Claim[UnreadableWithdrawal]]:
        """Return the unreadable withdrawals that are not disowned, or those that name one of these digests (VD10)."""
        if digests is None:
            indices = set(self.store.every(UnreadableWithdrawal.type_uri()))
        else:
            indices = {index for digest in digests for index in self.store.about((UNREADABLE_KEY, digest))}
        found = filter(None, map(self.unreadable_at, self.select(filter(self._reaches, sorted(indices)))))
        return [each for each in found if self.author in (None, each.author) and each.disowned_at is None]

    def unreadable_at(self, index: int) -> Claim[UnreadableWithdrawal] | None:
        """Return the unreadable withdrawal at a log index, whoever its author is; None if it is another entry."""
        claim = self._read(index) if self.store.has(index) else None
        is_unreadable = claim is not None and isinstance(claim.predicate, UnreadableWithdrawal)
        return cast("Claim[UnreadableWithdrawal]", claim) if is_unreadable else None

    def is_retracted(self, claim: Claim[Predicate]) -> bool:
        """Return whether an attestation was disowned or withdrawn as an error, so that it no longer counts."""
        reasons = (withdrawal.predicate.reason for withdrawal in self.withdrawing(claim))
        return claim.disowned_at is not None or "error" in reasons

    def find_pin(self, author: str, root: bytes) -> tuple[Claim[Predicate], PinnedBase] | None:
        """Return an author's first run or model with a Hub reference to a content root, and that reference (Q13)."""
        if root not in self._pins or self is self._whole:
            if len(self._pins) >= _PINS_CACHED:
                self._pins.clear()
            whole = self._whole.with_publishers
            runs, models = whole.mentioning(TrainingRun, TENSORS, root), whole.mentioning(Model, TENSORS, root)
            bases: list[tuple[Claim[Predicate], Resource | None]] = [(run, run.predicate.parent) for run in runs]
            bases += [(model, base) for model in models for base in model.predicate.base_model]
            self._pins[root] = {}
            for claim, base in sorted(bases, key=lambda pair: pair[0].index):
                if (pin := read_pin(base)) is not None and pin.root == root:
                    self._pins[root].setdefault(claim.author, []).append((claim, pin))
        return next((found for found in self._pins[root].get(author, ()) if self.counts(found[0])), None)

    def all(self) -> Iterator[Claim[Predicate]]:
        """Yield every attestation in this view, in log order."""
        return self._read_all(self._list_every(None))

    def statement(self, claim: Claim[Predicate]) -> Statement:
        """Return an attestation's complete in-toto statement, including fields that its predicate does not declare."""
        statement = read_entry(self.store.leaf(claim.index))[2]
        return statement if claim.credit is None else unwrap(statement)

    def seals(self) -> Iterator[tuple[str, int, bool]]:
        """Yield what ``ClaimStore.seals`` does, for the members and the included publishers."""
        return (seal for seal in self.store.seals() if self.includes(*seal[:2]))

    def size_at(self, root: bytes | str | None) -> int | None:
        """Return the log size of the height that ended with this root; None if there is none."""
        height = self.store.height_with(root) if isinstance(root, bytes) else None
        return None if height is None else height.size

    def _typed(self, find: Callable[[str], Iterable[int]], predicate: type[P]) -> Iterator[Claim[P]]:
        first, *others = map(find, predicate.type_uris())
        for claim in self._read_all(heapq.merge(first, *others) if others else first):
            assert isinstance(claim.predicate, predicate), (
                "the store's type index returned an attestation of another type"
            )
            yield cast("Claim[P]", claim)

    def _list_every(self, type_uri: str | None) -> Iterator[int]:
        if self.author and sponsor_of(self.author):
            return self.store.every(type_uri, self.author)
        if self._publishers is None or not self.store.has_publishers:
            return self.store.every(type_uri)
        return heapq.merge(*(self.store.every(type_uri, publisher) for publisher in ("", *self._publishers)))

    def _list_mentioning(self, algorithm: str, digest: bytes, type_uri: str | None = None) -> Sequence[int]:
        """Return the attestations that refer to a digest. An included publisher's is cited by either of its IDs."""
        store, digests = self.store, {digest}
        if algorithm != STATEMENT or not store.has_publishers:
            return store.mentioning((algorithm, digest), type_uri)
        for index in store.named(digest):
            by = store.attribution(index)
            digests.update(filter(None, (by.id, by.envelope)) if by and self.includes(by.author, index) else ())
        return sorted({index for each in digests for index in store.mentioning((algorithm, each), type_uri)})

    def _read_all(self, indices: Iterable[int], cited: bytes = b"") -> Iterator[Claim[Predicate]]:
        return filter(self.counts, map(self._read, self.select(filter(self._reaches, indices), cited)))

    def _read(self, index: int) -> Claim[Predicate]:
        store = self.store
        if (claim := self._decoded.get(index)) is not None:
            return claim
        by: Attribution | None = store.attribution(index)
        if by is not None and by.credit is not None and by.disowned_at is None:
            by = by._replace(disowned_at=self._registry.disowned_at(by.credit.publisher, by.credit.key, index))
        leaf = store.leaf(index)
        claim = read_claim(index, leaf, self.time_of(index), by)
        if len(self._decoded) >= _CLAIMS_CACHED:
            self._decoded.clear()
        if len(leaf) <= _CACHED_LEAF_BYTES_MAX:
            self._decoded[index] = claim
        return claim


def _list_keys(claim: Claim[Predicate]) -> list[Key]:
    """Return the digests by which a withdrawal can name an attestation."""
    identifiers = filter(None, (claim.id, claim.envelope))
    return list(dict.fromkeys(key for each in identifiers for key in list_keys(claim.predicate, each, claim.subjects)))


def _is_irrevocable(predicate: Predicate) -> bool:
    """Return whether an attestation keeps counting after a withdrawal, because others rely on it (Q14)."""
    is_contract = isinstance(predicate, Rights) and predicate.kind == "agreement"
    return is_contract or isinstance(predicate, EvaluationBar | CompromiseNotice | Withdrawal | Admission)


def count_unrevealed(claims: Claims) -> Sequence[tuple[str, int, int]]:
    """Return, for each author with unrevealed sealed entries, its name, their count and the first log index."""
    found: dict[str, tuple[int, int]] = {}
    for author, index, is_open in claims.seals():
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
    if claims.store.about((TENSORS, digest)) or claims.store.mentioning((TENSORS, digest)):
        return None
    stated = claims.by_id(digest)
    if stated is not None:
        what = f"the id of the {stated.predicate.NAME} attestation at log index {stated.index}"
        return DigestDescription(what, stated.weights)
    for algorithm, kind in _KINDS.items():
        for claim in claims.about(algorithm, digest):
            name = next(subject.called for subject in claim.subjects if subject.digest.get(algorithm) == digest)
            return DigestDescription(f"{kind} {name} (log index {claim.index})", claim.digest(TENSORS))
    for algorithm, kind in ((RECORDS, "a dataset"), (HEAD, "a run or segment"), (STATEMENT, "an attestation")):
        for claim in claims.naming(algorithm, digest):
            return DigestDescription(f"{kind} that log index {claim.index} refers to")
    return None
