"""Assemble and check the attestations of one publication, before anything is sent."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.verdict.objections import NOTES_OF_WITHDRAWALS, Code, Level
from glasslog.claims.verdict.release_status import release_status
from glasslog.encoding.statement import Statement
from glasslog.gate.submission_check import GATE
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import HEAD, Resource
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_api.attest.logged_runs import find_logged_run
from glasslog_api.attest.submission import NOT_SENT, refuse_contradictions
from glasslog_api.publish.datasets import ReleaseDatasets
from glasslog_api.publish.other_models import OtherModelsFinder
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.parent_resolution import Parent, ParentResolver, describe_proved
from glasslog_api.publish.plan import EvaluationResult, ReleasePlan
from glasslog_api.publish.provenance import OtherModels, Provenance, RecordedRun
from glasslog_api.publish.release_lineage import ReleaseLineage, find_lineage
from glasslog_api.publish.request import PublishRequest
from glasslog_api.publish.submission import PlannedAttestation, compare_with_log
from glasslog_api.publish.terms_check import list_terms_warnings, list_unasked_conflicts
from glasslog_api.verify.files.model_files import cite_main
from glasslog_api.verify.result import Reason
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.model_layout import RECORDS_FOLDER, is_metadata
from glasslog_artifacts.weights.model_digests import ModelMeasurement, measure
from glasslog_artifacts.weights.variant_roots import cite_variants
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_reader.lineage_rules_precheck import Problem, make_pending_entries, precheck
from glasslog_reader.searching.log_entry import select
from glasslog_reader.verdict_claims import VerdictStore

_LICENCE_RULES = ("licence-forbids", "licence-widened")
_BASE_RULES = (*_LICENCE_RULES, "withdrawn-used")  # to leave the base uncited would hide these from the model's users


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
    own = empty.own
    lineage = _find_lineage(empty, request)
    inputs = _read_inputs(empty, request, lineage.provenance, datasets)
    assembled = _assemble_with_proofs(empty, request, lineage, inputs)
    further = (
        *lineage.resolver.privacy.warnings,
        *_warn_of_unknown_origins(lineage.provenance, own),
        *assembled.plan.warn_of_dropped_parents(),
    )
    for warning in further:
        request.on_note(f"Warning: {warning.fact}. Next: {warning.next_step}.")
    return replace(assembled, warnings=(*assembled.warnings, *further))


def _find_lineage(empty: ReleasePlan, request: PublishRequest) -> ReleaseLineage:
    def read(location: Location) -> ModelMeasurement:
        follow, on_read = request.files.follow_links, request.count_bytes(location)
        return measure(location, digests=["tensors"], skip=is_metadata, follow=follow, on_read=on_read)

    released = None if empty.earlier is None else empty.earlier.released.model.predicate.base_model
    return find_lineage(request, empty, ParentResolver(empty.own, read, request.on_note, released))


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


def _assemble_with_proofs(
    empty: ReleasePlan, request: PublishRequest, lineage: ReleaseLineage, inputs: _Inputs
) -> Assembled:
    """Cite the releases that the parents' proof files name, even if one was withdrawn or its licence forbids this use.

    The user did not ask for these citations, so they must not stop a publication.
    """

    def attempt(cited: Sequence[Parent]) -> tuple[Assembled, list[str]]:
        held = list[str]()  # the notes, until it is clear that this attempt is the one that is sent
        tolerated = _BASE_RULES if cited else ()
        plan = replace(empty, on_note=held.append)
        return _assemble(plan, request, lineage.citing(cited), inputs, tolerated), held

    cited = lineage.unasked
    if not cited:
        return _add_warnings(_assemble(empty, request, lineage.citing([]), inputs), request, *lineage.omitted)

    warnings = list(lineage.omitted)
    try:
        assembled, held = attempt(cited)
    except OperatingError:
        # Find the citations that fail, so that one of them does not cost the others.
        cited = []
        assembled, held = attempt(cited)
        for parent in lineage.unasked:
            try:
                assembled, held = attempt([*cited, parent])
            except OperatingError as error:
                if empty.earlier is None:  # a repeated release keeps its logged lineage, with or without the citation
                    warnings.append(_warn_of_uncited(parent, error))
            else:
                cited.append(parent)
    else:
        if assembled.has_conflicts:  # a conflict that exists without the citations still stops the publication
            attempt([])
    if empty.earlier is None:
        for parent in cited:
            if parent.proved is not None:
                request.on_note(describe_proved(parent, is_only=parent is lineage.base and not lineage.others))
    for line in held:
        request.on_note(line)
    return _add_warnings(assembled, request, *warnings)


def _warn_of_uncited(parent: Parent, error: OperatingError) -> Reason:
    cause = error.fact.removeprefix(NOT_SENT)
    author = "its author" if parent.proved is None else parent.proved.author
    fact = f"the base's release by {author} is not cited, because with that citation {cause}"
    return Reason("base-not-cited", fact, f"check with {author} that you may build on the base")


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
