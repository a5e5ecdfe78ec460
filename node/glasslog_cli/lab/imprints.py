"""``attest imprint`` and ``trace``: by what a changed copy of weights is found again (specs/imprints.md)."""

from __future__ import annotations

from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog_api.identifying import read_model
from glasslog_cli.lab.emit import Destination, check_destination, check_items, emit, with_destination
from glasslog_cli.lab.weights import FollowLinks, Main
from glasslog_cli.location_parameters import location_argument, location_option
from glasslog_cli.reading.find import LOG_HELP, POLICY_HELP
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files import read_small
from glasslog_host.installation import advise_extra
from glasslog_lab.locations import as_location
from glasslog_lab.progress import show_reading

if TYPE_CHECKING:
    from glasslog.statement import Statement
    from glasslog_lab.imprints.findings import Searched
    from glasslog_lab.imprints.judging import Traced
    from glasslog_lab.imprints.statements import LoggedImprint, LoggedImprints

EXIT_NOT_LINKED = 4


@with_destination
def attest_imprint(
    *,
    weights: Annotated[str, location_argument("A model: a file, a folder, or the index of its shards.")],
    name: Annotated[str | None, typer.Option(help="What its publisher calls it. [default: the path's name]")] = None,
    initial: Annotated[
        str | None, location_option("Its weights before the first step: their imprint as well.", metavar="FIRST")
    ] = None,
    seal: Annotated[
        Path | None, typer.Option(metavar="VAULT", help="Seal the imprint into this vault, with more signs.")
    ] = None,
    main: Main = None,
    follow_links: FollowLinks = False,
    to: Destination,
) -> None:
    """State signs of a model's largest matrices, by which `glasslog trace` finds it again, also if it was changed."""
    require_numpy()
    from glasslog_lab.imprints.statements import state_imprint
    from glasslog_lab.imprints.taking import PUBLIC, SEALED, take_imprint

    check_destination(to)
    if seal is not None and (to.node or to.spool):
        refuse("EMIT-02", "what is sealed is written to a file, and submitted from there", "give -o, and no --node")
    how: dict[str, Any] = {"dimensions": PUBLIC if seal is None else SEALED, "main": main, "follow": follow_links}
    with show_reading(location := as_location(weights, weights_only=True)) as on_read:
        made = take_imprint(location, on_read=on_read, **how)
    said = [state_imprint(made, name or made.measured.name)]
    if initial is not None:
        with show_reading(location := as_location(initial, weights_only=True)) as on_read:
            first = take_imprint(location, like={one.name for one in made.matrices}, on_read=on_read, **how)
        said.append(state_imprint(made, name or made.measured.name, first))
    if seal is None:
        emit(said, to)
    else:
        _seal(said, seal, to)


def _seal(statements: Sequence[Statement], vault: Path, to: Destination) -> None:
    """Seal each statement whole; the items for the node are written beside one another."""
    import json

    from glasslog.sealing.sealed import SEALED_ITEM
    from glasslog.statement import encode_statement
    from glasslog_cli.lab.sealing import seal_into
    from glasslog_host.showing import show_entry
    from glasslog_lab.sealing.vault import Vault

    check_items([encode_statement(one) for one in statements], to)
    if to.show_public:
        for _ in statements:
            typer.echo("\n  ".join(show_entry(SEALED_ITEM + bytes(66), to.author)))
        return
    output, opened, written = to.output or Path("imprint.sealed"), Vault.open(vault), list[dict[str, str]]()
    for number, statement in enumerate(statements):
        place = output if not number else output.with_name(f"{output.stem}-initial{output.suffix}")
        entry, step = seal_into(opened, statement, place)
        written.append({"id": entry, "item": str(place)})
        if not to.as_json:
            typer.echo(f"sealed as {entry}. Next: {step}")
    if to.as_json:
        typer.echo(json.dumps({"sealed": written}))


@with_destination
def trace(  # noqa: PLR0913  Typer's manner: an option is an argument
    *,
    suspect: Annotated[str, location_argument("The weights that are examined.")],
    log: Annotated[str, typer.Option("--in", metavar="PATH|URL", help=LOG_HELP)],
    policy: Annotated[Path | None, typer.Option(help=POLICY_HELP)] = None,
    public: Annotated[
        list[str] | None,
        location_option("A public model, older than the imprints (repeatable).", metavar="WEIGHTS"),
    ] = None,
    rebuilt: Annotated[
        str | None,
        location_option("With --run: initial weights that you rebuilt from the seed of that run.", metavar="FIRST"),
    ] = None,
    run: Annotated[
        Path | None, typer.Option(metavar="JOURNAL", help="With --rebuilt: that run's journal, which has its seed.")
    ] = None,
    opened: Annotated[
        list[Path] | None, typer.Option(metavar="BUNDLE", help="A sealed imprint with its opening; again for more.")
    ] = None,
    examiner: Annotated[str, typer.Option(help="Who examines.")] = "the author of this statement",
    main: Main = None,
    follow_links: FollowLinks = False,
    to: Destination,
) -> None:
    """Compare weights with every imprint in a log, and state what comes out: a lead at best.

    Status: 0 linked, 1 the log is broken, 2 not read whole, 3 linked, but whose log it is cannot be said, 4 not linked.
    """
    require_numpy()
    from glasslog.predicates.schema import dump_record
    from glasslog.predicates.values import Organisation
    from glasslog_lab.imprints.findings import (
        Suspect,
        state_findings,
        tell_limits,
        tell_none,
        tell_outcome,
        tell_reasons,
    )
    from glasslog_lab.imprints.tracing import trace_weights
    from glasslog_lab.weights.sides import require_tensors

    check_destination(to)
    with as_operating():
        dump_record(Organisation(name=examiner))  # so that it is known now whether a finding can name it
    imprints, searched, committed, status = _search(log, policy, opened or (), rebuilt, run)
    examined, *older = (as_location(word, weights_only=True) for word in (suspect, *(public or ())))
    first = None if rebuilt is None else as_location(rebuilt, weights_only=True)
    measured, traced = trace_weights(
        examined, imprints, public=older, rebuilt=first, committed=committed, main=main, follow=follow_links,
        show=show_reading,
    )  # fmt: skip
    whom = Suspect(measured.name, require_tensors(examined, measured), examiner)
    told = [(one, [tell_outcome(one), *tell_reasons(one, searched, whom)]) for one in traced if one.matching]
    used = describe_policy(policy)
    unread = measured.packing and f"Not compared: {measured.packing}. Dequantize the model and trace that."
    if not to.as_json:
        outcomes = ["\n  ".join(lines) for _, lines in told] or [tell_none(traced, searched)]
        typer.echo("\n".join([*outcomes, *tell_limits(traced), *filter(None, [unread]), used.line]), err=True)
    beside = {"trace": [_describe(one, lines) for one, lines in told], "trust_policy": used.to_value()}
    emit(state_findings(traced, searched, whom), to, beside=beside | ({"not_compared": unread} if unread else {}))
    is_linked = any(one.outcome == "linked" for one in traced)
    raise typer.Exit(status if is_linked or status not in (0, 3) else EXIT_NOT_LINKED)


def _search(
    log: str, policy: Path | None, opened: Sequence[Path], rebuilt: str | None, run: Path | None
) -> tuple[LoggedImprints, Searched, set[tuple[str, bytes]], int]:
    """Return the imprints of a log, what it is, whose first weights were rebuilt, and the status of its audit."""
    from glasslog.audit import Verdict
    from glasslog.errors import ProofError
    from glasslog.predicates.imprint import Imprint
    from glasslog_cli.reading.audit import run_audit
    from glasslog_lab.imprints.findings import Searched
    from glasslog_lab.imprints.statements import list_imprints
    from glasslog_lab.imprints.tracing import list_committed
    from glasslog_lab.recorder.journal import read_journal
    from glasslog_reader.auditing.auditor import open_auditor

    with as_operating():  # a broken bundle is no broken log
        shown = {one.index: one for one in [_read_opened(each, policy) for each in opened]}
    if (rebuilt is None) is not (run is None):
        fact = "first weights and the journal of the run that began with them are of use only together"
        refuse("IMPRINT-03", fact, "give both --rebuilt FIRST and --run JOURNAL, or neither")
    begun = None if rebuilt is None or run is None else (read_model(rebuilt), read_journal(run).chain.start)
    with open_auditor(log=log) as auditor:
        claims = auditor.claims()
        report, _ = run_audit(log, policy, (), claims, auditor=auditor)
        if report.verdict is Verdict.BROKEN:
            raise ProofError("IMPRINT-02", f"{log} is not what its authors signed")
        for one in claims.every(Imprint):
            shown.pop(one.index, None)  # it was never sealed
        imprints, sealed = list_imprints(claims, shown.values()), claims.sealed_entries - len(shown)
        committed = set[tuple[str, bytes]]() if begun is None else list_committed(claims, *begun)
    authors = {one.index: one.author for one in imprints.trained}
    searched = Searched(
        report.origin or log,
        report.size,
        report.root,
        report.status == 0,
        authors,
        imprints.strange,
        sealed,
        is_whole=not report.is_partial,
    )
    return imprints, searched, committed, report.status


def _read_opened(path: Path, policy: Path | None) -> LoggedImprint:
    """Return the sealed imprint that a bundle opens, verified."""
    from glasslog.bundle.form import BUNDLE_BYTES_MAX
    from glasslog.bundle.verifying import verify_bundle
    from glasslog.predicates.imprint import Imprint
    from glasslog_lab.imprints.statements import read_logged
    from glasslog_reader.files import load_policy

    if policy is None:
        refuse("VERIFY-02", "--opened needs --policy: a bundle is verified before it is believed")
    shown = verify_bundle(read_small(path, BUNDLE_BYTES_MAX), load_policy(policy))
    if shown.statement is None or shown.statement["predicateType"] != Imprint.type_uri():
        refuse("IMPRINT-04", f"{path} opens no imprint")
    return read_logged(shown.statement, shown.index, shown.author) or refuse("IMPRINT-04", f"{path} has other signs")


def _describe(traced: Traced, lines: Sequence[str]) -> dict[str, Any]:
    """Return how a suspect compares with an imprint, for programs."""
    return {
        "index": traced.imprint.index,
        "author": traced.imprint.author,
        "name": traced.imprint.name,
        "root": traced.imprint.root.hex(),
        "outcome": traced.outcome,
        "compared": traced.compared,
        "matching": traced.matching,
        "left": traced.left,
        "hits": traced.hits,
        "struck": [{"reason": one.reason, "by": one.by or None, "index": one.index} for one in traced.struck],
        "named": [one.index for one in traced.named],
        "lines": list(lines),
    }


def require_numpy() -> None:
    """Refuse to begin without NumPy.

    Raises:
        OperatingError: EXTRA-01.
    """
    if find_spec("numpy") is None:
        raise OperatingError("EXTRA-01", "imprints need NumPy, which is not installed", advise_extra("detect"))
