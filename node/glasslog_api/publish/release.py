"""``glasslog.publish``: attest a model with its whole lineage, and write its proof file (publishing.md)."""

from __future__ import annotations

import json
import os
from contextlib import ExitStack, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from glasslog.bundle.model_proof import ModelProof
from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import Waive, read_waivers
from glasslog.predicates.base import list_subjects
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.licences import check_licence
from glasslog.predicates.model import Model
from glasslog.predicates.registry import read_statement
from glasslog.predicates.release import Release
from glasslog.publishers.statements import RESTATED_FORMAT
from glasslog.statement import to_json
from glasslog_api.arguments import (
    NoteCollector,
    OneOrMany,
    OnNote,
    OnProgress,
    StrPath,
    ignore_progress,
    list_values,
    translate_errors,
)
from glasslog_api.publish.assembly import PublishRequest, assemble
from glasslog_api.publish.datasets import Ask, ReleaseDatasets, list_given
from glasslog_api.publish.lineage_discovery import RECORDS_FOLDER
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.plan import EvaluationResult, ReleasePlan
from glasslog_api.publish.project_file import PROJECT_NAME, Project
from glasslog_api.publish.submission import (
    TIMEOUT_SECONDS,
    LogSession,
    PlannedAttestation,
    adapting_next_steps,
    compare_with_log,
    make_proof,
    open_session,
)
from glasslog_api.verify.facts import describe_evaluation
from glasslog_api.verify.proof_file import proof_name, read_proof
from glasslog_api.verify.requirements import split_name
from glasslog_api.verify.result import Reason
from glasslog_host.contexts import resolve_node
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.file_io import write_atomically
from glasslog_host.text_files import quote
from glasslog_lab._locations import Location, is_metadata, resolve
from glasslog_lab._weights.attestation import check_facts
from glasslog_lab._weights.model_digests import ModelMeasurement, measure
from glasslog_lab._weights.model_files import list_entries

_KINDS = {"imprint": "fingerprint", "training-run": "run", "training-segment": "segment"}


@dataclass(frozen=True, slots=True)
class PublishedAttestation:
    """One attestation of a publication.

    Attributes:
        kind: ``dataset``, ``model``, ``run``, ``segment``, ``fingerprint``, ``evaluation`` or ``release``;
            ``restated`` repeats a publisher's lineage for older verifiers.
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
        warnings: What the log has against its lineage, such as a withdrawn base. Each is also among the notes.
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

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values, as ``glasslog publish --json`` prints it."""
        return asdict(self) | {"warnings": [warning.to_dict() for warning in self.warnings]}


def publish(  # noqa: D417, PLR0913  one keyword for each option; related ones are described together
    model: StrPath, *, name: str | None = None, answerable: bool | None = None, contact: str | None = None,
    license: str | None = None,  # noqa: A002  the field's name
    description: str | None = None, evaluations: OneOrMany | None = None, harness: str | None = None,
    run: StrPath | bool | None = None, base: StrPath | None = None, adapter: OneOrMany | None = None,
    data: OneOrMany | None = None, data_source: str | None = None, data_license: str | None = None,
    fingerprint: bool = True, main: str | None = None, proof: StrPath | None = None, base_publisher: str | None = None,
    node: StrPath | None = None, token_file: StrPath | None = None, policy: StrPath | None = None,
    log: StrPath | None = None, dry_run: bool = False, as_is: bool = False, timeout: float = TIMEOUT_SECONDS,
    waive: Waive = None, ask: Ask | None = None, on_progress: OnProgress | None = None, on_note: OnNote | None = None,
) -> Publication:  # fmt: skip
    """Publish a model: attest its datasets, run, weights, fingerprint, evaluations and release, and write its proof.

    Nothing is sent if the attestations would contradict each other or the log. Calling it again logs nothing twice.

    Args:
        model: A folder, a file, a Hugging Face cache snapshot, ``hf://ORG/NAME[@REVISION]`` or an object-store URL.
        name: ``NAME@VERSION``. This, ``license`` and ``description`` default to ``[model]`` in ``glasslog.toml``.
        license: The model's licence, an SPDX expression.
        description: One paragraph about it.
        evaluations: Results, each as ``METRIC=VALUE@DATASET``.
        harness: The program that measured them.
        run: Its journal or records folder; False to publish no run. Default: search for ``glasslog-records``.
        base: Base weights, or the id or log index of their attestation, to cite it. Default: the run's or adapter's.
        adapter: The adapter or checkpoint that it was made from. Default: search the run's outputs.
        data: Training datasets of a run that was recorded without ``--data``.
        data_source: Where the datasets come from, such as ``synthetic``. Default: ``glasslog.toml``, then ``ask``.
        data_license: Their licence: an SPDX expression, or ``unknown``. Same default.
        answerable, contact: Let people ask if their text is in the data; where to send questions. Same default, or no.
        fingerprint: Whether to publish the weight fingerprint, by which modified copies are recognised.
        main: The file that holds the model, in a folder with several.
        proof: Where to write the proof. Default: ``glasslog.proof`` in the model's folder.
        node: Your node: its address or configuration file. Default: ``GLASSLOG_NODE``, then the context's.
        token_file: The node's token, if ``node`` is an address.
        policy: A trust policy that the proof must satisfy. Default: ``GLASSLOG_POLICY``, then the context's.
        log: Where to read the log, such as the node's data folder. Default: the node.
        dry_run: Send nothing and write no proof; return what would become public.
        as_is, waive: Skip the pre-submission check for secrets and typos; ignore its findings with these IDs.
        timeout: How many seconds to wait for the validators.
        ask: Asks the user about a dataset. Without it, a missing source or licence is an error.
        on_progress, on_note: Called with a stage, the units done and the total; with each of the result's ``notes``.
        base_publisher: Whose attestation of the base to cite: a name or ID. Default: as the base's proof file says.

    Returns:
        The attestations with their log indices, and where the proof is.

    Raises:
        OperatingError: PUBLISH-nn; MODEL-nn the model does not derive from its run or base; GATE-nn; CLIENT-nn.

    Example:
        >>> glasslog.publish("out/merged", name="smol-sums@1", license="Apache-2.0").proof
        'out/merged/glasslog.proof'
    """
    with adapting_next_steps(), translate_errors(), as_operating(), ExitStack() as stack:
        project, target, waivers = Project.find(), resolve_node(node), read_waivers(waive)
        facts = _check_facts(project, name, license, description)
        results = [EvaluationResult.parse(text) for text in list_values(evaluations)]
        if target is None and not dry_run:
            refuse("CLIENT-03", "no node is given", "add --node with your node's config.toml, or add a context")
        session = None if target is None else open_session(stack, target, token_file, log, policy, timeout)
        request = PublishRequest(
            location=resolve(model), **facts, results=results, harness=harness, data=list_values(data), main=main,
            run=None if run is True else run if run is None or run is False else Path(run),
            base=None if base is None else os.fspath(base), base_publisher=base_publisher, fingerprint=fingerprint,
            adapters=[resolve(where).require_path("adapters are searched locally") for where in list_values(adapter)],
            data_facts=list_given(data_source, data_license, contact, answerable=answerable), dry_run=dry_run,
            as_is=as_is, waivers=waivers,
            on_progress=on_progress or ignore_progress, on_note=NoteCollector(on_note),
        )  # fmt: skip
        return _release(request, project, session, _choose_proof_path(request, proof), ask)


def _release(
    request: PublishRequest, project: Project, session: LogSession | None, proof_path: Path | None, ask: Ask | None
) -> Publication:
    """Plan the attestations and check them; unless it is a dry run, send them and write the proof."""
    notes, dry_run, measured = request.on_note, request.dry_run, _measure(request)
    for line in measured.list_notes():
        notes(line)
    history = [] if session is None else session.read_history(request.name, request.version)
    own = OwnEntries("publisher", None) if session is None else session.own
    plan = ReleasePlan(request.name, request.version, request.license, measured, own, notes, history)
    datasets = ReleaseDatasets(project, request.data_facts, own, ask, notes, request.on_progress, dry_run)
    assembled = assemble(plan, request, datasets)
    planned = assembled.planned
    pending = [item for item in planned if item.logged is None]
    if session is not None and not dry_run:
        session.send(pending, as_is=request.as_is, waivers=request.waivers)
        _check_came_first(session.own, request, planned[-1].id)
        planned = _write_proof(assembled.plan, session, request.location, proof_path)
    new = {item.id for item in pending}
    return Publication(
        name=request.name, version=request.version, publisher=None if session is None else session.name,
        content_root=None if measured.content_root is None else measured.content_root.hex(),
        files=tuple(file.name for file in measured.files), dry_run=dry_run, gaps=assembled.gaps,
        notes=tuple(notes.lines), warnings=assembled.warnings,
        proof=_name_proof(request.location) if proof_path is None else str(proof_path),
        attestations=tuple(_describe(item, is_new=item.id in new) for item in planned),
    )  # fmt: skip


def _check_facts(project: Project, name: str | None, licence: str | None, description: str | None) -> dict[str, Any]:
    """Return name, version, licence and description from the arguments or the project file, before files are read."""
    name, licence = name or project.model.get("name"), licence or project.model.get("license")
    if not name:
        refuse("PUBLISH-01", "the model has no name", f"add --name NAME@VERSION, or set model.name in {PROJECT_NAME}")
    short, version = split_name(name)
    if not version:
        refuse("PUBLISH-01", f"the name {quote(name)} has no version", f"add one, as in --name {short}@1")
    if not licence:
        step = f"add --license with an SPDX expression such as Apache-2.0, or set model.license in {PROJECT_NAME}"
        refuse("PUBLISH-01", "the model has no licence", step)
    if (objection := check_licence(licence)) is not None:
        refuse("PUBLISH-01", f"{quote(licence)} is not an SPDX licence expression: {objection}", "correct --license")
    description = description or project.model.get("description")
    facts = {"name": short, "version": version, "license": licence, "description": description}
    check_facts(facts)
    return facts


def _measure(request: PublishRequest) -> ModelMeasurement:
    """Hash the model. Recorder files in its folder are rejected, because uploading it would leak their secrets."""
    location = request.location
    for entry in list_entries(location, skip=is_metadata):
        if RECORDS_FOLDER in entry.name.split("/") or entry.name.endswith((".records.secret", ".inputs")):
            fact = f"{location} contains {quote(entry.name)}, a private file of the recorder or of a dataset"
            refuse("PUBLISH-01", fact, "save the model into a folder of its own, and publish that")
    measured = measure(location, skip=is_metadata, main=request.main, on_read=request.count_bytes(location))
    if not location.is_folder and len(measured.files) > 1:
        refuse("PUBLISH-01", f"{location} keeps its tensors in other files", "publish the folder that has them all")
    return measured


def _choose_proof_path(request: PublishRequest, given: StrPath | None) -> Path | None:
    """Return the proof's local path, or None to write it into the model's location; checked before anything is sent."""
    location = request.location
    if given is None and not location.is_read_only:
        return None
    path = Path(f"{location.name}.glasslog.proof" if given is None else given)
    if not path.absolute().parent.is_dir() or path.is_dir():
        refuse("FILE-08", f"cannot write the proof to {path}", "give --proof a file in an existing folder")
    folder = location.path.resolve() if location.path is not None and location.is_folder else None
    if folder is not None and path.resolve().is_relative_to(folder) and path.resolve() != folder / proof_name(location):
        refuse("PUBLISH-01", f"{path} would add a file to the model", "give --proof a place outside its folder")
    if path.exists():
        with path.open("rb") as file:
            if b"glasslog/model-proof/" not in file.read(64):
                refuse("PUBLISH-01", f"{path} exists and is not a proof file", "give --proof another name")
    if given is None:
        request.on_note(f"{location} is read-only: upload {path} to it as {proof_name(location)}.")
    return path


def _name_proof(location: Location) -> str:
    return f"{location.text.rstrip('/')}/{proof_name(location)}" if location.is_folder else f"{location.text}.proof"


def _check_came_first(own: OwnEntries, request: PublishRequest, release: bytes) -> None:
    """Fail if another machine logged other files under this version first: ``verify`` refuses the later ones."""
    copies = [each for each in own.list_releases(request.name, request.version) if each.released.release.id == release]
    if copies and (earlier := copies[-1].conflicts_with) is not None:
        fact = (
            f"another release of {copies[-1].released.title}, with other files, reached the log first (log index "
            f"{earlier}), so this one (log index {copies[-1].released.release.index}) will not verify"
        )
        refuse("PUBLISH-05", fact, "publish it under a new version")


def _write_proof(
    plan: ReleasePlan, session: LogSession, location: Location, path: Path | None
) -> list[PlannedAttestation]:
    """Write the proof file, and return the attestations with their entries."""
    own = session.own
    assert own.lookup is not None, "only a dry run has no log"
    planned = compare_with_log(plan.statements, own)
    entries = [item.logged for item in planned if item.logged is not None]
    if len(entries) < len(planned):
        fact = "the node reports the attestations as published, but its log does not have them all"
        raise OperatingError(
            "PUBLISH-08", fact, None if own.publisher is None else f"see why with `{session.status_command}`"
        )
    root = plan.measured.content_root
    lineage = [] if root is None else own.lookup.lineage(root, author=own.author)
    earlier: ModelProof | None = None
    with suppress(ProtocolError, OperatingError):  # it may have recipes whose source files are gone
        earlier = read_proof(location, path)
    attachments = [*plan.attachments, *(() if earlier is None else earlier.attachments)]
    data = make_proof(own.lookup, [*entries, *lineage], entries[-1], plan.measured, attachments).encode()
    try:
        if path is None:
            location.write_file(proof_name(location), data)
        else:
            write_atomically(path, data)
    except OperatingError as error:
        step = "run the same command again, with --proof FILE if needed; it logs nothing twice"
        raise OperatingError("PUBLISH-08", f"the release is in the log, but: {error.fact}", step) from error
    return planned


def _describe(planned: PlannedAttestation, *, is_new: bool) -> PublishedAttestation:
    predicate, title = read_statement(planned.statement), list_subjects(planned.statement)[0].called
    assert predicate is not None, "publish makes only attestations of its own types"
    kind = _KINDS.get(predicate.NAME, predicate.NAME)
    if isinstance(predicate, Model):
        kind, title = RESTATED_FORMAT if predicate.format == RESTATED_FORMAT else kind, predicate.name
    elif isinstance(predicate, Evaluation):
        title = describe_evaluation(predicate)
    elif isinstance(predicate, Release):
        title = f"{predicate.purl}, {predicate.license}"
    index = None if planned.logged is None else planned.logged.index
    value = json.loads(to_json(planned.statement))
    return PublishedAttestation(kind, title, planned.id.hex(), index, is_new, value)
