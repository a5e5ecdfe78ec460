"""Build the attestations of a publication, reusing those that the author has already logged."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from decimal import Decimal
from hashlib import file_digest, sha256
from pathlib import Path, PureWindowsPath
from typing import Any, NamedTuple
from urllib.parse import quote as quote_url

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.index.weights_identity import VARIANT
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model, read_pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog_api.arguments import OnNote
from glasslog_api.attest.logged_runs import describe_branches, find_logged_run
from glasslog_api.parts.model_cards import drop_card
from glasslog_api.publish.model_citation import identify_model
from glasslog_api.publish.own_entries import LoggedVersion, OwnEntries
from glasslog_api.publish.provenance import Checkpoint, OtherModels, Provenance, RecordedRun
from glasslog_api.verify.result import Reason
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_artifacts.weights.variant_roots import cite_variants
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote
from glasslog_reader.searching.log_entry import select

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


@dataclass(slots=True)
class ReleasePlan:
    """The attestations of one release, in the order in which they enter the log.

    Attributes:
        history: The logged releases of the same name and version.
        node_options: The options by which a suggested command reaches the same node.
        attachments: The file manifest and the recipes, for the proof file.
    """

    name: str
    version: str
    license: str
    measured: ModelMeasurement
    own: OwnEntries
    on_note: OnNote
    history: Sequence[LoggedVersion]
    node_options: Mapping[str, object] = field(default_factory=dict[str, object])
    statements: list[Statement] = field(default_factory=list[Statement])
    attachments: list[bytes] = field(default_factory=list[bytes])
    _subjects: Sequence[Subject] = ()
    _model_id: bytes = b""
    _runs: tuple[Resource, ...] = ()
    _uncited_bases: list[Resource] = field(default_factory=list[Resource])
    _parents: list[Resource] = field(default_factory=list[Resource])
    _evaluations: list[Resource] = field(default_factory=list[Resource])

    @property
    def earlier(self) -> LoggedVersion | None:
        """The latest release of this name and version that ``verify`` would accept."""
        valid = (logged for logged in reversed(self.history) if not logged.reasons and logged.conflicts_with is None)
        return next(valid, None)

    def start_again(self) -> ReleasePlan:
        """Return a plan for the same release that has no attestations yet."""
        return ReleasePlan(
            self.name,
            self.version,
            self.license,
            self.measured,
            self.own,
            self.on_note,
            self.history,
            self.node_options,
        )

    def check_version(self, description: str | None) -> None:
        """Refuse to publish a version that was withdrawn, or that is already released with other files or metadata.

        Raises:
            OperatingError: PUBLISH-05.
        """
        for logged in self.history:
            if final := logged.reasons - {"error"}:
                step = (
                    _NEW_VERSION
                    if final <= {"superseded"}
                    else f"correct what it was withdrawn for, and {_NEW_VERSION}"
                )
                refuse("PUBLISH-05", f"{logged.released.title} was withdrawn ({min(final)})", step)
        if self.earlier is None:
            return
        model, release = self.earlier.released.model.predicate, self.earlier.released.release.predicate
        files = {(file.name, file.digest["sha256"]) for file in make_model(self.measured).files}
        _, manifest = make_model_attestation(
            make_model(self.measured), manifest=True, version_2_root=self.measured.version_2_root
        )
        has_same_list = files == {(file.name, file.digest.get("sha256")) for file in model.files}
        if not has_same_list and digest_of(model.manifest, "sha256") != sha256(manifest or b"").digest():
            self._refuse_change("other files")
        if release.license != self.license:
            self._refuse_change(f"the licence {release.license}")
        if description not in (None, model.description):
            self._refuse_change("another description")

    def note_uncited(self, base: Resource | None, advice: str) -> None:
        """Tell the user if others logged the base model, unless it is pinned to a revision or the user's own (Q6)."""
        root, lookup = digest_of(base, TENSORS), self.own.lookup
        if root is None or lookup is None or read_pin(base) is not None or digest_of(base, STATEMENT):
            return
        with suppress(OperatingError):  # too many attestations of others must not stop a publication
            authors = dict.fromkeys(entry.author for entry in lookup.find([root], types=[Model], subjects_only=True))
            if authors and not any(root in entry.digests(TENSORS) for entry in self.own.find([root], [Model])):
                names = ", ".join(list(authors)[:5])
                self.on_note(
                    f"The base model matches weights attested by {names}. None of their attestations is cited."
                    f" To cite its author's, {advice}."
                )

    def add_stages(
        self, provenance: Provenance, datasets: Sequence[Resource], others: Mapping[bytes, OtherModels]
    ) -> Resource | None:
        """Add the runs that led to the model, oldest first; return the attested parent of the one that has its base.

        ``datasets`` are those that the caller named for the model's own run. ``others`` are by the head of each run.
        """
        based, parents = provenance.based_stages, list[Resource | None]()
        for stage in provenance.stages:
            is_based = any(stage is each for each in based)
            wanted = provenance.run_parent if is_based else stage.base
            parent = self._add_run(stage, wanted, datasets if stage.is_source else (), others[stage.head])
            if self._is_implied(stage, wanted):
                parent = wanted
            if is_based:
                parents.append(parent)
            elif wanted is not None and not _is_same_weights(parent, wanted):
                self._uncited_bases.append(wanted)
        for line in describe_branches(self.statements, self.own.lookup, self.own.key):
            self.on_note(line)
        sources = {stage.head: stage.name for stage in provenance.sources}
        self._runs = tuple(Resource(name=name, digest={HEAD: head}) for head, name in sources.items())
        return next(filter(None, parents), None)

    def _is_implied(self, stage: RecordedRun, base: Resource | None) -> bool:
        """Return whether readers reach a base through the run's initial weights, so that the model need not cite it."""
        released = () if self.earlier is None else self.earlier.released.model.predicate.base_model
        if base != Resource(digest={TENSORS: stage.initial_weights or b""}) or base in released:
            return False
        return any(each.root == stage.initial_weights and each.recipe is None for each in stage.checkpoints)

    def _add_run(
        self, stage: RecordedRun, wanted: Resource | None, datasets: Sequence[Resource], others: OtherModels
    ) -> Resource | None:
        """Add a run, its initial weights and its segments to the plan; return the run's attested parent model."""
        if stage.coverage is not None:
            self.on_note(stage.coverage)
        named = tuple(Resource(digest=dataset.digest) for dataset in datasets)
        run, *segments = stage.attest(named, wanted, others)
        logged = find_logged_run(stage.head, self.own.lookup, self.own.key)
        if logged is not None:  # such as by `attest run --follow`, or for a checkpoint
            self._check_logged_datasets(TrainingRun.read(run), logged, is_named=bool(datasets))
            run = logged
        parent = TrainingRun.read(run).parent
        cited = {digest_of(parent, TENSORS), None if self._is_implied(stage, wanted) else digest_of(wanted, TENSORS)}
        for checkpoint in stage.checkpoints:
            if self._lacks_link(checkpoint, is_cited=checkpoint.root in cited):
                self.statements.append(checkpoint.statement)
            self.attachments += filter(None, [checkpoint.recipe])
        self.statements += [*filter(None, [stage.start if _is_same_weights(parent, wanted) else None]), run, *segments]
        self.attachments += filter(None, [stage.recipe])
        return parent

    def _check_logged_datasets(self, planned: TrainingRun, logged: Statement, *, is_named: bool) -> None:
        """Refuse datasets that the caller names and the logged run lacks; warn of recorded ones that it lacks."""
        known = {digest_of(dataset, RECORDS) for dataset in TrainingRun.read(logged).datasets}
        if all(digest_of(dataset, RECORDS) in known for dataset in planned.datasets):
            return
        name, step = quote(planned.name), f"withdraw attestation {statement_id(logged).hex()} as an error"
        if is_named:
            refuse("PUBLISH-04", f"run {name} is in the log without these datasets", f"first {step}")
        self.on_note(
            f"Warning: run {name} is in the log with other datasets than its journal committed to, and the lineage "
            f"has the logged ones. Next: if they are wrong, {step}, and run the same command again."
        )

    def _lacks_link(self, checkpoint: Checkpoint, *, is_cited: bool) -> bool:
        """Return whether readers need a model attestation to follow the lineage through a checkpoint."""
        if checkpoint.ends_segment and not is_cited:
            return False
        models = self.own.claims.effective().of(Model, TENSORS, checkpoint.root)
        linked = {digest_of(state.run, HEAD) for model in models for state in model.predicate.recorded}
        return not (checkpoint.run in linked or (checkpoint.ends_segment and models))

    def add_model(
        self, provenance: Provenance, parent: Resource | None, facts: dict[str, Any], *, is_named: bool
    ) -> None:
        """Add the model to the plan.

        A lineage that the caller gave (``is_named``) must match that of an earlier release.
        """
        base, fields = provenance.base_reference, {**provenance.fields, **facts}
        named = [key for key in (TENSORS, STATEMENT) if digest_of(base, key) is not None]
        # A run that is already logged may not name the base's author. A repeated release stays as it was.
        may_add_base = self.earlier is None or bool(self.earlier.released.model.predicate.base_model)
        adds_author = may_add_base and _read_author(base) not in (None, _read_author(parent))
        is_uncited = adds_author or any(digest_of(parent, key) != digest_of(base, key) for key in named)
        bases = [*fields.get("base_model", ()), *self._uncited_bases, *([base] if is_uncited else [])]
        bases += provenance.other_parents
        fields["base_model"] = _drop_repeated(filter(None, bases))
        self._parents = [*fields["base_model"], *filter(None, [base, parent])]
        model = make_model(self.measured, name=self.name, version=self.version, license=self.license, **fields)
        statement, manifest = make_model_attestation(model, manifest=True, version_2_root=self.measured.version_2_root)
        statement = self._find_same_model(statement) or statement
        if self.earlier is not None and statement_id(statement) != self.earlier.released.model.id:
            if is_named:
                self._refuse_change("another lineage")
            released = self.earlier.released
            self.on_note(f"{released.title} is already released with these files; its lineage stays as logged.")
            statement, self.statements, self._runs = self.earlier.model_statement, [], released.release.predicate.runs
        self.statements.append(statement)
        self.attachments += [*filter(None, [manifest]), *provenance.recipes]
        self._subjects, self._model_id = list_subjects(statement), statement_id(statement)

    def _find_same_model(self, statement: Statement) -> Statement | None:
        """Return this version's logged model attestation, if it differs at most in what ``_drop_derived`` leaves out.

        A release that was withdrawn as an error counts too, so that a retry is not taken for its correction.
        """
        wanted = _drop_derived(Model.read(statement))
        logged = self.history if self.earlier is None else [self.earlier]
        same = (each for each in reversed(logged) if _drop_derived(each.released.model.predicate) == wanted)
        return next((each.model_statement for each in same), None)

    def has_result(self, result: EvaluationResult, dataset_name: str) -> bool:
        """Return whether the already logged release of this version cites an evaluation result.

        Datasets are matched by name, because their roots depend on a secret.
        """
        cited = () if self.earlier is None else self.earlier.released.release.predicate.evaluations
        entries = self.own.find([digest_of(reference, STATEMENT) or b"" for reference in cited], [Evaluation])
        key = (result.metric, result.value, dataset_name)
        return any(
            (logged.metric, logged.value, logged.dataset.name) == key for _, logged in select(entries, Evaluation)
        )

    def add_evaluation(self, result: EvaluationResult, dataset: Resource, harness: str | None) -> None:
        """Add a self-reported evaluation result to the plan."""
        statement = Evaluation(
            metric=result.metric,
            value=result.value,
            dataset=dataset,
            harness=_cite_harness(harness),
            assurance_level="self-reported",
        ).statement(self._subjects[0])
        self.statements.append(statement)
        self._evaluations.append(Resource(digest={STATEMENT: statement_id(statement)}))

    def add_release(self) -> None:
        """Add the release attestation to the plan.

        An already logged one is reused, unless there are new evaluations.
        """
        release = Release(
            purl=f"pkg:generic/{quote_url(self.name)}@{quote_url(self.version, safe='')}",
            version=self.version,
            model=Resource(name=self.name, digest={STATEMENT: self._model_id}),
            runs=self._runs,
            license=self.license,
            placed=today(),
            access="weights",
        )
        if self.earlier is not None:
            release = self.earlier.released.release.predicate
        cited = {digest_of(reference, STATEMENT): reference for reference in (*release.evaluations, *self._evaluations)}
        if self.earlier is not None and len(cited) == len(release.evaluations):
            self.statements.append(self.earlier.release_statement)
        else:
            self.statements.append(replace(release, evaluations=tuple(cited.values())).statement(*self._subjects))

    def check_is_corrected(self, has_new_content: bool) -> None:
        """Refuse to repeat a release that was withdrawn as an error: a pipeline's retry must not undo a withdrawal.

        Raises:
            OperatingError: PUBLISH-05.
        """
        release = Release.read(self.statements[-1])
        for logged in () if has_new_content or self.earlier is not None else self.history:
            withdrawn = logged.released.release
            is_repeated = replace(withdrawn.predicate, placed=release.placed) == release
            if is_repeated and logged.reasons and withdrawn.disowned_at is None:
                fact = f"you withdrew exactly this release as an error (log index {withdrawn.index})"
                refuse("PUBLISH-05", fact, f"correct what was wrong, or {_NEW_VERSION}")

    def warn_of_dropped_parents(self) -> Iterator[Reason]:
        """Yield a warning for each earlier attestation of this version that cites a parent which the plan lacks.

        The withdrawal of a release leaves its model attestation, and a lineage has the parents of all of them (Q5).
        """
        if self.earlier is not None:
            return
        cited = set(map(identify_model, self._parents))
        models = {logged.released.model.index: logged.released.model for logged in self.history}
        for model in models.values():
            if self.own.claims.is_retracted(model) or set(self.measured.roots).isdisjoint(model.digests(TENSORS)):
                continue
            if cited.issuperset(map(identify_model, model.predicate.base_model)):
                continue
            fact = (
                f"this release leaves out a parent that your earlier attestation of its weights cites (log index "
                f"{model.index}), and that parent stays in its lineage while the attestation stands"
            )
            options = {"target": model.id.hex(), "reason": "error", "since": today(), **self.node_options}
            withdraw = format_command("attest", "withdrawal", **options)
            yield Reason("base-not-cited", fact, f"cite that parent; or, if it was a mistake, first run `{withdraw}`")

    def check_not_withdrawn(self) -> None:
        """Refuse weights that their author withdrew: ``verify`` would refuse the new release too.

        Raises:
            OperatingError: PUBLISH-05.
        """
        for withdrawal in self.own.list_refusing(self._attest_files()):
            fact = f"you withdrew these weights at log index {withdrawal.index} ({withdrawal.predicate.reason})"
            refuse("PUBLISH-05", fact, "publish other weights: `verify` would refuse this release")

    def check_files_not_withdrawn(self) -> None:
        """Refuse the files of a release that was withdrawn for cause: a new one would make its downloads verify again.

        Raises:
            OperatingError: PUBLISH-05.
        """
        if self.earlier is not None:
            return  # the command is only repeated
        if (found := self.own.find_withdrawn_files(self._attest_files())) is not None:
            released, withdrawal = found
            fact = (
                f"you withdrew these files as {released.title} at log index {withdrawal.index} "
                f"({withdrawal.predicate.reason}), and a new release would make its downloads verify again"
            )
            step = "correct what they were withdrawn for; or, to publish them as they are, add --again"
            refuse("PUBLISH-05", fact, step)

    def _attest_files(self) -> Statement:
        model = make_model(self.measured, name="model", evidence=cite_variants(self.measured))
        statement, _ = make_model_attestation(model, manifest=True, version_2_root=self.measured.version_2_root)
        return statement

    def _refuse_change(self, what: str) -> None:
        assert self.earlier is not None, "only an earlier release can differ"
        released = self.earlier.released
        fact = f"{released.title} is already released with {what} (log index {released.release.index})"
        withdraw = format_command("withdraw", f"{self.name}@{self.version}", reason="error", **self.node_options)
        refuse("PUBLISH-05", fact, f"{_NEW_VERSION}, or first run `{withdraw}`")


def _drop_repeated(bases: Iterable[Resource]) -> tuple[Resource, ...]:
    """Return one reference for each cited attestation, and one for each other model."""
    distinct = {(identify_model(each), digest_of(each, STATEMENT)): each for each in bases}
    attested = {model for model, identifier in distinct if identifier is not None}
    return tuple(each for (model, identifier), each in distinct.items() if identifier or model not in attested)


def _is_same_weights(one: Resource | None, other: Resource | None) -> bool:
    return digest_of(one, TENSORS) == digest_of(other, TENSORS)


def _read_author(reference: Resource | None) -> object:
    return None if reference is None else (reference.annotations or {}).get("author")


def _drop_derived(model: Model) -> Model:
    """Leave out what a repeated publication may state differently: cards' claims, and the roots of variants."""
    evidence = tuple(each for each in model.evidence if each.annotations != VARIANT)
    return replace(model, base_model=tuple(map(drop_card, model.base_model)), evidence=evidence)


def _cite_harness(harness: str | None) -> Resource:
    """Return the reference to an evaluation program. Of a path, only the file's name and digest are published."""
    if harness and os.path.isfile(harness):  # noqa: PTH113  raises nothing
        with Path(harness).open("rb") as file:
            return Resource(name=Path(harness).name, digest={"sha256": file_digest(file, "sha256").digest()})
    is_path = harness is not None and (harness.startswith(("/", "~", ".")) or PureWindowsPath(harness).drive)
    return Resource(name=(PureWindowsPath(harness or "").name if is_path else harness) or "unspecified")
