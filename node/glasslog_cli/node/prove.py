"""``glasslog prove``: fetches the bundle of one entry."""

from __future__ import annotations

from enum import Enum
from pathlib import Path
from typing import Annotated
from urllib.parse import quote

import typer

from glasslog.bundle.disclosure import open_bundle
from glasslog.bundle.form import Bundle, is_dated
from glasslog.bundle.making import export_tlog_proof
from glasslog.errors import ProtocolError
from glasslog.sealing.openings import OPENINGS_BYTES_MAX, decode_openings, select_opening
from glasslog.sealing.sealed import FieldOpening, Opening, open_field
from glasslog_api.proving import make_from_log
from glasslog_cli.node.connection import CONFIG_HELP, TOKEN_HELP, URL_HELP, connect, find_policy
from glasslog_cli.output import print_json, print_line
from glasslog_host.commands import spell_command
from glasslog_host.errors import RequestError
from glasslog_host.files import read_small, write_whole

_UNSIGNED = "It carries no author signature: it shows what the log's quorum holds, not that the author signed it"
_LOG_HELP = "No node: a replica's folder, a mirror, a URL. ID is an index, a statement's id or AUTHOR/NUMBER."


_DATED = (
    "It has the entry's date. An older glasslog refuses such a bundle (BUNDLE-01): for its readers, add --format bundle"
)
_UNDATED = "The node is older and proves no dates: the bundle shows by when the entry was in the log, not its date"


class Form(Enum):
    """What a proof is written as: a bundle with or without the entry's date, or what C2SP has."""

    DATED_BUNDLE = "dated-bundle"
    BUNDLE = "bundle"
    TLOG_PROOF = "tlog-proof"


def command(  # noqa: PLR0913, PLR0917 - a command's options
    entry: Annotated[str, typer.Argument(metavar="ID", help="A log index, SUBMISSION, or SUBMISSION/POSITION.")],
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the bundle.")],
    config: Annotated[Path | None, typer.Option(help=CONFIG_HELP)] = None,
    url: Annotated[str | None, typer.Option(help=URL_HELP)] = None,
    token_file: Annotated[Path | None, typer.Option(help=TOKEN_HELP)] = None,
    log: Annotated[str | None, typer.Option("--in", metavar="PATH|URL", help=_LOG_HELP)] = None,
    opening: Annotated[
        Path | None, typer.Option(help="A file that opens the sealed entry; goes into the bundle.")
    ] = None,
    field: Annotated[str | None, typer.Option(help="With --opening of several fields: the one to show.")] = None,
    form: Annotated[
        Form,
        typer.Option("--format", help="bundle is without the date; tlog-proof is C2SP's, and has no author signature."),
    ] = Form.DATED_BUNDLE,
    leaf: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Also write the entry's bytes: a tlog-proof lacks them."),
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Fetch the bundle that proves one entry and its date: all that an offline verifier needs besides the policy.

    With --in it is made out of a copy of the log, without a node or a network.
    """
    submission, _, position = entry.partition("/")
    if entry.isdigit():
        path = f"/v1/bundles/{entry}"
    else:
        path = f"/v1/submissions/{quote(submission, safe='')}/bundles/{quote(position or '0', safe='')}"
    chosen = None if opening is None else _select_opening(opening, field)
    dated = form is Form.DATED_BUNDLE
    if log is None:
        with connect(config, url, token_file) as node:
            bundle = node.get(f"{path}?version=2" if dated else path).content
    else:
        bundle = make_from_log(log, entry, dated=dated)
    if chosen is not None:
        bundle = open_bundle(bundle, chosen)
    data = export_tlog_proof(bundle) if form is Form.TLOG_PROOF else bundle
    if leaf is not None:
        write_whole(leaf, Bundle.decode(bundle).entry)
    write_whole(output, data)
    if json:
        name = "tlog_proof" if form is Form.TLOG_PROOF else "bundle"
        print_json({name: str(output), "bytes": len(data), "dated": is_dated(data)})
    elif form is Form.TLOG_PROOF:
        print_line(f"{output}: {len(data)} bytes, a C2SP tlog-proof. {_UNSIGNED}; only a bundle shows that.")
    else:
        policy = find_policy(config)
        step = spell_command("verify", output, policy=policy or "POLICY")
        named = "" if policy else ", where POLICY is a file that says whose signatures you trust"
        print_line(f"{output}: {len(data)} bytes. Next: {step}{named}")
        if dated:
            print_line(_DATED if is_dated(data) else _UNDATED)


def _select_opening(path: Path, field: str | None) -> Opening:
    openings = decode_openings(read_small(path, OPENINGS_BYTES_MAX, "name a file that `glasslog opening` wrote"))
    try:
        return select_opening(openings, field)
    except ProtocolError as error:
        names = [open_field(each)[1][0] for each in openings if isinstance(each, FieldOpening)]
        step = f"name one with --field: {', '.join(names)}" if names else "leave --field out"
        raise RequestError(error.code, error.fact, step, status=0) from error
