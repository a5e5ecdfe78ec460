"""``glasslog watermark measure``: measure a suspect before the key is revealed (B13, WW8)."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog_artifacts.files.locations import is_url, mask_credentials
from glasslog_artifacts.progress import show_steps
from glasslog_cli.attest.destination import Destination, check_destination, check_items, emit, with_destination
from glasslog_cli.options import ApiTokenFile, location_argument, location_option, with_headings, with_options
from glasslog_cli.output import print_error, print_json, print_line, print_result
from glasslog_cli.watermark.trace_weights import WeightOptions, measure_weights, name_finding_file
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command

if TYPE_CHECKING:
    from glasslog.detection.watermark.token_pair_score_table import Table
    from glasslog.encoding.statement import Statement

_ID = re.compile("[0-9a-f]{64}")


_OfOption = Annotated[
    str | None,
    location_option(
        "For a file of outputs: the model that produced them. A content root or attestation file also works.",
        metavar="MODEL",
    ),
]
_LogOption = Annotated[
    bool,
    typer.Option(
        "--attest",
        help="Attest the measurement. Only a measurement logged before the secret is revealed counts.",
    ),
]
_WatermarkIdOption = Annotated[
    str | None,
    typer.Option(
        "--watermark",
        metavar="ID",
        help="With --attest: the id of the attestation that announced the watermark.",
    ),
]
_PlanOption = Annotated[
    Path | None,
    typer.Option(metavar="FOLDER", help="A text watermark's test plan, which fixes what is measured and how."),
]
_ReferenceOption = Annotated[
    str | None,
    location_option(
        "The baseline: the suspect's nearest ancestor that predates the key, or a reference from the plan."
    ),
]


def _with_weight_options(command: Callable[..., None]) -> Callable[..., None]:
    return with_options(command, "weights", WeightOptions)


@with_headings({"Weight watermark": "master source independent"})
@with_destination
@_with_weight_options
def measure(  # noqa: PLR0913 - a command's options
    *,
    suspect: Annotated[
        str, location_argument("A model, its Hub name, its API's HTTP address, or a local file of its outputs.")
    ],
    plan: _PlanOption = None,
    reference: _ReferenceOption = None,
    output: Annotated[Path, typer.Option("--output", "-o", metavar="TABLE", help="Where to write the measurement.")],
    as_text: Annotated[
        bool, typer.Option("--text", help="Use only generated text, even if probabilities are available.")
    ] = False,
    model: Annotated[
        str | None, typer.Option(metavar="NAME", help="For an HTTP address: the model's name on that server.")
    ] = None,
    interface_token: ApiTokenFile = None,
    of: _OfOption = None,
    log: _LogOption = False,
    watermark_id: _WatermarkIdOption = None,
    examiner: Annotated[
        str | None, typer.Option(metavar="NAME", help="With --attest: the organisation that measured.")
    ] = None,
    vault: Annotated[
        Path | None,
        typer.Option(metavar="FOLDER", help="With --attest: seal the attestation in this vault until the test."),
    ] = None,
    weights: WeightOptions,
    to: Destination,
) -> None:
    """Measure a suspect model, for a later watermark test.

    This needs no key, and shows nothing until the owner reveals a secret. With --attest but no --node or --spool, the
    attestation is written beside the measurement.

    For the SynthID-Text watermark, give --plan. The table has the suspect's token preferences. Its outputs are saved
    beside the table, so anyone can recompute it. To log a table later, give it in place of the suspect.

    For the weight watermark, give --master. The file has what distinguishes the suspect's weights from the master's.
    """
    check_destination(to, output)
    if weights.master is not None:
        for_text = {"plan": plan, "reference": reference, "text": as_text, "model": model, "of": of}
        _check_weight_options(weights, for_text | {"api-token-file": interface_token, "watermark": watermark_id})
        _measure_weights(suspect, weights, output, _find_examiner(weights, examiner, vault, to, attests=log), vault, to)
        return
    if plan is None or weights.source is not None or weights.independent:
        fact = "neither --plan nor --master is given" if plan is None else "--source and --independent need --master"
        refuse("COINS-34", fact, "give --plan FOLDER for a text watermark, or --master MODEL for a weight watermark")
    if log:
        _check_named(watermark_id, examiner)
    masked = mask_credentials(suspect) if is_url(suspect) else suspect
    name, table = model or Path(masked).name, _read_table(Path(suspect))
    root, name = (None, name) if of is None else _find_model(of, masked, is_table=table is not None)
    if table is not None:
        name = "suspect"  # a table identifies the suspect only by digest
    else:
        table = _measure(suspect, plan, reference, output, model, interface_token, root, as_text=as_text)
    write_output(output, data := table.encode())
    if not to.as_json:
        where = f", measured at {places:,} positions" if isinstance(places := table.about.get("places"), int) else ""
        print_error(f"{output}: {len(table):,} token pairs{where}")
    shown = {"table": str(output), "sha256": sha256(data).hexdigest(), "pairs": len(table), **table.about}
    if log:
        statement = _make_pending_finding(table, data, name, str(watermark_id), str(examiner))
        _attest(statement, output, to, shown) if vault is None else _seal(statement, output, vault, to, shown)
        if not to.as_json and not to.show_public:
            _print_next_steps(output, str(watermark_id), is_sealed=vault is not None)
    elif to.as_json:
        print_json(shown)
    else:
        _print_logging_step(output, plan, watermark_id or "ID", examiner or "NAME")


def _check_weight_options(weights: WeightOptions, for_text: Mapping[str, object]) -> None:
    for name in (name for name, value in for_text.items() if value):
        refuse("COINS-34", f"--{name} is for a text watermark, and --master for a weight watermark", "leave one out")
    if weights.independent and not (weights.source or "").strip():
        refuse("COINS-34", "--independent needs --source", "add --source with where and when you obtained the suspect")


def _find_examiner(
    weights: WeightOptions, examiner: str | None, vault: Path | None, to: Destination, *, attests: bool
) -> str | None:
    """Return who attests, if anybody. No option is ignored, because a residual file cannot be attested later (WW8)."""
    given: dict[str, object] = {"source": weights.source, "examiner": examiner, "vault": vault}
    given |= {"node": to.node, "spool": to.spool, "dry-run": to.show_public}
    for name in (name for name, value in given.items() if value and not attests and name not in to.from_environment):
        refuse("COINS-34", f"--{name} needs --attest", f"add --attest and --examiner NAME, or leave --{name} out")
    if attests and not examiner:
        refuse("COINS-34", "--attest needs an examiner", "add --examiner with your organisation's name")
    if vault is not None and to.show_public:
        refuse("COINS-34", "--dry-run shows what becomes public, and --vault seals all of it", "leave one out")
    return examiner if attests else None


def _measure_weights(
    suspect: str, weights: WeightOptions, output: Path, examiner: str | None, vault: Path | None, to: Destination
) -> None:
    """Measure for the weight watermark, and attest that unless ``examiner`` is None."""
    if examiner is not None and vault is not None:
        from glasslog_lab.sealing.vault import Vault

        Vault.open(vault)  # before the slow part
    shown, statement = measure_weights(suspect, weights, output, examiner, to)
    if statement is None:
        step = format_command("watermark", "precheck", output, vault="VAULT")
        lines = [f"Next, if you are the owner: {step}", "An examiner needs --attest, or its measurement proves nothing"]
        print_result(shown, lines, json=to.as_json)
        return
    if vault is None:  # the file lets `log submit` repeat a failed submission
        _attest(statement, output, replace(to, output=name_finding_file(output)), shown)
    else:
        _seal(statement, output, vault, to, shown)
    if not to.as_json and not to.show_public:
        pending = None if vault is None else "BUNDLE"
        step = format_command("watermark", "test", output, log="LOG", policy="POLICY", case="CASE", pending=pending)
        print_line("Once it is in the log, ask the owner for a case file, from `glasslog watermark reveal`")
        print_line(f"Then test it, replacing the words in capitals: {step}")


def _check_named(watermark_id: str | None, examiner: str | None) -> None:
    if watermark_id is None or not _ID.fullmatch(watermark_id) or not examiner:
        fact = "--attest needs the watermark's id and an examiner"
        refuse("COINS-22", fact, "add --watermark ID, which you get from the watermark's owner, and --examiner NAME")


def _print_logging_step(table: Path, plan: Path, watermark_id: str, examiner: str) -> None:
    step = format_command(
        "watermark", "measure", table, "--attest", plan=plan, output=table, watermark=watermark_id, examiner=examiner
    )
    print_line(f"Next: log it before the secret is revealed, or it proves nothing: {step}")
    print_line("ID is the watermark's id, which you get from its owner; NAME is your organisation")


def _read_table(path: Path) -> Table | None:
    """Return the measurement table in a file, or None if the path is not a table."""
    from glasslog.detection.watermark.token_pair_score_table import TABLE_BYTES_MAX, TABLE_HEADS, Table
    from glasslog_reader.trust_files import about_file

    if not path.is_file():
        return None
    with path.open("rb") as file:
        if file.read(len(TABLE_HEADS[0])) not in TABLE_HEADS:
            return None
    with about_file(path):
        return Table.decode(read_small(path, TABLE_BYTES_MAX))


def _find_model(of: str, suspect: str, *, is_table: bool) -> tuple[bytes, str]:
    """Return the content root and name of the model that produced a file of outputs."""
    from glasslog_lab.detection.watermark.plan_settings import find_given_model

    if is_table or not Path(suspect).is_file():
        refuse("COINS-22", f"--of needs a file of outputs, and {suspect} is not one", "leave --of out")
    root, name = find_given_model(of, "--of")
    return bytes.fromhex(root), name or "suspect"


def _measure(
    suspect: str,
    plan: Path,
    reference: str | None,
    output: Path,
    model: str | None,
    token: Path | None,
    root: bytes | None,
    *,
    as_text: bool,
) -> Table:
    from glasslog_artifacts.files.digest_cache import open_user_cache
    from glasslog_lab.detection.watermark.api_client import read_token
    from glasslog_lab.detection.watermark.measurement_plan import read_plan
    from glasslog_lab.detection.watermark.suspect_measurement import SuspectMeasurement

    with show_steps() as steps:
        return SuspectMeasurement(
            read_plan(plan),
            suspect,
            reference,
            output.with_name(f"{output.name}.answers.jsonl"),
            as_text=as_text,
            model=model,
            token=None if token is None else read_token(token),
            root=root,
            cache=open_user_cache(),
            note=print_error,
            steps=steps,
        ).measure()


def _make_pending_finding(table: Table, data: bytes, name: str, watermark_id: str, examiner: str) -> Statement:
    """Return the attestation that commits to a measurement table before the watermark's secret is revealed."""
    from glasslog.detection.watermark.finding import make_pending
    from glasslog.predicates.field_types import Organisation, Resource
    from glasslog_host.version import NAME, read_version

    program, by = Resource(name=f"{NAME} {read_version()}"), Organisation(name=examiner)
    with as_operating():
        return make_pending(
            table, sha256(data).digest(), name, bytes.fromhex(watermark_id), examiner=by, program=program
        )


def _attest(statement: Statement, table: Path, to: Destination, shown: dict[str, Any]) -> None:
    """Send the measurement's attestation to its destination, or else write it beside the measurement table."""
    beside = to.node is None and to.spool is None and not to.show_public
    emit([statement], replace(to, output=name_finding_file(table)) if beside else to, beside={"measured": shown})


def _seal(statement: Statement, table: Path, vault: Path, to: Destination, shown: dict[str, Any]) -> None:
    """Hide the measurement's attestation behind a commitment, so that nobody learns the suspect before the test."""
    from glasslog.encoding.statement import encode_statement
    from glasslog_cli.vault import seal_into
    from glasslog_lab.sealing.vault import Vault

    check_items([encode_statement(statement)], to)
    sealed = table.with_name(f"{table.name}.finding.sealed")
    name, step = seal_into(Vault.open(vault), statement, sealed, replace=True)
    if to.as_json:
        print_json({"measured": shown, "id": name, "item": str(sealed)})
        return
    print_line(f"sealed as {name}. Next: {step}")
    opening = format_command("vault", "reveal", name, vault=vault, output="pending.opening")
    print_line(f"To reveal it for the test: {opening}")


def _print_next_steps(table: Path, watermark_id: str, *, is_sealed: bool) -> None:
    unlogged, pending = is_sealed or None, "BUNDLE" if is_sealed else None
    opening = format_command(
        "watermark",
        "reveal",
        watermark_id,
        log="LOG",
        policy="POLICY",
        opening="OPENING",
        output="CASE",
        unlogged=unlogged,
    )
    testing = format_command("watermark", "test", table, log="LOG", policy="POLICY", case="CASE", pending=pending)
    print_line(f"Once it is in the log, the watermark's owner reveals the secret: {opening}")
    print_line(f"Then test the table: {testing}")
    print_line(
        "LOG is the log's address or a copy, POLICY its trust policy; the other capitals are files written on the way"
    )
