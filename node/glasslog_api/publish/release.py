"""``glasslog.publish``: attest a model with its whole lineage, and write its proof file (publishing.md)."""

from __future__ import annotations

import json
import os
from collections.abc import Generator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from glasslog.bundle.model_proof import ModelProof
from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import Waive, read_waivers
from glasslog.gate.submission_check import GATE
from glasslog.predicates.base import list_subjects
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.licences import check_licence
from glasslog.predicates.model import Model
from glasslog.predicates.registry import read_statement
from glasslog.predicates.release import Release
from glasslog.publishers.statements import RESTATED_FORMAT
from glasslog.rule_versions import NEWEST
from glasslog.statement import Statement, encode_statement, to_json
from glasslog_api.arguments import (
    NoteCollector,
    OneOrMany,
    OnNote,
    OnProgress,
    StrPath,
    ignore_note,
    ignore_progress,
    list_values,
    translate_errors,
)
from glasslog_api.attest.publisher_references import restate_bases
from glasslog_api.attest.run_input_hashing import index_input
from glasslog_api.logged_releases import describe_evaluation
from glasslog_api.publish.base_citation import cite_base, find_attested_base
from glasslog_api.publish.datasets import Ask, ReleaseDatasets, find_same_records, list_given
from glasslog_api.publish.lineage_discovery import RECORDS_FOLDER, Provenance, ProvenanceFinder
from glasslog_api.publish.plan import EvaluationResult, OwnEntries, ReleasePlan
from glasslog_api.publish.project_file import PROJECT_NAME, Project
from glasslog_api.publish.submission import LogSession, PlannedAttestation, compare_with_log, make_proof
from glasslog_api.verify.model import proof_name, read_proof
from glasslog_api.verify.model_files import cite_main
from glasslog_api.verify.requirements import split_name
from glasslog_host.contexts import Setting, resolve_node, resolve_policy, resolve_token_file
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.file_io import write_atomically
from glasslog_host.text_files import quote
from glasslog_lab._locations import Location, is_metadata, resolve
from glasslog_lab._progress import READING_BYTES, count_steps
from glasslog_lab._weights.attestation import check_facts
from glasslog_lab._weights.model_digests import ModelMeasurement, measure
from glasslog_lab._weights.model_files import Progress, list_entries
from glasslog_lab.client import Client
from glasslog_reader._lineage_rules_precheck import precheck

TIMEOUT_SECONDS = 600.0
_NEXT_STEPS = {
    "CLIENT-01": "start the node or name another with --node, then run the same command again",
    "HTTP-02": "give --node the node's config.toml, or name its token with --token-file",
}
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

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values, as ``glasslog publish --json`` prints it."""
        return asdict(self)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Request:
    """The checked arguments of ``publish`` that decide what is attested and sent."""

    location: Location
    name: str
    version: str
    license: str
    description: str | None
    results: Sequence[EvaluationResult]
    harness: str | None
    run: Path | bool | None
    base: str | None
    base_publisher: str | None
    adapters: Sequence[Path]
    data: Sequence[str]
    fingerprint: bool
    main: str | None
    data_facts: dict[str, str]
    dry_run: bool
    as_is: bool
    waivers: frozenset[str]
    on_progress: OnProgress
    on_note: NoteCollector

    @property
    def names_lineage(self) -> bool:
        return self.run is not None or any((self.base, self.base_publisher, self.adapters, self.data))

    def count_bytes(self, location: Location) -> Progress:
        total = sum(entry.size or 0 for entry in list_entries(location, skip=is_metadata))
        return count_steps(self.on_progress, READING_BYTES, total)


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
        base_publisher: Cite this author's attestation of the base: a member's name, or a publisher's name or ID.

    Returns:
        The attestations with their log indices, and where the proof is.

    Raises:
        OperatingError: PUBLISH-nn; MODEL-nn the model does not derive from its run or base; GATE-nn; CLIENT-nn.

    Example:
        >>> glasslog.publish("out/merged", name="smol-sums@1", license="Apache-2.0").proof
        'out/merged/glasslog.proof'
    """
    with _adapting_next_steps(), translate_errors(), as_operating(), ExitStack() as stack:
        project, target, waivers = Project.find(), resolve_node(node), read_waivers(waive)
        facts = _check_facts(project, name, license, description)
        results = [EvaluationResult.parse(text) for text in list_values(evaluations)]
        if target is None and not dry_run:
            refuse("CLIENT-03", "no node is given", "add --node with your node's config.toml, or add a context")
        session = None if target is None else _open_session(stack, target, token_file, log, policy, timeout)
        request = _Request(
            location=resolve(model), **facts, results=results, harness=harness, data=list_values(data), main=main,
            run=None if run is True else run if run is None or run is False else Path(run),
            base=None if base is None else os.fspath(base), base_publisher=base_publisher, fingerprint=fingerprint,
            adapters=[resolve(where).require_path("adapters are searched locally") for where in list_values(adapter)],
            data_facts=list_given(data_source, data_license, contact, answerable=answerable), dry_run=dry_run,
            as_is=as_is, waivers=waivers,
            on_progress=on_progress or ignore_progress, on_note=NoteCollector(on_note),
        )  # fmt: skip
        return _release(request, project, session, _choose_proof_path(request, proof), ask)


def _open_session(
    stack: ExitStack, node: Setting, token_file: StrPath | None, log: StrPath | None, policy: StrPath | None,
    timeout: float,
) -> LogSession:  # fmt: skip
    token = resolve_token_file(token_file, node)
    client = stack.enter_context(Client(node.value, token_file=None if token is None else token.path))
    return LogSession(client, os.fspath(log or node.value), _choose_policy(policy, node), timeout, stack)


def _release(
    request: _Request, project: Project, session: LogSession | None, proof_path: Path | None, ask: Ask | None
) -> Publication:
    """Plan the attestations and check them; unless it is a dry run, send them and write the proof."""
    notes, dry_run, measured = request.on_note, request.dry_run, _measure(request)
    for line in measured.list_notes():
        notes(line)
    history = [] if session is None else session.read_history(request.name, request.version)
    own = OwnEntries("publisher", None) if session is None else session.own
    plan = ReleasePlan(request.name, request.version, request.license, measured, own, notes, history)
    datasets = ReleaseDatasets(project, request.data_facts, own.find, ask, notes, request.on_progress, dry_run)
    _add_attestations(plan, request, datasets)
    if own.lookup is not None and plan.cites_base:
        plan.statements[-1:-1] = restate_bases(plan.statements, own.lookup, own.author, notes)
    planned = compare_with_log(plan.statements, own)
    plan.check_is_corrected(any(item.logged is None and not item.retracted for item in planned[:-1]))
    pending = [item for item in planned if item.logged is None]
    gaps = _check([item.statement for item in pending], own, request)
    if session is not None and not dry_run:
        session.send(pending, as_is=request.as_is, waivers=request.waivers)
        planned = _write_proof(plan, session, request.location, proof_path)
    new = {item.id for item in pending}
    return Publication(
        name=request.name, version=request.version, publisher=None if session is None else session.name,
        content_root=None if measured.content_root is None else measured.content_root.hex(),
        files=tuple(file.name for file in measured.files), dry_run=dry_run, gaps=gaps, notes=tuple(notes.lines),
        proof=_name_proof(request.location) if proof_path is None else str(proof_path),
        attestations=tuple(_describe(item, is_new=item.id in new) for item in planned),
    )  # fmt: skip


@contextmanager
def _adapting_next_steps() -> Generator[None]:
    """Rewrite an error's suggested next step if it names options that ``publish`` does not have."""
    try:
        yield
    except OperatingError as error:
        step = _NEXT_STEPS.get(error.code)
        if error.code.startswith("DATA-") and "--" in error.next_step.replace("--no-answerable", ""):
            step = "name other data, or convert it to JSONL: publish reads datasets with the default options"
        if step is None:
            raise
        raise OperatingError(error.code, error.fact, step) from error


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


def _measure(request: _Request) -> ModelMeasurement:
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


def _choose_policy(given: StrPath | None, node: Setting) -> Path | None:
    """Return the trust policy for the node's log. A context's policy does not apply to another context's node."""
    policy = resolve_policy(given)
    if policy is None or (policy.source.startswith("context") and policy.source != node.source):
        return None
    return policy.path


def _choose_proof_path(request: _Request, given: StrPath | None) -> Path | None:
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


def _add_attestations(plan: ReleasePlan, request: _Request, datasets: ReleaseDatasets) -> None:
    """Add all attestations of the release to the plan."""
    measured = plan.measured
    plan.check_not_withdrawn()
    plan.check_version(request.description)
    cited_base = find_attested_base(request.base, plan.own)
    by_weights = request if cited_base is None else replace(request, base=None)
    provenance = _find_provenance(by_weights, measured, is_optional=plan.earlier is not None)
    provenance = cite_base(provenance, cited_base, request.base_publisher, plan)
    if request.data and provenance.journal is None:
        fact = "datasets are attested as inputs of a run, and this model has no recorded run"
        refuse("PUBLISH-01", fact, "leave out --data, or name the run with --run")
    if request.data and provenance.declares_data:
        refuse("PUBLISH-01", "the run already committed to its datasets when it was recorded", "leave out --data")
    records = provenance.records or datasets.project.path.parent / RECORDS_FOLDER
    folder = request.location.path
    if (request.data or request.results) and folder is not None and records.resolve().is_relative_to(folder.resolve()):
        fact = f"the datasets' secrets would be stored in {records}, inside the model's folder"
        refuse("PUBLISH-01", fact, "run the command from outside the model's folder")
    trained_on = [*provenance.inputs.datasets]
    trained_on += [index_input(where, records, request.on_progress, ignore_note) for where in request.data]
    cited = [datasets.cite(dataset, is_trained_on=True) for dataset in trained_on]
    plan.note_uncited(provenance.base_reference)
    parent = plan.add_run(provenance, cited if request.data else ())
    facts: dict[str, Any] = {"description": request.description}
    facts |= {} if request.main is None else {"evidence": (cite_main(measured, request.main),)}
    plan.add_model(provenance, parent, facts, is_named=request.names_lineage)
    if request.fingerprint and measured.tensors and (statement := _take_fingerprint(request, measured)) is not None:
        plan.statements.append(statement)
    for result in request.results:
        tested_on = index_input(result.dataset, records, request.on_progress, ignore_note)
        if not plan.has_result(result, datasets.name(tested_on)):
            same = find_same_records(
                result.dataset, trained_on
            )  # reuse the training dataset's root, so that the custody rules detect contamination
            plan.add_evaluation(result, datasets.cite(same or tested_on), request.harness)
    plan.add_release()
    plan.statements[:0] = datasets.statements


def _find_provenance(request: _Request, measured: ModelMeasurement, *, is_optional: bool) -> Provenance:
    """Find the model's training run and base model. If the release is already logged, their files may be missing."""

    def read(location: Location) -> ModelMeasurement:
        return measure(location, digests=("tensors",), skip=is_metadata, on_read=request.count_bytes(location))

    try:
        finder = ProvenanceFinder(request.location, measured, read, request.on_note)
        return finder.find(request.run, request.base, request.adapters)
    except OperatingError:
        if request.names_lineage or not is_optional:
            raise
        return Provenance()


def _take_fingerprint(request: _Request, measured: ModelMeasurement) -> Statement | None:
    from glasslog_lab._detection.fingerprint.attestations import make_fingerprint_attestation
    from glasslog_lab._detection.fingerprint.extraction import compute_fingerprint

    location = request.location
    try:
        taken = compute_fingerprint(location, main=request.main, on_read=request.count_bytes(location))
    except OperatingError as error:
        if error.code != "IMPRINT-01":
            raise
        cause = error.fact if measured.packing else "the model has too few large floating-point matrices"
        request.on_note(f"No fingerprint is published: {cause}.")
        return None
    if taken.root != measured.content_root:
        refuse("FILE-05", f"{location} changed while it was read")
    if taken.note:
        request.on_note(taken.note)
    return make_fingerprint_attestation(taken, request.name)


def _check(statements: Sequence[Statement], own: OwnEntries, request: _Request) -> tuple[str, ...]:
    """Check the planned attestations for secrets, typos and contradictions; return the lineage's remaining gaps."""
    if not request.as_is:
        GATE.check([encode_statement(statement, NEWEST) for statement in statements], request.waivers)
    problems = precheck(statements, own.author, own.lookup)
    if contradictions := [problem for problem in problems if problem.is_contradiction]:
        found = "; ".join(f"{problem.rule}: {problem.fact}" for problem in contradictions[:5])
        refuse("PUBLISH-04", f"nothing was sent, because a custody rule would fail. {found}")
    return tuple(dict.fromkeys(f"{problem.rule}: {problem.fact}" for problem in problems))


def _write_proof(
    plan: ReleasePlan, session: LogSession, location: Location, path: Path | None
) -> list[PlannedAttestation]:
    """Write the proof file, and return the attestations with their entries."""
    own = session.own
    assert own.lookup is not None, "only a dry run has no log"
    root, planned = plan.measured.content_root, compare_with_log(plan.statements, own)
    entries = [item.logged for item in planned if item.logged is not None]
    if len(entries) < len(planned):
        fact = "the node reports the attestations as published, but its log does not have them all"
        raise OperatingError(
            "PUBLISH-08", fact, None if own.publisher is None else f"see why with `{session.status_command}`"
        )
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
    if isinstance(predicate, Model) and predicate.format == RESTATED_FORMAT:
        kind = RESTATED_FORMAT
    elif isinstance(predicate, Evaluation):
        title = describe_evaluation(predicate)
    elif isinstance(predicate, Release):
        title = f"{predicate.purl}, {predicate.license}"
    index = None if planned.logged is None else planned.logged.index
    value = json.loads(to_json(planned.statement))
    return PublishedAttestation(kind, title, planned.id.hex(), index, is_new, value)
