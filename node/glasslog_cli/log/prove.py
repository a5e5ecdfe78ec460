"""``glasslog log prove``: fetch the proof bundle of an entry."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from enum import Enum
from pathlib import Path
from typing import Annotated
from urllib.parse import quote

import typer

from glasslog.bundle.builder import export_tlog_proof
from glasslog.bundle.encoding import Bundle, PublisherBundle, entry_bundle, is_dated
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog_api.proof_bundles import make_from_log, make_witnessed_tlog_proof
from glasslog_cli.node.client import NodeClient, connect, find_policy, locate, split_location
from glasslog_cli.options import JsonFlag, NodeLocation, TokenOption, location_option
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_host.contexts import resolve_publisher
from glasslog_host.errors import OperatingError, RequestError, refuse
from glasslog_host.files.output_files import write_output
from glasslog_host.http.client_errors import ClientError
from glasslog_host.shell_commands import format_command

_UNSIGNED = "It shows that a quorum logged the entry, but not that the author signed it"
_LOG_HELP = (
    "Build the proof from a copy of the log instead of asking a node. ID is then a log index, an attestation id, "
    "AUTHOR/NUMBER, or latest for the newest entry."
)


_LatestType = Annotated[
    str | None, typer.Option("--type", metavar="TYPE", help="With the ID latest: only this type, such as finding.")
]
_LatestSubject = Annotated[
    str | None,
    location_option("With the ID latest: only attestations about this digest or model.", metavar="MODEL|DIGEST"),
]


class ProofFormat(Enum):
    """The format of a proof: a bundle with or without the entry's date, or a C2SP tlog-proof."""

    DATED_BUNDLE = "dated-bundle"
    BUNDLE = "bundle"
    TLOG_PROOF = "tlog-proof"


def command(  # noqa: PLR0913, PLR0917 - a command's options
    entry: Annotated[str, typer.Argument(metavar="ID", help="A log index, SUBMISSION, or SUBMISSION/POSITION.")],
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the bundle.")],
    node_location: NodeLocation = None,
    token_file: TokenOption = None,
    log: Annotated[str | None, typer.Option("--log", metavar="PATH|URL", help=_LOG_HELP)] = None,
    opening: Annotated[
        Path | None,
        typer.Option(help="The file that reveals a committed entry (its opening), to include in the bundle."),
    ] = None,
    field: Annotated[str | None, typer.Option(help="If --opening has several fields: the field to reveal.")] = None,
    form: Annotated[
        ProofFormat,
        typer.Option(
            "--format",
            help="dated-bundle proves the entry's date; bundle does not; tlog-proof is the C2SP format, without the "
            "author's signature.",
        ),
    ] = ProofFormat.DATED_BUNDLE,
    leaf: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Also write the entry's bytes, which a tlog-proof does not contain."),
    ] = None,
    kind: _LatestType = None,
    subject: _LatestSubject = None,
    json: JsonFlag = False,
) -> None:
    """Fetch the bundle that proves an entry and its date.

    The bundle and a trust policy are enough to verify the entry offline.
    """
    config, url = split_location(node_location)
    entry = _resolve_latest(entry, log, kind, subject)
    submission, _, position = entry.partition("/")
    if entry.isdigit():
        path = f"/v1/bundles/{entry}"
    else:
        path = f"/v1/submissions/{quote(submission, safe='')}/bundles/{quote(position or '0', safe='')}"
    add_opening = _read_opening(opening, field)
    dated = form is ProofFormat.DATED_BUNDLE
    if log is None and url is not None and not entry.isdigit() and resolve_publisher(url) is not None:
        log = url  # a sponsor knows neither a publisher's submission keys nor its attestations' ids
    if log is None:
        with connect(config, url, token_file, starts=True) as node:
            bundle = _fetch(node, f"{path}?version=2" if dated else path, entry)
            address = locate(config, url, None, write=False)[0]
            if ENVELOPE_TYPE.encode() in bundle:
                bundle = _extend(bundle, address, dated=dated)
            data = _encode(add_opening(bundle), form, address)
    else:
        bundle = make_from_log(log, entry, dated=dated)
        data = _encode(add_opening(bundle), form, log)
    if leaf is not None:
        write_output(leaf, entry_bundle(bundle).entry)
    write_output(output, data)
    if json:
        name = "tlog_proof" if form is ProofFormat.TLOG_PROOF else "bundle"
        print_json({name: str(output), "bytes": len(data), "dated": is_dated(data)})
    elif form is ProofFormat.TLOG_PROOF:
        print_line(f"{output}: {len(data)} bytes, a C2SP tlog-proof. {_UNSIGNED}; only a bundle shows that.")
    else:
        policy = find_policy(config)
        step = format_command("verify", output, policy=policy or "POLICY")
        named = "" if policy else ", where POLICY is your trust policy file"
        print_line(f"{output}: {len(data)} bytes. Next: {step}{named}")


def _encode(bundle: bytes, form: ProofFormat, log: str) -> bytes:
    """Return a bundle in a format. A tlog-proof is verified alone, so it needs the witnesses' cosignatures (N9)."""
    if form is not ProofFormat.TLOG_PROOF:
        return bundle
    try:
        witnessed = make_witnessed_tlog_proof(log, bundle)
    except OperatingError as error:
        print_error(f"warning: the proof has no witness's cosignature: {error.fact} ({error.code})")
        witnessed = None
    return witnessed or export_tlog_proof(bundle)


def _fetch(node: NodeClient, path: str, entry: str) -> bytes:
    try:
        return node.get(path).body
    except ClientError as error:
        if entry != "latest" or error.code != "HTTP-10":
            raise
        fact = "the node has no submission with the key latest"
        raise RequestError(error.code, fact, "for a log's newest entry, add --log LOG", status=error.status) from error


def _resolve_latest(entry: str, log: str | None, kind: str | None, subject: str | None) -> str:
    """Replace the ID ``latest`` with a log index. A node takes that word as a submission's key, so it needs a log."""
    if entry == "latest" and log is not None:
        return str(_find_latest(log, kind, subject))
    if kind is not None or subject is not None:
        refuse("PROVE-01", "--type and --subject select the newest entry of a log", "give the ID latest, and --log")
    return entry


def _find_latest(log: str, kind: str | None, subject: str | None) -> int:
    """Return the log index of the newest entry with this type and subject, or raise PROVE-01."""
    from glasslog_api.model_argument_resolution import resolve_digests
    from glasslog_cli.log.list_entries import read_kinds
    from glasslog_reader.entry_credit import EntryChecker
    from glasslog_reader.entry_listing import EntryFilter, list_entries, open_listing
    from glasslog_reader.log_view import LogView

    selection = EntryFilter(kinds=() if kind is None else read_kinds(kind))
    digests = None if subject is None else set(resolve_digests(subject)[0].values())
    with LogView(log, None) as view:
        for entry in list_entries(open_listing(view.witnessed.source), selection, None, EntryChecker(view)):
            if digests is None or any(digests.intersection(each.digest.values()) for each in entry.subjects):
                return entry.index
    fact = f"{log} has no entry" + (" that matches" if kind or digests is not None else "")
    raise RequestError("PROVE-01", fact, f"list its entries: {format_command('log', 'list', log=log)}", status=0)


def _extend(bundle: bytes, node: str, *, dated: bool) -> bytes:
    """Return the publisher bundle if a node's bundle is that of a credited envelope, and otherwise that bundle."""
    from glasslog_reader.log_view import open_lookup  # members' entries need no search

    index = Bundle.decode(bundle).index
    with open_lookup(node, None, at_least=index + 1) as lookup:
        if (entry := lookup.entry(index)) is None or entry.credit is None:
            return bundle
        proof = PublisherBundle.decode(lookup.bundle(index))
    return (proof if dated else replace(proof, envelope=replace(proof.envelope, date=None, members=()))).encode()


def _read_opening(path: Path | None, field: str | None) -> Callable[[bytes], bytes]:
    """Return the function that adds the opening in ``path``, if one is given, to a proof bundle."""
    if path is None:
        return lambda bundle: bundle
    from glasslog_cli.vault import choose_opening

    return choose_opening(path, field)
