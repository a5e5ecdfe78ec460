"""Assemble and check the attestations of one publication, before anything is sent."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.verdict.objections import NOTES_OF_WITHDRAWALS, Code, Level
from glasslog.claims.verdict.release_status import release_status
from glasslog.encoding.statement import Statement
from glasslog.gate.submission_check import GATE
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import HEAD, TENSORS, Resource
from glasslog.predicates.model import EXPORT_FORMATS, Model, read_pin
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_api.arguments import (
    Ask,
    NoteCollector,
    OnProgress,
)
from glasslog_api.attest.attestation_lookup import is_id
from glasslog_api.attest.logged_runs import find_logged_run
from glasslog_api.attest.publisher_references import add_author
from glasslog_api.attest.submission import NOT_SENT, refuse_contradictions
from glasslog_api.parts import runs
from glasslog_api.parts.model_cards import cite_hub_base
from glasslog_api.publish.base_citation import (
    cite_base,
    describe_citation,
    find_attested_base,
    find_base_by_author,
    find_proved_base,
)
from glasslog_api.publish.base_commit import choose_base_commit, find_unnamed_commit
from glasslog_api.publish.base_privacy import BasePrivacy
from glasslog_api.publish.datasets import ReleaseDatasets
from glasslog_api.publish.file_selection import FileSelection
from glasslog_api.publish.folder_warnings import list_uncited_base_warnings
from glasslog_api.publish.other_models import NamedModel, OtherModelsFinder
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.plan import EvaluationResult, ReleasePlan
from glasslog_api.publish.provenance import OtherModels, Provenance, RecordedRun
from glasslog_api.publish.submission import PlannedAttestation, compare_with_log
from glasslog_api.publish.terms_check import list_terms_warnings, list_unasked_conflicts
from glasslog_api.verify.files.model_files import cite_main
from glasslog_api.verify.result import Reason
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.hub.hub_addresses import HubPin
from glasslog_artifacts.model_layout import RECORDS_FOLDER, is_metadata
from glasslog_artifacts.progress_steps import READING_BYTES, count_steps
from glasslog_artifacts.weights.model_digests import ModelMeasurement, measure
from glasslog_artifacts.weights.model_files import Progress, list_entries
from glasslog_artifacts.weights.variant_roots import cite_variants
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_reader.lineage_rules_precheck import Problem, make_pending_entries, precheck
from glasslog_reader.searching.log_entry import select
from glasslog_reader.verdict_claims import VerdictStore

if TYPE_CHECKING:
    from glasslog_api.parts.fingerprints import Fingerprinter

_LICENCE_RULES = ("licence-forbids", "licence-widened")
_BASE_RULES = (*_LICENCE_RULES, "withdrawn-used")  # to leave the base uncited would hide these from the model's users


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishRequest:
    """The checked arguments of ``publish`` that decide what is attested and sent."""

    location: Location
    files: FileSelection
    name: str
    version: str
    license: str
    description: str | None
    results: Sequence[EvaluationResult]
    harness: str | None
    run: Sequence[Path] | bool | None
    base: str | None
    base_publisher: str | None
    adapters: Sequence[Path]
    operation: str | None
    data: Sequence[str]
    named_models: Sequence[NamedModel]
    fingerprint: bool
    main: str | None
    data_facts: dict[str, str]
    dry_run: bool
    as_is: bool
    waivers: frozenset[str]
    on_progress: OnProgress
    on_note: NoteCollector
    confirm: Ask | None
    again: bool
    fingerprinter: Fingerprinter | None = None  # set while the release is measured

    @property
    def names_lineage(self) -> bool:
        """Whether the caller says where the model comes from."""
        return self.run is not None or any((self.base, self.base_publisher, self.adapters, self.operation, self.data))

    def count_bytes(self, location: Location) -> Progress:
        """Return the callback that reports the progress of reading a location."""
        if location is self.location:
            return count_steps(self.on_progress, READING_BYTES, self.files.size)
        total = sum(entry.size or 0 for entry in list_entries(location, skip=is_metadata))
        return count_steps(self.on_progress, READING_BYTES, total)


@dataclass(frozen=True, slots=True)
class Assembled:
    """A plan that passed all checks, its attestations compared with the log, and the gaps in its lineage.

    ``has_conflicts`` says that the checks found contradictions which were tolerated.
    """

    plan: ReleasePlan
    planned: Sequence[PlannedAttestation]
    gaps: tuple[str, ...]
    warnings: tuple[Reason, ...] = ()
    has_conflicts: bool = False


@dataclass(frozen=True, slots=True)
class _Inputs:
    """The parts of a publication that are slow to compute or need answers, and do not depend on a citation."""

    datasets: Sequence[Statement]
    trained_on: Sequence[Resource]
    fingerprint: Statement | None
    results: Sequence[tuple[EvaluationResult, Resource]]
    other_models: Mapping[bytes, OtherModels]


def assemble(empty: ReleasePlan, request: PublishRequest, datasets: ReleaseDatasets) -> Assembled:
    """Return the checked attestations of a release, given a plan without any. Raises as ``publish``."""
    empty.check_not_withdrawn()
    empty.check_version(request.description)
    if not request.again:
        empty.check_files_not_withdrawn()
    own, root = empty.own, empty.measured.content_root
    base = find_attested_base(request.base, own)
    by_weights = request if base is None else replace(request, base=None)
    provenance = _find_provenance(by_weights, empty.measured, is_optional=empty.earlier is not None)
    provenance = _cite_used_commit(empty, provenance)
    if request.base_publisher is not None:
        if base is not None:
            refuse("PUBLISH-01", "--base already names an attestation", "leave out --base-publisher")
        base = find_base_by_author(provenance, request.base_publisher, own)
    if base is not None:
        provenance = provenance.with_base_of(base.digests(TENSORS))
        parent_root, base_roots = digest_of(provenance.base_reference, TENSORS), base.digests(TENSORS)
        is_parent = parent_root in base_roots if base_roots else parent_root is None
        if provenance.stages and empty.measured.format in EXPORT_FORMATS and not is_parent:
            provenance = provenance.with_output_as_base(None, None)  # the model that was exported
        provenance, note = cite_base(provenance, base, root, own.author), describe_citation(provenance, base)
        if not is_id(request.base or ""):  # an id does not say whose entry the user means
            provenance = _name_base_author(empty, provenance, base)
        request.on_note(note)
    provenance, unasked = _hide_private_bases(empty, provenance)
    inputs = _read_inputs(empty, request, provenance, datasets)

    proved = find_proved_base(provenance, own, request.on_note) if base is None else None
    if proved is None:
        empty.note_uncited(provenance.base_reference)
        has_base = provenance.base_reference is not None or provenance.run_parent is not None
        uncited = [] if has_base or empty.earlier else list_uncited_base_warnings(request.location, request.files)
        assembled = _add_warnings(_assemble(empty, request, provenance, inputs), request, *uncited)
    else:
        assembled = _assemble_with_proved_base(empty, request, provenance, inputs, proved)
    unknown = (*unasked, *_warn_of_unknown_origins(provenance, own))
    for warning in unknown:
        request.on_note(f"Warning: {warning.fact}. Next: {warning.next_step}.")
    return replace(assembled, warnings=(*assembled.warnings, *unknown))


def _warn_of_unknown_origins(provenance: Provenance, own: OwnEntries) -> Iterator[Reason]:
    """Yield a warning for each stage that loaded weights which no journal, base or logged segment explains."""
    based = provenance.based_stages if provenance.run_parent is not None else []
    for stage in provenance.stages:
        if stage.unknown_origin is None or (not stage.checkpoints and any(stage is each for each in based)):
            continue
        logged = own.find([*filter(None, [stage.initial_weights])], [TrainingSegment])
        if all(digest_of(segment.run, HEAD) == stage.head for _, segment in select(logged, TrainingSegment)):
            fact = (
                f"run {quote(stage.name)} started from loaded weights of unknown origin, so the lineage lacks the "
                f"training that made them: {stage.unknown_origin}"
            )
            yield Reason("unknown-origin", fact, "name those weights with --base, or their records folder with --run")


def _name_base_author(empty: ReleasePlan, provenance: Provenance, base: Claim[Model]) -> Provenance:
    """Name the cited base's author if its attestation was copied, unless this repeats a release that named none."""
    reference, lookup = provenance.base_reference, empty.own.lookup
    released = () if empty.earlier is None else empty.earlier.released.model.predicate.base_model
    if reference is None or lookup is None or any("author" not in (each.annotations or {}) for each in released):
        return provenance
    return replace(provenance, base_reference=add_author(reference, base.author, lookup))


def _assemble_with_proved_base(
    empty: ReleasePlan, request: PublishRequest, provenance: Provenance, inputs: _Inputs, proved: Claim[Model]
) -> Assembled:
    """Cite the release that the base's proof file names, even if it was withdrawn or its licence forbids this use.

    The user did not ask for this citation, so it must not stop a publication.
    """
    held: list[str] = []  # the notes, until it is clear that this attempt is the one that is sent
    try:
        cited = cite_base(provenance, proved, empty.measured.content_root, empty.own.author)
        cited = _name_base_author(empty, cited, proved)
        assembled = _assemble(replace(empty, on_note=held.append), request, cited, inputs, _BASE_RULES)
    except OperatingError as error:
        assembled = _assemble(empty, request, provenance, inputs)
        if empty.earlier is not None:  # a repeated release keeps its logged lineage, with or without the citation
            return _add_warnings(assembled, request)
        cause = error.fact.removeprefix(NOT_SENT)
        fact = f"the base's release by {proved.author} is not cited, because with that citation {cause}"
        warning = Reason("base-not-cited", fact, f"check with {proved.author} that you may build on the base")
        return _add_warnings(assembled, request, warning)
    if assembled.has_conflicts:  # a conflict that exists without the citation still stops the publication
        _assemble(replace(empty, on_note=list[str]().append), request, provenance, inputs)
    if empty.earlier is None:
        held.insert(0, f"{describe_citation(provenance, proved)} The proof file beside its weights names that release.")
    for line in held:
        request.on_note(line)
    return _add_warnings(assembled, request)


def _cite_used_commit(plan: ReleasePlan, provenance: Provenance) -> Provenance:
    """Return the provenance with the commit of its base that was used. Raises as ``choose_base_commit``."""
    location, root = provenance.base_location, digest_of(provenance.base_reference, TENSORS)
    if location is None or root is None or (head := find_unnamed_commit(location)) is None:
        return provenance
    if plan.earlier is None:
        used = choose_base_commit(location, root, plan.own, plan.on_note, is_proved=provenance.is_base_recomputed)
    else:  # the lineage of a logged release cannot change, so repeating the command cites the same commit
        cited = filter(None, map(read_pin, plan.earlier.released.model.predicate.base_model))
        same = (each for each in cited if (each.repository, each.root) == (head.repository, root))
        used = next((HubPin(each.repository, each.commit) for each in same), None)
    if used is None or used == location.pin:
        return provenance
    return replace(provenance, base_reference=cite_hub_base(location, used, root))


def _hide_private_bases(plan: ReleasePlan, provenance: Provenance) -> tuple[Provenance, list[Reason]]:
    """Return the provenance without private repositories' names, and a warning if the Hub could not be asked."""
    released = () if plan.earlier is None else plan.earlier.released.model.predicate.base_model
    privacy = BasePrivacy(plan.own, plan.on_note, logged=released)
    provenance = replace(
        provenance,
        stages=tuple(replace(stage, base=stage.base and privacy.hide(stage.base)) for stage in provenance.stages),
        base_reference=provenance.base_reference and privacy.hide(provenance.base_reference),
        run_base=provenance.run_base and privacy.hide(provenance.run_base),
    )
    return provenance, privacy.warnings


def _read_inputs(
    plan: ReleasePlan, request: PublishRequest, provenance: Provenance, datasets: ReleaseDatasets
) -> _Inputs:
    """Cite the runs' other models, index the datasets and take the fingerprint."""
    other_models = _find_other_models(provenance, plan.own, request)
    if request.data:
        _check_takes_data(provenance.sources)
    records = provenance.sources[-1].records if provenance.sources else datasets.project.path.parent / RECORDS_FOLDER
    folder = request.location.path
    if (request.data or request.results) and folder is not None and records.resolve().is_relative_to(folder.resolve()):
        fact = f"the datasets' secrets would be stored in {records}, inside the model's folder"
        refuse("PUBLISH-01", fact, "run the command from outside the model's folder")
    earlier = [dataset for stage in provenance.stages if not stage.is_source for dataset in stage.datasets]
    datasets.keep_logged(earlier)
    added = [datasets.index(where, records) for where in request.data]
    own = [*(dataset for stage in provenance.sources for dataset in stage.datasets), *added]
    trained_on = list({dataset.root: dataset for dataset in (*earlier, *own)}.values())
    cited = {dataset.root: datasets.cite(dataset, is_trained_on=True) for dataset in trained_on}
    fingerprint = _take_fingerprint(request, plan.measured) if request.fingerprint and plan.measured.tensors else None
    results: list[tuple[EvaluationResult, Resource]] = []
    for result in request.results:
        tested_on = datasets.index(result.dataset, records)
        if not plan.has_result(result, datasets.name(tested_on)):
            # With the training dataset's root, the custody rules can detect an evaluation on the training data.
            same = datasets.find_same_records(result.dataset, trained_on)
            results.append((result, datasets.cite(same or tested_on)))
    named = [cited[dataset.root] for dataset in own] if added else []
    return _Inputs(datasets.statements, named, fingerprint, results, other_models)


def _find_other_models(provenance: Provenance, own: OwnEntries, request: PublishRequest) -> dict[bytes, OtherModels]:
    """Return the other models of each stage, by its head."""
    finder = OtherModelsFinder(request.named_models, request.on_note, request.on_progress)
    runs = [stage.models for stage in provenance.stages]
    found = dict[bytes, OtherModels]()
    for stage in provenance.stages:
        found[stage.head] = finder.find(stage.models, runs, own, find_logged_run(stage.head, own.lookup, own.key))
    finder.check_named()
    return found


def _check_takes_data(runs: Sequence[RecordedRun]) -> None:
    """Refuse ``--data`` unless the model comes from exactly one run, which named no datasets."""
    if not runs:
        fact = "datasets are attested as inputs of a run, and this model has no recorded run"
        refuse("PUBLISH-01", fact, "leave out --data, or name the run with --run")
    if len(runs) > 1:
        fact = f"the model comes from {len(runs)} runs, and --data does not say which one used the data"
        refuse("PUBLISH-01", fact, "leave out --data, and first attest each run with `glasslog attest run --dataset`")
    if runs[0].declares_data:
        refuse("PUBLISH-01", "the run already committed to its datasets when it was recorded", "leave out --data")


def _assemble(
    empty: ReleasePlan, request: PublishRequest, provenance: Provenance, inputs: _Inputs, tolerated: Sequence[str] = ()
) -> Assembled:
    """Put the attestations in order, and check them against the log. The ``tolerated`` rules only warn."""
    plan, own = empty.start_again(), empty.own
    parent = plan.add_stages(provenance, inputs.trained_on, inputs.other_models)
    main = () if request.main is None else (cite_main(plan.measured, request.main),)
    facts: dict[str, Any] = {"description": request.description}
    if evidence := (*main, *cite_variants(plan.measured)):
        facts["evidence"] = evidence
    plan.add_model(provenance, parent, facts, is_named=request.names_lineage)
    if inputs.fingerprint is not None:
        plan.statements.append(inputs.fingerprint)
    for result, dataset in inputs.results:
        plan.add_evaluation(result, dataset, request.harness)
    plan.add_release()
    plan.statements[:0] = inputs.datasets
    planned = compare_with_log(plan.statements, own)
    plan.check_is_corrected(any(item.logged is None and not item.retracted for item in planned[:-1]))
    problems, unasked = _check([item for item in planned if item.logged is None], own, request, tolerated)
    gaps = dict.fromkeys(f"{each.rule}: {each.fact}" for each in problems if not each.is_contradiction)
    conflicts = [each for each in problems if each.is_contradiction]
    # A withdrawn base gets its warning later, in the words of `verify`.
    of_licence = [each for each in conflicts if each.rule in _LICENCE_RULES and each not in unasked]
    warnings = dict.fromkeys([*map(_warn_of_licence, of_licence), *map(_warn_of_other_model, unasked)])
    return Assembled(plan, planned, tuple(gaps), tuple(warnings), has_conflicts=bool(conflicts))


def _add_warnings(assembled: Assembled, request: PublishRequest, *known: Reason) -> Assembled:
    """Tell the user, before anything is sent, what ``verify`` will say against the release's lineage."""
    known = (*assembled.warnings, *known)
    own = assembled.plan.own
    root = assembled.plan.measured.content_root
    about_terms = list[Reason]()
    try:
        warnings = list(known)
        if own.lookup is not None:
            claims, release = _foresee_release(assembled.planned, own)
            warnings += _list_warnings(claims, release)
            if root is not None:
                about_terms += dict.fromkeys(list_terms_warnings(claims, root, own))
    except OperatingError as error:
        fact = f"the log could not be searched for withdrawn sources and terms: {error.fact}"
        warnings = [*known, Reason(Code.INCOMPLETE_SEARCH.value, fact, error.next_step)]
    for warning in warnings:
        request.on_note(f"Warning: {warning.fact}.")
    for warning in about_terms:
        request.on_note(f"Warning: {warning.fact}. Next: {warning.next_step}.")
    return replace(assembled, warnings=(*warnings, *about_terms))


def _foresee_release(planned: Sequence[PlannedAttestation], own: OwnEntries) -> tuple[Claims, Claim[Predicate]]:
    """Return the author's view of the log as it would be after the publication, and the release in it."""
    assert own.lookup is not None, "the caller has checked that there is a log"
    # A run may have thousands of segments, which matter here only if they link it to a later stage.
    has_stages = sum(item.statement["predicateType"] == TrainingRun.type_uri() for item in planned) > 1
    items = [item for item in planned if has_stages or not item.is_segment]
    unsent = iter(
        make_pending_entries([item.statement for item in items if item.logged is None], own.author, own.lookup)
    )
    works = [item.logged or next(unsent) for item in items]
    claims = VerdictStore(own.lookup, works, own.key).claims.by(own.author)
    release = claims.at(works[-1].index)
    assert release is not None, "a plan ends with its release"
    return claims, release


def _list_warnings(claims: Claims, release: Claim[Predicate]) -> Iterator[Reason]:
    for objection in release_status(claims, release).objections:
        if objection.code in NOTES_OF_WITHDRAWALS:  # users get only a note, but the author can still reconsider
            yield Reason(objection.code.value, objection.fact, "check whether the reason applies to your model")
        elif objection.prevents_verdict:
            yield Reason(objection.code.value, objection.fact, "users get no verdict; publish under a new version")
        elif objection.level is Level.WARNING:
            yield Reason(objection.code.value, objection.fact, "users who verify this release will get this warning")
        elif objection.is_acceptable and objection.code is not Code.SUSPENDED:  # the relay reports that
            yield Reason(
                objection.code.value, objection.fact, "correct that, because `verify` will refuse this release"
            )


def _find_provenance(request: PublishRequest, measured: ModelMeasurement, *, is_optional: bool) -> Provenance:
    """Find the model's training run and base model. If the release is already logged, their files may be missing."""

    def read(location: Location) -> ModelMeasurement:
        follow, on_read = request.files.follow_links, request.count_bytes(location)
        return measure(location, digests=["tensors"], skip=is_metadata, follow=follow, on_read=on_read)

    try:
        return runs.find_provenance(
            request.location,
            measured,
            read,
            request.on_note,
            run=request.run,
            base=request.base,
            adapters=request.adapters,
            operation=request.operation,
            dry_run=request.dry_run,
        )
    except OperatingError:
        if request.names_lineage or not is_optional:
            raise
        return Provenance()


def _take_fingerprint(request: PublishRequest, measured: ModelMeasurement) -> Statement | None:
    from glasslog_api.parts import fingerprints

    assert request.fingerprinter is not None, "NumPy is installed, or the import would have failed"
    try:
        taken = request.fingerprinter.take(
            request.location, measured, request.main, request.count_bytes(request.location)
        )
        return fingerprints.attest_fingerprint(taken, request.name, request.on_note)
    except fingerprints.TooFewMatricesError as error:
        cause = error.fact if measured.packing else fingerprints.TOO_FEW_MATRICES
        request.on_note(f"No fingerprint is published: {cause}.")
        return None


def _check(
    pending: Sequence[PlannedAttestation], own: OwnEntries, request: PublishRequest, tolerated: Sequence[str]
) -> tuple[list[Problem], list[Problem]]:
    """Check the planned attestations for secrets, typos and contradictions.

    Return the problems that stop nothing, and those of them that come from models which the recorder found.
    """
    if not request.as_is:
        GATE.check([item.encoded for item in pending], request.waivers)
    statements = [item.statement for item in pending]
    problems = precheck(statements, own.author, own.lookup)
    unasked = list_unasked_conflicts(statements, problems, own)
    refuse_contradictions([each for each in problems if each.rule not in tolerated and each not in unasked])
    return problems, unasked


def _warn_of_licence(problem: Problem) -> Reason:
    fact = (
        f"this release conflicts with its base's licence, and assessments will say so. {problem.rule}: {problem.fact}"
    )
    step = "get permission from the base's author, or withdraw the release as an error and correct its licence"
    return Reason("base-license-conflict", fact, step)


def _warn_of_other_model(problem: Problem) -> Reason:
    conflict = "this release conflicts with what is logged about a model that its run loaded"
    fact = f"{conflict}, and assessments will say so. {problem.rule}: {problem.fact}"
    return Reason("other-model-conflict", fact, "check with that model's author that you may use it")
