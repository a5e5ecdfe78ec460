"""Build the attestations of a publication, reusing those that the author has already logged."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from decimal import Decimal
from hashlib import file_digest, sha256
from pathlib import Path, PureWindowsPath
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import quote as quote_url

from glasslog.predicates.base import Predicate, Subject, list_subjects, statement_id
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model, read_pin
from glasslog.predicates.registry import read_statement
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.statement import Statement
from glasslog_api.arguments import OnNote
from glasslog_api.logged_releases import (
    ATTESTATION_ONLY,
    LoggedRelease,
    find_withdrawals,
    is_retracted,
    list_releases,
    list_subject_digests,
    read_digest,
    select,
)
from glasslog_api.publish.lineage_discovery import Provenance
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab._weights.attestation import make_model, make_model_attestation
from glasslog_lab._weights.model_digests import ModelMeasurement
from glasslog_lab.recorder._attestations import RunDetails, journal_statements
from glasslog_lab.recorder._environment import describe_claim
from glasslog_reader._searching.query import Entry

if TYPE_CHECKING:
    from glasslog_reader._lookup import Lookup

_RESULT = re.compile(
    r"(?P<metric>[^=]+)=(?P<value>[-+]?(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d{1,2})?)@(?P<data>.+)", re.ASCII
)
_NEW_VERSION = "publish it under a new version"


def today() -> str:
    """Return the current UTC date, as a release records it."""
    return datetime.now(UTC).date().isoformat()


class EvaluationResult(NamedTuple):
    """An evaluation result, as ``METRIC=VALUE@DATASET`` gives it."""

    metric: str
    value: str
    dataset: str

    @classmethod
    def parse(cls, text: str) -> EvaluationResult:
        """Parse a result.

        Raises:
            OperatingError: PUBLISH-01.
        """
        found = _RESULT.fullmatch(text)
        if found is None:
            step = "write it as in --eval loss=2.5@test.jsonl, with a decimal point and no unit"
            refuse("PUBLISH-01", f"the evaluation {quote(text.partition('://')[0])} is not METRIC=NUMBER@DATASET", step)
        return cls(found["metric"].strip(), format(Decimal(found["value"]), "f"), found["data"])


@dataclass(frozen=True, slots=True)
class OwnEntries:
    """The author's attestations in the log; none if there is no node to ask.

    A publisher's are searched by its ID, because a sponsor could have bound its name to another one.
    """

    author: str
    lookup: Lookup | None
    publisher: bytes | None = None

    @property
    def key(self) -> str:
        """The author as a search names it."""
        return self.author if self.publisher is None else self.publisher.hex()

    def find(self, digests: Sequence[bytes], types: Sequence[type[Predicate]] | None = None) -> list[Entry]:
        """Return the author's entries that have one of these digests as id, subject or reference."""
        return [] if self.lookup is None else self.lookup.find(digests, types=types, author=self.key)

    def with_withdrawals(self, entries: Sequence[Entry]) -> list[Entry]:
        """Return the given log entries, plus the withdrawal attestations that may apply to them."""
        keys = [key for entry in entries for name in (TENSORS, HEAD) for key in list_subject_digests(entry, name)]
        return [*entries, *self.find([*keys, *(entry.id for entry in entries)], [Withdrawal])]

    def list_releases(self, name: str, version: str) -> list[tuple[LoggedRelease, set[str]]]:
        """Return the releases of this name and version in log order, each with the reasons of its withdrawals.

        A disowned release counts as withdrawn as an error.
        """
        named = [] if self.lookup is None else self.lookup.find_named(name, types=[Release], author=self.key)
        releases = [(entry, release) for entry, release in select(named, Release) if release.version == version]
        ids = [digest for _, release in releases if (digest := read_digest(release.model, STATEMENT)) is not None]
        entries = self.with_withdrawals([*(entry for entry, _ in releases), *self.find(ids, [Model])])
        return [
            (
                released,
                {withdrawal.reason for _, withdrawal in released.list_withdrawals(entries)}
                if released.entry.disowned_at is None
                else {"error"},
            )
            for released in list_releases(entries)
            if released.model.name == name
        ]


@dataclass(slots=True)
class ReleasePlan:
    """The attestations of one release, in the order in which they enter the log.

    Attributes:
        history: The logged releases of the same name and version, each with the reasons of its withdrawals.
        attachments: The file manifest and the recipes, for the proof file.
    """

    name: str
    version: str
    license: str
    measured: ModelMeasurement
    own: OwnEntries
    on_note: OnNote
    history: Sequence[tuple[LoggedRelease, set[str]]]
    statements: list[Statement] = field(default_factory=list[Statement])
    attachments: list[bytes] = field(default_factory=list[bytes])
    _subjects: Sequence[Subject] = ()
    _model_id: bytes = b""
    _runs: tuple[Resource, ...] = ()
    _evaluations: list[Resource] = field(default_factory=list[Resource])

    @property
    def earlier(self) -> LoggedRelease | None:
        """The latest release of this name and version that was not withdrawn."""
        return next((released for released, reasons in reversed(self.history) if not reasons), None)

    @property
    def cites_base(self) -> bool:
        """Whether a planned model or run cites an attestation of its base."""
        found = [read_statement(statement) for statement in self.statements]
        bases = [base for model in found if isinstance(model, Model) for base in model.base_model]
        parents = [run.parent for run in found if isinstance(run, TrainingRun)]
        return any(read_digest(base, STATEMENT) for base in (*bases, *parents))

    def check_version(self, description: str | None) -> None:
        """Refuse to publish a version that was withdrawn, or that is already released with other files or metadata.

        Raises:
            OperatingError: PUBLISH-05.
        """
        for released, reasons in self.history:
            if reasons - {"error"}:
                refuse("PUBLISH-05", f"{released.title} was withdrawn ({min(reasons - {'error'})})", _NEW_VERSION)
        if (earlier := self.earlier) is None:
            return
        files = make_model(self.measured).files
        manifest = make_model_attestation(make_model(self.measured), manifest=True)[1]
        is_same = {(file.name, file.digest["sha256"]) for file in files} == {
            (file.name, file.digest.get("sha256")) for file in earlier.model.files
        } or read_digest(earlier.model.manifest, "sha256") == sha256(manifest or b"").digest()
        if not is_same:
            self._refuse_change("other files")
        if earlier.release.license != self.license:
            self._refuse_change(f"the licence {earlier.release.license}")
        if description not in (None, earlier.model.description):
            self._refuse_change("another description")

    def note_uncited(self, base: Resource | None) -> None:
        """Tell the user if others logged the base model, unless it is pinned to a revision or the user's own (Q6)."""
        root, lookup = read_digest(base, TENSORS), self.own.lookup
        if root is None or lookup is None or read_pin(base) is not None or read_digest(base, STATEMENT):
            return
        with suppress(OperatingError):  # too many attestations of others must not stop a publication
            authors = dict.fromkeys(entry.author for entry in lookup.find([root], types=[Model], subjects_only=True))
            if authors and not any(root in list_subject_digests(e, TENSORS) for e in self.own.find([root], [Model])):
                names = ", ".join(list(authors)[:5])
                self.on_note(
                    f"The base model matches weights attested by {names}. None of their attestations is cited."
                    " To cite its author's, add --base-publisher NAME."
                )

    def add_run(self, provenance: Provenance, datasets: Sequence[Resource]) -> Resource | None:
        """Add a run, its initial weights and its segments to the plan; return the run's attested parent model."""
        if provenance.journal is None:
            return None
        start = provenance.journal.chain.start
        head = start.run
        if (end := provenance.journal.end).by_coverage:
            later = " Steps after its last segment are not published." if provenance.journal.open_records else ""
            self.on_note(f"Run {quote(start.name)}: {describe_claim(start, end)}.{later}")
        roots = tuple(Resource(digest=dataset.digest) for dataset in datasets)
        run, *segments = journal_statements(
            provenance.journal, RunDetails(datasets=roots, parent=provenance.base_reference)
        )
        entries = self.own.with_withdrawals(self.own.find([head], [TrainingRun]))
        for entry, logged in select(entries, TrainingRun):  # such as by `attest run --follow`, or for a checkpoint
            if head in list_subject_digests(entry, HEAD) and not is_retracted(entry, entries):
                known = {read_digest(dataset, RECORDS) for dataset in logged.datasets}
                if any(read_digest(root, RECORDS) not in known for root in roots):
                    fact = f"run {quote(logged.name)} is in the log without these datasets"
                    refuse("PUBLISH-04", fact, f"first withdraw attestation {entry.id.hex()} as an error")
                run = entry.statement
        parent = TrainingRun.read(run).parent
        is_linked = read_digest(parent, TENSORS) == read_digest(provenance.base_reference, TENSORS)
        self.statements += [*filter(None, [provenance.start if is_linked else None]), run, *segments]
        self._runs = (Resource(name=start.name, digest={HEAD: head}),)
        return parent

    def add_model(
        self, provenance: Provenance, parent: Resource | None, facts: dict[str, Any], *, is_named: bool
    ) -> None:
        """Add the model to the plan.

        A lineage that the caller gave (``is_named``) must match that of an earlier release.
        """
        base, fields = provenance.base_reference, {**provenance.fields, **facts}
        named = [key for key in (TENSORS, STATEMENT) if read_digest(base, key) is not None]
        if any(read_digest(parent, key) != read_digest(base, key) for key in named):
            fields["base_model"] = (base,)
        model = make_model(self.measured, name=self.name, version=self.version, license=self.license, **fields)
        statement, manifest = make_model_attestation(model, manifest=True)
        if self.earlier is not None and statement_id(statement) != self.earlier.model_entry.id:
            if is_named:
                self._refuse_change("another lineage")
            self.on_note(f"{self.earlier.title} is already released with these files; its lineage stays as logged.")
            statement, self.statements, self._runs = self.earlier.model_entry.statement, [], self.earlier.release.runs
        self.statements.append(statement)
        self.attachments += [*filter(None, [manifest]), *provenance.recipes]
        self._subjects, self._model_id = list_subjects(statement), statement_id(statement)

    def has_result(self, result: EvaluationResult, dataset_name: str) -> bool:
        """Return whether the already logged release of this version cites an evaluation result.

        Datasets are matched by name, because their roots depend on a secret.
        """
        cited = () if self.earlier is None else self.earlier.release.evaluations
        entries = self.own.find([read_digest(reference, STATEMENT) or b"" for reference in cited], [Evaluation])
        key = (result.metric, result.value, dataset_name)
        return any(
            (logged.metric, logged.value, logged.dataset.name) == key for _, logged in select(entries, Evaluation)
        )

    def add_evaluation(self, result: EvaluationResult, dataset: Resource, harness: str | None) -> None:
        """Add a self-reported evaluation result to the plan."""
        statement = Evaluation(
            metric=result.metric, value=result.value, dataset=dataset, harness=_cite_harness(harness),
            assurance_level="self-reported",
        ).statement(self._subjects[0])  # fmt: skip
        self.statements.append(statement)
        self._evaluations.append(Resource(digest={STATEMENT: statement_id(statement)}))

    def add_release(self) -> None:
        """Add the release attestation to the plan.

        An already logged one is reused, unless there are new evaluations.
        """
        release = Release(
            purl=f"pkg:generic/{quote_url(self.name)}@{quote_url(self.version, safe='')}", version=self.version,
            model=Resource(name=self.name, digest={STATEMENT: self._model_id}), runs=self._runs, license=self.license,
            placed=today(), access="weights",
        )  # fmt: skip
        if self.earlier is not None:
            release = self.earlier.release
        cited = {
            read_digest(reference, STATEMENT): reference for reference in (*release.evaluations, *self._evaluations)
        }
        if self.earlier is not None and len(cited) == len(release.evaluations):
            self.statements.append(self.earlier.entry.statement)
        else:
            self.statements.append(replace(release, evaluations=tuple(cited.values())).statement(*self._subjects))

    def check_is_corrected(self, has_new_content: bool) -> None:
        """Refuse to repeat a release that was withdrawn as an error: a pipeline's retry must not undo a withdrawal.

        Raises:
            OperatingError: PUBLISH-05.
        """
        release = Release.read(self.statements[-1])
        for released, _ in () if has_new_content or self.earlier is not None else self.history:
            if released.entry.disowned_at is None and replace(released.release, placed=release.placed) == release:
                fact = f"you withdrew exactly this release as an error (log index {released.entry.index})"
                refuse("PUBLISH-05", fact, f"correct what was wrong, or {_NEW_VERSION}")

    def check_not_withdrawn(self) -> None:
        """Refuse weights that their author withdrew: ``verify --log`` would refuse the new release too.

        Raises:
            OperatingError: PUBLISH-05.
        """
        root = self.measured.content_root
        entries = self.own.with_withdrawals(self.own.find([] if root is None else [root], [Model]))
        for entry, _ in select(entries, Model):
            for logged, withdrawal in find_withdrawals(entry, entries):
                is_by_root = read_digest(withdrawal.target, STATEMENT) is None
                harmless = ("error",) if is_by_root else ATTESTATION_ONLY
                if root in list_subject_digests(entry, TENSORS) and withdrawal.reason not in harmless:
                    fact = f"you withdrew these weights at log index {logged.index} ({withdrawal.reason})"
                    refuse("PUBLISH-05", fact, "publish other weights: a withdrawal is final")

    def _refuse_change(self, what: str) -> None:
        assert self.earlier is not None, "only an earlier release can differ"
        fact = f"{self.earlier.title} is already released with {what} (log index {self.earlier.entry.index})"
        ids = " and ".join(released.entry.id.hex() for released, reasons in self.history if not reasons)
        refuse(
            "PUBLISH-05", fact, f"{_NEW_VERSION}, or first withdraw {ids} as an error (`glasslog attest withdrawal`)"
        )


def _cite_harness(harness: str | None) -> Resource:
    """Return the reference to an evaluation program. Of a path, only the file's name and digest are published."""
    if harness and os.path.isfile(harness):  # noqa: PTH113  raises nothing
        with Path(harness).open("rb") as file:
            return Resource(name=Path(harness).name, digest={"sha256": file_digest(file, "sha256").digest()})
    is_path = harness is not None and (harness.startswith(("/", "~", ".")) or PureWindowsPath(harness).drive)
    return Resource(name=(PureWindowsPath(harness or "").name if is_path else harness) or "unspecified")
