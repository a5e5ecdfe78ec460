"""``glasslog attest run``: attest a training run from its journal (specs/protocol/custody.md)."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, cast

import typer

from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.training import TrainingRun
from glasslog_api.arguments import ignore_progress
from glasslog_api.attest.attestation_lookup import LookupSources
from glasslog_api.attest.references import References
from glasslog_artifacts.progress import show_stages
from glasslog_cli.attest.destination import Destination, publish_option, with_destination
from glasslog_cli.attest.model_role_options import EvaluatorOption, TeacherOption
from glasslog_cli.options import LookedUpIn, TrustedIn, location_option
from glasslog_cli.output import print_error
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder.attestations import PUBLISHABLE, RunDetails
from glasslog_lab.recorder.journal import list_journals

if TYPE_CHECKING:
    from glasslog_lab.derivation.tensor_reader import Weights


@with_destination
def attest_run(  # noqa: PLR0913  one parameter for each option
    *,
    path: Annotated[Path, typer.Argument(help="The run's journal, or a folder of journals.")],
    dataset: Annotated[
        list[str] | None, typer.Option(help="A training dataset, by attestation or records root.")
    ] = None,
    parent: Annotated[
        str | None,
        location_option("The base model: its attestation, its content root, or its weights.", metavar="MODEL"),
    ] = None,
    teacher: TeacherOption = None,
    evaluator: EvaluatorOption = None,
    publish: Annotated[list[str] | None, publish_option()] = None,
    follow: Annotated[
        bool, typer.Option("--follow", help="Send each segment as it ends, until all runs finish. Needs --spool.")
    ] = False,
    log: LookedUpIn = None,
    policy: TrustedIn = None,
    to: Destination,
) -> None:
    """Attest a training run and its segments from its journal.

    For a folder, every run is attested except ranks that duplicate rank 0 and models that took no step. With --parent,
    initial weights that are a cast, tied or adapted copy of the base model are attested as derived from it. Other
    models that the run loaded are named if they are public, and otherwise counted.

    A run that is already logged is not logged again. Nothing is sent if a custody rule would fail against the log.
    """
    from glasslog_api.publish.other_models import OtherModelsFinder, list_named_models
    from glasslog_api.publish.project_file import Project
    from glasslog_cli.attest.run_submission import RunSubmitter

    if unknown := [name for name in publish or [] if name not in PUBLISHABLE]:
        raise OperatingError("RECORD-08", f"{unknown[0]!r} cannot be published")
    places = to.find_sources(log, policy)
    datasets = tuple(resolve_references("datasets", dataset or (), places))
    cited, base = (None, None) if parent is None else _read_parent(_add_recorded_commit(parent, path), places)
    facts = RunDetails(publish=publish or (), datasets=datasets, parent=cited)
    named = list_named_models(Project.find(), teacher or (), evaluator or ())
    submitter = RunSubmitter(path, facts, base, to, places, OtherModelsFinder(named, print_error, ignore_progress))
    if not follow:
        submitter.send_all()
    elif to.spool is None or to.show_public or to.output is not None:
        raise OperatingError("RECORD-09", "--follow needs --spool, and excludes -o and --dry-run")
    else:
        submitter.follow()


def _add_recorded_commit(parent: str, path: Path) -> str:
    """Return a parent from the Hub with the commit that the runs at ``path`` recorded for it, if there is one."""
    from glasslog_api.publish.base_commit import add_recorded_commit
    from glasslog_lab.recorder.artifact_locations import read_inputs

    try:
        bases = [read_inputs(journal).base for journal in list_journals(path)]
    except OperatingError:  # with --follow, the run may not have begun
        return parent
    return add_recorded_commit(parent, (base.location for base in bases if base is not None))


def _read_parent(word: str, places: LookupSources) -> tuple[Resource, Weights | bytes]:
    """Return the reference to a run's base model, plus that model's weights or, failing that, its content root."""
    from glasslog_api.attest.attestation_lookup import find_statements
    from glasslog_api.attest.base_check import choose_cited_commit, cite_base_commit
    from glasslog_api.attest.run_input_hashing import measure_base
    from glasslog_api.publish.model_citation import add_proved_attestation
    from glasslog_artifacts.files.locations import is_url, resolve
    from glasslog_artifacts.weights.reading_versions import is_weights
    from glasslog_lab.derivation.tensor_reader import Weights

    path = Path(word)
    is_local = bool(word) and (os.path.isdir(path) or (os.path.isfile(path) and is_weights(path.name)))  # noqa: PTH112, PTH113  raise nothing
    if not (is_local or is_url(word)) or find_statements(word, places) is not None:
        (cited,) = resolve_references("parent", [word], places)
        return cited, cast("bytes", (cited.digest or {})[TENSORS])
    location = resolve(word, weights_only=True)
    with show_stages() as on_progress:
        root, measured = measure_base(location, on_progress)
    pin = choose_cited_commit(location, root, places)
    is_pinned = pin is not None and pin.kind == "model"
    cited = cite_base_commit(location, pin, root, places) if pin and is_pinned else Resource(digest={TENSORS: root})
    return add_proved_attestation(cited, word, places), Weights(location, measured)


def resolve_references(field: str, words: Sequence[str], places: LookupSources | None = None) -> list[Resource]:
    """Resolve a run's datasets or parent to their roots, with the attestation's id and author where known."""
    references, found = References(places or LookupSources(on_note=print_error)), list[Resource]()
    algorithm = RECORDS if field == "datasets" else TENSORS
    for word in words:
        for resource in references.refer(TrainingRun, field, word, many=field == "datasets", digits=algorithm):
            if algorithm not in (resource.digest or {}):
                raise OperatingError("RECORD-10", f"{word[:80]!r} does not resolve to a 32-byte root")
            digests = {key: value for key, value in (resource.digest or {}).items() if key in (algorithm, STATEMENT)}
            annotations = {key: value for key, value in (resource.annotations or {}).items() if key == "author"}
            found.append(Resource(digest=digests, annotations=annotations or None))  # a name may be a secret
    return found


def parse_digest(text: str, code: str, what: str) -> bytes:
    """Return the 32 bytes that ``text`` gives in hexadecimal, or raise the error ``code`` about ``what``."""
    try:
        digest = bytes.fromhex(text)
    except ValueError:
        digest = b""
    if len(digest) != 32:
        raise OperatingError(code, f"{what} {text[:80]!r} is not 32 bytes in hexadecimal")
    return digest
