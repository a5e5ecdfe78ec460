"""``glasslog coins measure``: a suspect's table, entered in the log before a secret is opened (specs/coins.md, B13)."""

from __future__ import annotations

import re
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog_cli.lab.emit import Destination, check_destination, check_items, emit, with_destination
from glasslog_cli.location_parameters import location_argument, location_option
from glasslog_cli.output import print_json
from glasslog_host.commands import spell_command
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files import read_small, write_whole
from glasslog_lab.locations import is_url, mask_credentials
from glasslog_lab.progress import show_steps

if TYPE_CHECKING:
    from glasslog.detection.table import Table
    from glasslog.statement import Statement

_ID = re.compile("[0-9a-f]{64}")


@with_destination
def measure(  # noqa: PLR0913 - a command's options
    *,
    suspect: Annotated[
        str,
        location_argument("A model, also by its Hub name or its API's HTTP address; or a local file of its outputs."),
    ],
    plan: Annotated[Path, typer.Option(metavar="FOLDER", help="The owner's plan: what is measured, and how.")],
    reference: Annotated[
        str | None,
        location_option(
            "The model to compare with: its nearest ancestor that is older than the key, or one of the plan."
        ),
    ] = None,
    output: Annotated[Path, typer.Option("--output", "-o", metavar="TABLE", help="Where to write what was measured.")],
    as_text: Annotated[
        bool, typer.Option("--text", help="Measure by what it writes alone, though more is at hand.")
    ] = False,
    model: Annotated[str | None, typer.Option(metavar="NAME", help="With an address: the model's name there.")] = None,
    interface_token: Annotated[
        Path | None, typer.Option(metavar="FILE", help="With an address: the file of the token that lets you in.")
    ] = None,
    of: Annotated[
        str | None,
        location_option(
            "With a file of answers: the model that gave them, also by content root or statement.", metavar="MODEL"
        ),
    ] = None,
    log: Annotated[
        bool, typer.Option("--log", help="State what was measured: only what is logged before the opening counts.")
    ] = False,
    coins: Annotated[
        str | None, typer.Option(metavar="ID", help="With --log: the `coins` statement that it is to be tested by.")
    ] = None,
    examiner: Annotated[
        str | None, typer.Option(metavar="NAME", help="With --log: who measured, an organisation.")
    ] = None,
    vault: Annotated[
        Path | None, typer.Option(metavar="FOLDER", help="With --log: seal the statement, to be opened for the test.")
    ] = None,
    to: Destination,
) -> None:
    """Measure which words a suspect prefers. That takes no secret, and shows nothing until one is opened.

    What a suspect answers is kept beside the table, so that anybody can measure again from it. To log a table later,
    name it in the suspect's place. With --log, and without --node or --spool, the statement is written beside it.
    """
    check_destination(to, output)
    if log:
        _check_named(coins, examiner)
    masked = mask_credentials(suspect) if is_url(suspect) else suspect
    name, table = model or Path(masked).name, _read_table(Path(suspect))
    root, name = (None, name) if of is None else _find_model(of, masked, is_table=table is not None)
    if table is not None:
        name = "suspect"  # a table knows it by digest alone
    else:
        table = _measure(suspect, plan, reference, output, model, interface_token, root, as_text=as_text)
    write_whole(output, data := table.encode())
    if not to.as_json:
        typer.echo(f"{output}: {len(table):,} pairs, measured at {table.about['places']:,} places", err=True)
    shown = {"table": str(output), "sha256": sha256(data).hexdigest(), "pairs": len(table), **table.about}
    if log:
        statement = _state(table, data, name, str(coins), str(examiner))
        _log(statement, output, to, shown) if vault is None else _seal(statement, output, vault, to, shown)
        if not to.as_json and not to.show_public:
            _tell_next(output, str(coins), is_sealed=vault is not None)
    elif to.as_json:
        print_json(shown)
    else:
        _tell_logging(output, plan, coins or "ID", examiner or "NAME")


def _check_named(coins: str | None, examiner: str | None) -> None:
    if coins is None or not _ID.fullmatch(coins) or not examiner:
        fact = "--log needs the id of a `coins` statement, and who measured"
        refuse("COINS-22", fact, "add --coins ID, which the secret's owner tells you, and --examiner NAME")


def _tell_logging(table: Path, plan: Path, coins: str, examiner: str) -> None:
    step = spell_command("coins", "measure", table, "--log", plan=plan, output=table, coins=coins, examiner=examiner)
    typer.echo(f"Next: log it before the secret is opened. Later it proves nothing: {step}")
    typer.echo("ID is the `coins` statement of the secret, which its owner tells you; NAME is your organisation")


def _read_table(path: Path) -> Table | None:
    """Return the table that stands in a suspect's place; None where it is something else."""
    from glasslog.detection.table import TABLE_BYTES_MAX, TABLE_HEAD, Table
    from glasslog_reader.files import about_file

    if not path.is_file():
        return None
    with path.open("rb") as file:
        if file.read(len(TABLE_HEAD)) != TABLE_HEAD:
            return None
    with about_file(path):
        return Table.decode(read_small(path, TABLE_BYTES_MAX))


def _find_model(of: str, suspect: str, *, is_table: bool) -> tuple[bytes, str]:
    """Return content root and name of the model whose answers are in a file: the log knows a model by its root."""
    from glasslog_lab.coins.settings import find_given_model

    if is_table or not Path(suspect).is_file():
        refuse("COINS-22", f"--of says whose answers a file has, and {suspect} is no such file", "leave --of out")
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
    from glasslog_lab.cache import Cache, find_cache_folder
    from glasslog_lab.coins.asking import read_token
    from glasslog_lab.coins.plan import read_plan
    from glasslog_lab.coins.suspects import Measuring

    with show_steps() as steps:
        return Measuring(
            read_plan(plan),
            suspect,
            reference,
            output.with_name(f"{output.name}.answers.jsonl"),
            as_text=as_text,
            model=model,
            token=None if token is None else read_token(token),
            root=root,
            cache=Cache(find_cache_folder()),
            note=lambda words: typer.echo(words, err=True),
            steps=steps,
        ).measure()


def _state(table: Table, data: bytes, name: str, coins: str, examiner: str) -> Statement:
    """Return the finding that fixes a table before the secret is opened."""
    from glasslog.detection.finding import make_pending
    from glasslog.predicates.values import Organisation, Resource
    from glasslog_host.version import NAME, read_version

    program, by = Resource(name=f"{NAME} {read_version()}"), Organisation(name=examiner)
    with as_operating():
        return make_pending(table, sha256(data).digest(), name, bytes.fromhex(coins), examiner=by, program=program)


def _log(statement: Statement, table: Path, to: Destination, shown: dict[str, Any]) -> None:
    """State the measurement where the options say, or beside the table."""
    stated = table.with_name(f"{table.name}.finding.json")
    beside = to.node is None and to.spool is None and not to.show_public
    emit([statement], replace(to, output=stated) if beside else to, beside={"measured": shown})


def _seal(statement: Statement, table: Path, vault: Path, to: Destination, shown: dict[str, Any]) -> None:
    """Seal the statement, to be submitted from beside the table: nobody learns who is suspected before the test."""
    from glasslog.statement import encode_statement
    from glasslog_cli.lab.sealing import seal_into
    from glasslog_lab.sealing.vault import Vault

    check_items([encode_statement(statement)], to)
    sealed = table.with_name(f"{table.name}.finding.sealed")
    name, step = seal_into(Vault.open(vault), statement, sealed, replace=True)
    if to.as_json:
        print_json({"measured": shown, "id": name, "item": str(sealed)})
        return
    typer.echo(f"sealed as {name}. Next: {step}")
    opening = spell_command("opening", name, vault=vault, output="pending.opening")
    typer.echo(f"For the test you open it again: {opening}")


def _tell_next(table: Path, coins: str, *, is_sealed: bool) -> None:
    unlogged, pending = is_sealed or None, "BUNDLE" if is_sealed else None
    opening = spell_command(
        "coins", "open", coins, log="LOG", policy="POLICY", opening="OPENING", output="CASE", unlogged=unlogged
    )
    testing = spell_command("coins", "test", table, log="LOG", policy="POLICY", opened="CASE", pending=pending)
    typer.echo(f"Once it is in the log, the secret's owner opens the secret for this case: {opening}")
    typer.echo(f"Then you test the table: {testing}")
    typer.echo(
        "LOG is a copy of the log or its address, POLICY its policy; the other words in capitals are files made then"
    )
