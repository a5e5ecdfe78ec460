"""``glasslog.publish``: attest a model with its whole lineage, and write its proof file (publishing.md)."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog.encoding.statement import to_json_value
from glasslog.gate.rejections_and_waivers import Waive, read_waivers
from glasslog.predicates.base import read_subjects
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.model import Model
from glasslog.predicates.registry import read_statement
from glasslog.predicates.release import Release
from glasslog_api.arguments import (
    Ask,
    NoteCollector,
    OneOrMany,
    OnNote,
    OnProgress,
    StrPath,
    ignore_progress,
    list_values,
    translate_errors,
)
from glasslog_api.attest.origin_request import check_operation
from glasslog_api.publish.assembly import assemble
from glasslog_api.publish.confirmation import confirm_warnings, note_unconfirmed
from glasslog_api.publish.datasets import ReleaseDatasets, list_given
from glasslog_api.publish.destinations.base import Destination
from glasslog_api.publish.destinations.delivery import deliver, describe_copy, name_copy, open_destination
from glasslog_api.publish.file_selection import SelectionOptions, select_files
from glasslog_api.publish.folder_warnings import list_folder_warnings
from glasslog_api.publish.ignore_patterns import Patterns
from glasslog_api.publish.measurement import measure_release
from glasslog_api.publish.other_models import list_named_models
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.plan import EvaluationResult, ReleasePlan
from glasslog_api.publish.project_file import Project
from glasslog_api.publish.proof_output import ProofOutput, choose_proof_output, write_proof
from glasslog_api.publish.release_facts import read_facts
from glasslog_api.publish.request import PublishRequest
from glasslog_api.publish.submission import (
    TIMEOUT_SECONDS,
    LogSession,
    PlannedAttestation,
    adapting_next_steps,
    open_session,
)
from glasslog_api.publish.unintended_files import UnintendedFile
from glasslog_api.verify.result import Reason
from glasslog_api.verify.start.facts import describe_evaluation
from glasslog_artifacts.files.file_listing import reduced_gc
from glasslog_artifacts.files.locations import Location, resolve
from glasslog_host.advice import python_interface
from glasslog_host.contexts import resolve_node
from glasslog_host.errors import as_operating, refuse

_KINDS = {"imprint": "fingerprint", "training-run": "run", "training-segment": "segment"}


@dataclass(frozen=True, slots=True)
class PublishedAttestation:
    """One attestation of a publication.

    Attributes:
        kind: ``dataset``, ``model``, ``run``, ``segment``, ``fingerprint``, ``evaluation`` or ``release``.
        title: What it is about.
        id: Its id, in hexadecimal.
        log_index: Where it is in the log; None if a dry run would send it.
        is_new: False if it was in the log before this call.
        statement: The in-toto statement as JSON values: exactly what is public.
    """

    kind: str
    title: str
    id: str
    log_index: int | None
    is_new: bool
    statement: dict[str, Any] = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Publication:
    """A published model, or what a dry run would publish.

    Attributes:
        name: The model's name.
        version: Its version.
        publisher: The member or publisher who signs; None in a dry run without a node.
        content_root: The root over its tensors, in hexadecimal; None if it has no readable tensors.
        files: The names of its files.
        proof: Where the proof file is, or would be.
        dry_run: Whether nothing was sent.
        attestations: The attestations, in log order.
        gaps: The custody rules that cannot be decided for this release, each with the reason.
        notes: What was found and decided along the way.
        warnings: What the log has against its lineage, such as a withdrawn base, and what looks wrong with its files.
            Each is also among the notes.
        size: The total size of its files, in bytes.
        left_out: The files in the model's folder that are not released.
        unintended: The released files that look unintended.
        main: The weights file that is recorded as the main one; None if there was no choice.
        destination: Where the verified copy is, or would be; None without ``to``.
    """

    name: str
    version: str
    publisher: str | None
    content_root: str | None
    files: tuple[str, ...] = field(repr=False)
    proof: str
    dry_run: bool
    attestations: tuple[PublishedAttestation, ...] = field(repr=False)
    gaps: tuple[str, ...] = field(repr=False)
    notes: tuple[str, ...] = field(repr=False)
    warnings: tuple[Reason, ...] = ()
    size: int = 0
    left_out: tuple[str, ...] = field(default=(), repr=False)
    unintended: tuple[UnintendedFile, ...] = field(default=(), repr=False)
    main: str | None = None
    destination: str | None = None

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values, as ``glasslog publish --json`` prints it."""
        return asdict(self) | {"warnings": [warning.to_dict() for warning in self.warnings]}


@python_interface({"--eval": "evaluations={}", "--yes": "confirm=lambda *_: 'yes'"})
def publish(  # noqa: D417, PLR0913  one keyword for each option; related ones are described together
    model: StrPath,
    *,
    name: str | None = None,
    answerable: bool | None = None,
    contact: str | None = None,
    license: str | None = None,  # noqa: A002  the field's name
    description: str | None = None,
    evaluations: OneOrMany | None = None,
    harness: str | None = None,
    run: StrPath | Iterable[StrPath] | bool | None = None,
    base: OneOrMany | None = None,
    adapter: OneOrMany | None = None,
    data: OneOrMany | None = None,
    data_source: str | None = None,
    data_license: str | None = None,
    fingerprint: bool = True,
    main: str | None = None,
    proof: StrPath | None = None,
    base_publisher: str | None = None,
    node: StrPath | None = None,
    token_file: StrPath | None = None,
    policy: StrPath | None = None,
    log: StrPath | None = None,
    dry_run: bool = False,
    as_is: bool = False,
    timeout: float = TIMEOUT_SECONDS,
    waive: Waive = None,
    ask: Ask | None = None,
    on_progress: OnProgress | None = None,
    on_note: OnNote | None = None,
    exclude: OneOrMany | None = None,
    to: StrPath | None = None,
    follow_links: bool = False,
    confirm: Ask | None = None,
    operation: str | None = None,
    teacher: OneOrMany | None = None,
    evaluator: OneOrMany | None = None,
    again: bool = False,
) -> Publication:
    """Publish a model: attest its datasets, run, weights, fingerprint, evaluations and release, and write its proof.

    Nothing is sent if the attestations would contradict each other or the log. Calling it again logs nothing twice.

    Args:
        model: A folder, a file, a Hugging Face cache snapshot, ``hf://ORG/NAME[@REVISION]`` or an object-store URL.
        name: ``NAME@VERSION``. This, ``license`` and ``description`` default to ``[model]`` in ``glasslog.toml``.
        license, description: The model's licence, an SPDX expression; one paragraph about the model.
        evaluations, harness: Results, each as ``METRIC=VALUE@DATASET``; the program that measured them.
        run: Its journals or records folders; False to publish no run. Default: search for ``glasslog-records``.
        base: Base weights, or the id or log index of their attestation; several for a merge. Default: as recorded.
        adapter, data: The adapter or checkpoints that it was made from; its training datasets. Default: the run's.
        data_source, data_license: Such as ``synthetic``; SPDX or ``unknown``. Default: ``glasslog.toml``, then ``ask``.
        answerable, contact: Let people ask if their text is in the data; where to send questions. Same default, or no.
        fingerprint: Whether to publish the weight fingerprint, by which modified copies are recognised.
        main: The file that holds the model, in a folder with several. Default: the one that loaders prefer.
        exclude, follow_links: Patterns of files to leave out, in gitignore syntax; read links out of the folder.
        to: A folder, ``s3://`` or ``hf://`` URL that gets a verified copy. Files that look unintended are left out.
        proof: Where to write the proof. Default: ``glasslog.proof`` in the model's folder.
        node, token_file: Your node's address or configuration file; its token. Default: the environment or context.
        policy, log: A trust policy that the proof must satisfy; where to read the log. Default: context; the node.
        dry_run, timeout: Send and write nothing, and return what would become public; seconds to wait for the log.
        as_is, waive: Skip the pre-submission check for secrets and typos; ignore its findings with these IDs.
        ask, confirm: Prompts for a dataset's missing source or licence; for warnings, which stop it without a yes.
        on_progress, on_note: Called with a stage, the units done and the total; with each of the result's ``notes``.
        base_publisher: Whose attestation of the base to cite: a name or ID. Default: as the base's proof file says.
        operation: A step after the run that cannot be checked, as in ``attest_model``; the link is then self-reported.
        teacher, evaluator: Models whose outputs did, or did not, affect the updates: weights, attestations or names.
        again: Publish files that you withdrew for cause. Their earlier downloads then verify again.

    Returns:
        The attestations with their log indices, and where the proof and the copy are.

    Raises:
        OperatingError: PUBLISH-nn; MODEL-nn the model does not derive from its run or base; GATE-nn; CLIENT-nn.

    Example:
        >>> glasslog.publish("out/merged", name="smol-sums@1", license="Apache-2.0").proof
        'out/merged/glasslog.proof'
    """
    with adapting_next_steps(), translate_errors(), as_operating(), reduced_gc(), ExitStack() as stack:
        project, waivers = Project.find(), read_waivers(waive)
        check_operation(operation)
        facts = read_facts(project, name, license, description)
        results = [EvaluationResult.parse(text) for text in list_values(evaluations)]
        session = _connect(stack, node, token_file, log, policy, timeout, dry_run=dry_run)
        location, notes, is_copied = resolve(model), NoteCollector(on_note), to is not None
        destination, output = _open_outputs(location, to, proof, notes)
        options = SelectionOptions(_exclude(project, exclude), follow_links, is_copied)
        request = PublishRequest(
            location=location,
            **facts,
            results=results,
            harness=harness,
            data=list_values(data),
            named_models=list_named_models(project, list_values(teacher), list_values(evaluator)),
            main=main,
            bases=list(dict.fromkeys(list_values(base))),
            base_publisher=base_publisher,
            fingerprint=fingerprint,
            adapters=[resolve(where).require_path("adapters are searched locally") for where in list_values(adapter)],
            data_facts=list_given(data_source, data_license, contact, answerable=answerable),
            dry_run=dry_run,
            as_is=as_is,
            waivers=waivers,
            on_progress=on_progress or ignore_progress,
            on_note=notes,
            confirm=confirm,
            again=again,
            files=select_files(location, options, notes),
            operation=operation,
            run=_list_runs(run),
        )
        return _release(request, project, session, output, destination, ask)


def _list_runs(run: OneOrMany | bool | None) -> list[Path] | bool | None:
    """Return the journals and records folders that were named; None to search for them, and False for no run."""
    if isinstance(run, bool):
        return None if run else False
    return [Path(path) for path in list_values(run)] or None


def _open_outputs(
    location: Location, to: StrPath | None, proof: StrPath | None, notes: NoteCollector
) -> tuple[Destination | None, ProofOutput]:
    """Return where the release's copy goes, if anywhere, and where its proof goes."""
    destination = None if to is None else open_destination(to, location, notes)
    return destination, choose_proof_output(location, proof, notes, is_copied=to is not None)


def _exclude(project: Project, patterns: OneOrMany | None) -> Patterns:
    """Return the project's patterns of files to leave out, followed by the caller's."""
    return Patterns([*project.exclude, *list_values(patterns)])


def _connect(
    stack: ExitStack,
    node: StrPath | None,
    token_file: StrPath | None,
    log: StrPath | None,
    policy: StrPath | None,
    timeout: float,
    *,
    dry_run: bool,
) -> LogSession | None:
    """Open the session with the node. Only a dry run works without one."""
    target = resolve_node(node)
    if target is None and not dry_run:
        refuse("CLIENT-03", "no node is given", "add --node with your node's config.toml, or add a context")
    return None if target is None else open_session(stack, target, token_file, log, policy, timeout)


def _release(
    request: PublishRequest,
    project: Project,
    session: LogSession | None,
    output: ProofOutput,
    destination: Destination | None,
    ask: Ask | None,
) -> Publication:
    """Plan the attestations and check them; unless it is a dry run, send them, write the proof and copy the release."""
    notes, dry_run, files = request.on_note, request.dry_run, request.files
    warnings = list_folder_warnings(request.location, files, request.license)
    for warning in warnings:
        notes(f"Warning: {warning.fact}. Next: {warning.next_step}.")
    history = [] if session is None else session.read_history(request.name, request.version)
    measured, request = measure_release(request, history)
    copy = describe_copy(request, measured)
    if destination is not None:
        destination.check(copy)
    own = OwnEntries("publisher", None) if session is None else session.own
    options = dict[str, object]() if session is None else session.node_options
    plan = ReleasePlan(request.name, request.version, request.license, measured, own, notes, history, options)
    datasets = ReleaseDatasets(project, request.data_facts, own, ask, notes, request.on_progress, dry_run)
    assembled = assemble(plan, request, datasets)
    planned = assembled.planned
    pending = [item for item in planned if item.logged is None]
    if session is not None and not request.as_is:
        session.check_sources(pending, request.waivers)
    copied = None if destination is None else name_copy(destination.text, copy)
    warnings += assembled.warnings
    if pending and dry_run and request.confirm is None:
        note_unconfirmed(warnings, notes)
    if session is not None and not dry_run:
        if pending:
            confirm_warnings(warnings, request.confirm)
        if destination is not None:
            destination.prepare()
        session.send(pending, as_is=request.as_is, waivers=request.waivers)
        logged = _find_logged(session.own, request, planned[-1].id)
        planned, proof = write_proof(assembled.plan, planned, session, output)
        if destination is not None:
            assert logged is not None, "write_proof found the release in the log"
            copied = deliver(destination, copy, logged, proof, request.on_progress)
    new = {item.id for item in pending}
    return Publication(
        name=request.name,
        version=request.version,
        publisher=None if session is None else session.name,
        content_root=None if measured.content_root is None else measured.content_root.hex(),
        files=tuple(file.name for file in measured.files),
        dry_run=dry_run,
        gaps=assembled.gaps,
        notes=tuple(notes.lines),
        warnings=tuple(warnings),
        proof=f"{destination.text}/{copy.proof_name}" if destination is not None and output.is_skipped else str(output),
        attestations=tuple(_describe(item, is_new=item.id in new) for item in planned),
        size=sum(file.size for file in measured.files),
        left_out=files.left_out,
        unintended=files.unintended,
        main=request.main,
        destination=copied,
    )


def _find_logged(own: OwnEntries, request: PublishRequest, release: bytes) -> LoggedRelease | None:
    """Return the release as logged.

    Fail if another machine logged other files under this version first: ``verify`` refuses the later ones.
    """
    copies = [each for each in own.list_releases(request.name, request.version) if each.released.release.id == release]
    if copies and (earlier := copies[-1].conflicts_with) is not None:
        fact = (
            f"another release of {copies[-1].released.title}, with other files, reached the log first (log index "
            f"{earlier}), so this one (log index {copies[-1].released.release.index}) will not verify"
        )
        refuse("PUBLISH-05", fact, "publish it under a new version")
    return copies[-1].released if copies else None


def _describe(planned: PlannedAttestation, *, is_new: bool) -> PublishedAttestation:
    title, value = read_subjects(planned.statement)[0].called, to_json_value(planned.statement)
    index = None if planned.logged is None else planned.logged.index
    if planned.is_segment:
        return PublishedAttestation(_KINDS["training-segment"], title, planned.id.hex(), index, is_new, value)
    predicate = read_statement(planned.statement)
    assert predicate is not None, "publish makes only attestations of its own types"
    kind = _KINDS.get(predicate.NAME, predicate.NAME)
    if isinstance(predicate, Model):
        title = predicate.name
    elif isinstance(predicate, Evaluation):
        title = describe_evaluation(predicate)
    elif isinstance(predicate, Release):
        title = f"{predicate.purl}, {predicate.license}"
    return PublishedAttestation(kind, title, planned.id.hex(), index, is_new, value)
