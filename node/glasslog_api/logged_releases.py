"""Find releases among verified log entries, with their model attestations, withdrawals and lineage."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import TypeVar

from glasslog.predicates.base import Predicate, read_subjects
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.model import Model, read_pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.predicates.withdrawal import Withdrawal, withdrawal_applies
from glasslog.publishers.statements import RESTATED_FORMAT
from glasslog_api.verify.result import ReleaseFacts, WeightsClaim, describe_credit
from glasslog_host.text_files import quote
from glasslog_reader._searching.query import Entry

ATTESTATION_ONLY = ("error", "superseded")  # withdrawal reasons that do not affect the same weights under another name
_P = TypeVar("_P", bound=Predicate)


def read_digest(reference: Resource | Commitment | None, algorithm: str) -> bytes | None:
    """Return a reference's digest under one algorithm."""
    digest = None if reference is None else (reference.digest or {}).get(algorithm)
    return digest if isinstance(digest, bytes) else None


def list_subject_digests(entry: Entry, algorithm: str) -> list[bytes]:
    """Return the digests of an entry's subjects under one algorithm."""
    digests = (subject.digest.get(algorithm) for subject in read_subjects(entry.statement))
    return [digest for digest in digests if isinstance(digest, bytes)]


def select(entries: Iterable[Entry], kind: type[_P], author: str | None = None) -> Iterator[tuple[Entry, _P]]:
    """Yield the well-formed attestations of one type, by one author or by any, without restated models (PB10)."""
    for entry in entries:
        if entry.type == Model.type_uri() and getattr(entry.predicate, "format", None) == RESTATED_FORMAT:
            continue
        if entry.type == kind.type_uri() and author in (None, entry.author) and isinstance(entry.predicate, kind):
            yield entry, entry.predicate


def find_withdrawals(entry: Entry, entries: Iterable[Entry]) -> list[tuple[Entry, Withdrawal]]:
    """Return the withdrawals among ``entries`` that apply to an attestation. A disowned one does not (PB7)."""
    found = select(entries, Withdrawal, entry.author)
    return [
        pair for pair in found if pair[0].disowned_at is None and withdrawal_applies(pair[0], entry, entry.envelope)
    ]


def is_retracted(entry: Entry, entries: Iterable[Entry]) -> bool:
    """Return whether an attestation was disowned or withdrawn as an error, so that it no longer counts."""
    reasons = (withdrawal.reason for _, withdrawal in find_withdrawals(entry, entries))
    return entry.disowned_at is not None or "error" in reasons


@dataclass(frozen=True, slots=True)
class LoggedRelease:
    """A release attestation, and the model attestation of the same author that it cites."""

    entry: Entry
    release: Release
    model_entry: Entry
    model: Model

    @property
    def root(self) -> bytes | None:
        """The model's content root."""
        return read_digest(self.model.content_root, TENSORS)

    @property
    def title(self) -> str:
        """The release's name as ``NAME@VERSION``."""
        return f"{self.model.name}@{self.release.version}"

    def list_withdrawals(self, entries: Sequence[Entry]) -> list[tuple[Entry, Withdrawal]]:
        """Return the publisher's withdrawals of this version, of its model attestation, or of its weights."""
        found = [*find_withdrawals(self.entry, entries), *find_withdrawals(self.model_entry, entries)]
        for entry, release in select(entries, Release, self.entry.author):
            if (release.version, release.model) == (
                self.release.version,
                self.release.model,
            ):  # the same release with other evaluations
                found += [pair for pair in find_withdrawals(entry, entries) if pair[1].reason != "error"]
        for entry, _ in select(entries, Model, self.entry.author):
            if self.root in list_subject_digests(entry, TENSORS):  # another name for the same weights
                found += [pair for pair in find_withdrawals(entry, entries) if pair[1].reason not in ATTESTATION_ONLY]
        return list({pair[0].index: pair for pair in found}.values())

    def list_runs(self, entries: Sequence[Entry]) -> list[tuple[Entry, TrainingRun]]:
        """Return the publisher's runs that the release or its model cites, without those withdrawn as errors."""
        heads = {read_digest(run, HEAD) for run in self.release.runs}
        heads |= {read_digest(state.run, HEAD) for state in self.model.recorded}
        return [
            (entry, run)
            for entry, run in select(entries, TrainingRun, self.entry.author)
            if heads.intersection(list_subject_digests(entry, HEAD)) and not is_retracted(entry, entries)
        ]

    def list_evaluations(self, entries: Sequence[Entry]) -> list[Evaluation]:
        """Return the evaluations of these weights that the release cites, without withdrawn ones."""
        cited = {read_digest(reference, STATEMENT) for reference in self.release.evaluations}
        own = {entry.id for entry, _ in select(entries, Evaluation, self.entry.author)}
        standing = {
            entry.id: evaluation
            for entry, evaluation in select(entries, Evaluation)
            if not cited.isdisjoint(entry.ids if entry.author == self.entry.author else [entry.envelope or entry.id])
            and entry.disowned_at is None
            and (
                entry.id not in own or entry.author == self.entry.author
            )  # another author's copy of the publisher's evaluation does not count
            and (self.root is None or self.root in list_subject_digests(entry, TENSORS))
            and not find_withdrawals(entry, entries)
        }
        return list(standing.values())

    def list_claims(self, entries: Sequence[Entry]) -> tuple[tuple[WeightsClaim, ...], bool]:
        """Return all authors' claims on the weights if the entries have several, and whether they conflict (Q6)."""
        works = [entry for kind in (Model, Release) for entry, _ in select(entries, kind)]
        authors = {entry.author for entry in works if self.root in list_subject_digests(entry, TENSORS)}
        if self.root is None or len(authors) < 2:
            return (), False
        from glasslog.claims.weights_attribution import (  # lazy: it loads the custody rules
            list_claimants,
            list_conflicts,
        )
        from glasslog_reader._lineage_rules_precheck import make_claims

        found = list_claimants(make_claims(entries, {}).with_publishers, self.root)
        claims = tuple(
            WeightsClaim(
                author=claim.author, name=claim.name, licenses=claim.licences, log_index=claim.first.index,
                withdrawn=claim.withdrawals[0].predicate.reason if claim.withdrawals else None,
            )
            for claim in found
        )  # fmt: skip
        return claims if len(claims) > 1 else (), bool(list_conflicts(found))

    def note_withdrawn_inputs(self, entries: Sequence[Entry]) -> Iterator[str]:
        """Yield a note for each withdrawn dataset or earlier model that the publisher's lineage cites."""
        if self.root is None or not any(select(entries, Withdrawal)):
            return
        from glasslog.claims.lineage import follow  # lazy: it loads the custody rules
        from glasslog_reader._lineage_rules_precheck import make_claims

        lineage = follow(make_claims(entries, {}).effective().by(self.entry.author), self.root)
        for node in lineage.withdrawn_sources:
            for reason in dict.fromkeys(withdrawal.predicate.reason for withdrawal in node.withdrawals):
                what = f"the {node.kind.name.lower()} {quote(node.name)} in its lineage"
                yield f"{node.author} withdrew {what}, reason: {reason}."

    def _describe_coverage(self, entries: Sequence[Entry]) -> tuple[str, ...]:
        if not any(segment.coverage for _, segment in select(entries, TrainingSegment, self.entry.author)):
            return ()
        from glasslog.claims.weight_derivations import find_coverage  # lazy: it loads the custody rules
        from glasslog_reader._lineage_rules_precheck import make_claims

        claims = make_claims(entries, {}).effective().by(self.entry.author)
        heads = dict.fromkeys(head for run, _ in self.list_runs(entries) for head in list_subject_digests(run, HEAD))
        found = (find_coverage(claims, run) for head in heads for run in claims.of(TrainingRun, HEAD, head)[:1])
        return tuple(each.describe() for each in found if each is not None)

    def summarize(self, entries: Sequence[Entry]) -> ReleaseFacts:
        """Return the release and its direct lineage, as the publisher attested them."""
        author, runs = self.entry.author, [run for _, run in self.list_runs(entries)]
        bases = [*filter(None, (run.parent for run in runs)), *self.model.base_model]
        data = {read_digest(dataset, RECORDS): dataset for run in runs for dataset in run.datasets}
        names = {
            root: f"{dataset.name} ({', '.join(dataset.source_category)}; {dataset.license or 'no licence given'})"
            for entry, dataset in select(entries, Dataset, author)
            for root in list_subject_digests(entry, RECORDS)
            if not is_retracted(entry, entries)
        }
        steps = "".join(f", step {state.step:,}" for state in self.model.recorded[:1]) if len(runs) == 1 else ""
        return ReleaseFacts(
            publisher=author, name=self.model.name, version=self.release.version, purl=self.release.purl,
            license=self.release.license, content_root=None if self.root is None else self.root.hex(),
            attestation=self.entry.id.hex(), log_index=self.entry.index,
            bases=tuple(dict.fromkeys(describe_reference(base) for base in bases)),
            datasets=tuple(names.get(root or b"") or describe_reference(cited) for root, cited in data.items()),
            runs=tuple(dict.fromkeys(run.name + steps for run in runs)), coverage=self._describe_coverage(entries),
            evaluations=tuple(map(describe_evaluation, self.list_evaluations(entries))), **describe_credit(self.entry),
        )  # fmt: skip


def list_releases(entries: Sequence[Entry], author: str | None = None) -> list[LoggedRelease]:
    """Return the releases whose model attestation is among the entries, in log order."""
    models = {(e.author, key): (e, model) for e, model in select(entries, Model, author) for key in e.ids}
    found: list[LoggedRelease] = []
    for entry, release in select(entries, Release, author):
        if (model := models.get((entry.author, read_digest(release.model, STATEMENT) or b""))) is not None:
            found.append(LoggedRelease(entry, release, *model))
    return found


def describe_reference(reference: Resource) -> str:
    """Return a short name for a model or dataset that an attestation cites."""
    if (pin := read_pin(reference)) is not None:
        return f"hf://{pin}"
    root = read_digest(reference, TENSORS) or read_digest(reference, RECORDS)
    parts = (reference.name or reference.uri, None if root is None else f"root {root.hex()[:16]}")
    return ", ".join(filter(None, parts)) or "unnamed"


def describe_evaluation(evaluation: Evaluation) -> str:
    """Return an evaluation result in a few words."""
    dataset = evaluation.dataset.name or describe_reference(evaluation.dataset)
    return f"{evaluation.metric} = {evaluation.value} on {dataset} ({evaluation.assurance_level})"
