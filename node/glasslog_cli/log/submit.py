"""``glasslog log submit``: send attestations to a node and report the result."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import typer

from glasslog.gate.rejections_and_waivers import format_query, read_waivers
from glasslog.predicates.field_types import STATEMENT
from glasslog.text.plurals import count_of
from glasslog_cli.node.client import NodeClient, connect_to_submit, locate, split_location
from glasslog_cli.options import AsIs, AuthorName, DryRun, JsonFlag, NodeLocation, TokenOption, Waivers
from glasslog_cli.output import print_error, print_json, print_line, print_result
from glasslog_host.contexts import resolve_publisher
from glasslog_host.entry_preview import AS_IS_ENDING, describe_item, show_entry
from glasslog_host.errors import RequestError, as_operating
from glasslog_host.http.client_errors import ClientError, UnacknowledgedError
from glasslog_host.shell_commands import format_command
from glasslog_host.submission_reader import CBOR, check_count, detect_format, explain_envelope, list_items
from glasslog_node.submission.request_body_parser import PresubmissionError, run_presubmission_check

if TYPE_CHECKING:
    from glasslog_lab.spool import Waiting


def command(  # noqa: PLR0913, PLR0917 - a command's options
    file: Annotated[
        str,
        typer.Argument(
            help="A file of JSON, NDJSON (.jsonl), CBOR (.cbor), one COSE_Sign1 (.cose) or commitments (.sealed); "
            "a spool folder; or - for standard input."
        ),
    ],
    node_location: NodeLocation = None,
    token_file: TokenOption = None,
    key: Annotated[
        str | None,
        typer.Option(help="An idempotency key: the node accepts each key once. Default: the digest of the batch."),
    ] = None,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until the attestations are in a published checkpoint.")
    ] = False,
    json: JsonFlag = False,
    as_is: AsIs = False,
    waive: Waivers = None,
    show_public: DryRun = False,
    author: AuthorName = None,
) -> None:
    """Submit attestations (in-toto statements) to your node, from a file or a spool folder.

    Running the command again logs nothing twice.
    """
    config, url = split_location(node_location)
    with as_operating():
        waivers = read_waivers(waive)
    if Path(file).is_dir():
        _warn_of_subfolders(Path(file))
    if show_public:
        _print_dry_run(_preview(file, waivers, as_is=as_is), author, json=json)
        return
    if Path(file).is_dir():
        if key is not None:
            raise RequestError(
                "SUBMIT-11", "--key cannot be used with a spool folder: each file has its own idempotency key", status=0
            )
        address, token = locate(config, url, token_file)
        from glasslog_cli.attest.destination import submit_spool
        from glasslog_lab.submission.node_address import NodeAddress, find_node

        target = NodeAddress(address, token) if config is None else find_node(str(config))
        submit_spool(Path(file), target, wait=wait, json=json, as_is=as_is, waive=waivers)
        return
    body, media_type = _read(file)
    if not as_is:
        _check_withdrawals(body, media_type, config or url, waivers)
        _check_sources(body, media_type, config or url, waivers)
    if url is not None and token_file is None and resolve_publisher(url) is not None:
        _submit_as_publisher(url, _pack(body, media_type, key, waivers, as_is=as_is), wait=wait, json=json)
        return
    with connect_to_submit(config, url, token_file, body) as node:
        sent = _Batch(body, media_type, key) if key is not None else _key_by_digest(body, media_type)
        if not as_is:
            _check_unless_known(body, media_type, file, waivers, lambda: _is_known(node, sent.key))
        answer = _send(node, sent, format_query(waivers, as_is=as_is), wait=wait)
    submission = answer["submission"]
    if json:
        print_json(answer)
        return
    print_line(f"submission {submission}: {count_of(answer['count'], 'attestation')} accepted")
    if wait:
        runs = ", ".join(_format_run(run["index"], run["count"]) for run in answer["runs"])
        print_line(f"published by the checkpoint of size {answer['checkpoint']}; log index {runs}")
        print_line(f"Next: {format_command('log', 'prove', f'{submission}/0', '-o', 'bundle', node=config or url)}")


def _warn_of_subfolders(spool: Path) -> None:
    """Only warn, because a job may keep an archive there, or write files there before it moves them into the spool."""
    from glasslog_lab.submission.spool_files import list_unsent_subfolders

    for path in list_unsent_subfolders(spool):
        print_error(f"Warning: {path} is not sent, because it is in a subfolder. Move it into {spool} to send it.")


class _Batch(NamedTuple):
    body: bytes
    media_type: str
    key: str


def _key_by_digest(body: bytes, media_type: str) -> _Batch:
    """Return a batch in the form and under the key that `attest --node` and the Python client give it."""
    if "json" in media_type:
        with suppress(RequestError):  # the node says what is malformed
            body, media_type = b"".join(list_items(body, media_type)), CBOR
    return _Batch(body, media_type, sha256(body).hexdigest())


def _send(node: NodeClient, batch: _Batch, query: str, *, wait: bool) -> dict[str, Any]:
    """Submit a batch. If the node may have it after a failure, say that repeating the command is safe."""
    try:
        answer = node.submit(batch.body, batch.media_type, batch.key, query)
    except UnacknowledgedError as error:
        _advise_repeat(error)
        raise
    if not wait:
        return answer
    try:
        return {**answer, **node.wait_published(answer["submission"])}
    except ClientError as error:
        if error.code != "HTTP-10":  # a node that does not know the key cannot recognise a repetition
            _advise_repeat(error)
        raise


def _advise_repeat(error: ClientError) -> None:
    error.reword(lambda fact: fact, lambda step: f"{step}; running the same command again logs nothing twice")


def _pack(body: bytes, media_type: str, key: str | None, waivers: frozenset[str], *, as_is: bool) -> Waiting:
    from glasslog_lab.spool import Waiting

    items = list_items(body, media_type)  # the sponsor applies the log's rules
    check_count(len(items))
    media_type, body = CBOR if "json" in media_type else media_type, b"".join(items)
    ids = tuple(sha256(item).hexdigest() for item in items) if media_type == CBOR else ()
    return Waiting(key or sha256(body).hexdigest(), body, media_type, ids, as_is, waivers)


def _submit_as_publisher(url: str, item: Waiting, *, wait: bool, json: bool) -> None:
    from glasslog_lab.client import Client

    with Client(url) as client:
        receipt = client.submit_packed(item, wait=wait)
    print_result(receipt.describe(), receipt.lines(), json=json)


def _format_run(first: int, count: int) -> str:
    return str(first) if count == 1 else f"{first} to {first + count - 1}"


def _read(file: str) -> tuple[bytes, str]:
    data = sys.stdin.buffer.read() if file == "-" else Path(file).read_bytes()
    body, media_type = detect_format(data, Path(file).suffix)
    if (envelope := explain_envelope(body, file)) is not None:
        fact, step = envelope
        name = "standard input" if file == "-" else file
        raise RequestError("STMT-08", f"{name} cannot be submitted: {fact}", step, status=422)
    return body, media_type


# --- before anything is sent ----------------------------------------------------------------------


def _check_items(items: Sequence[bytes], file: str, waivers: frozenset[str]) -> None:
    """Run the pre-submission check locally, so that secrets never leave the machine (V11).

    Raises:
        RequestError: GATE-nn, with the file's name.
    """
    try:
        run_presubmission_check(items, waivers)
    except PresubmissionError as error:
        where = "" if file == "-" else f"{file}: "
        raise RequestError(error.code, where + error.fact, error.next_step, status=error.status) from error


def _check_unless_known(
    body: bytes, media_type: str, file: str, waivers: frozenset[str], is_known: Callable[[], bool]
) -> None:
    """Run the pre-submission check, but let a submission pass that the node has already accepted."""
    try:
        items = list_items(body, media_type)
    except RequestError:
        return  # the node rejects malformed input, after it has checked the token
    try:
        _check_items(items, file, waivers)
    except RequestError:
        if not is_known():
            raise


def _check_withdrawals(body: bytes, media_type: str, node: Path | str | None, waivers: frozenset[str]) -> None:
    """Refuse a withdrawal that names nothing of its author's, which may have been written without a log (V16)."""
    if node is None or b"withdrawal" not in body:
        return
    from glasslog.encoding.statement import decode_statement
    from glasslog.errors import ProtocolError
    from glasslog_api.attest.withdrawal_targets import check_targets

    try:
        statements = [decode_statement(item) for item in list_items(body, media_type)]
    except RequestError, ProtocolError:
        return  # the pre-submission check or the node says what is malformed
    check_targets(statements, str(node), waivers, None)


def _check_sources(body: bytes, media_type: str, node: Path | str | None, waivers: frozenset[str]) -> None:
    """Refuse a reference whose source has no definite author, which may have been written without a log (V17)."""
    if node is None or STATEMENT.encode() not in body:
        return
    from glasslog_api.attest.cited_sources import check_sources

    try:
        items = list_items(body, media_type)
    except RequestError:
        return  # the node says what is malformed
    for note in check_sources(items, str(node), waivers):
        print_error(note)


def _is_known(node: NodeClient, key: str) -> bool:
    try:
        return node.knows(key)
    except ClientError:
        return False


def _preview(file: str, waivers: frozenset[str], *, as_is: bool) -> list[bytes]:
    """Return the items that would be sent."""
    from glasslog_lab.spool import Spool

    files = _read_all(file, waivers)
    for path, items in files:
        if not as_is and not path.stem.endswith(AS_IS_ENDING):
            spool = Spool(Path(file) if Path(file).is_dir() else path.parent)
            _check_items(items, str(path), waivers | spool.read_waivers(path.stem))
    return [item for _, items in files for item in items]


def _read_all(file: str, waivers: frozenset[str]) -> list[tuple[Path, list[bytes]]]:
    """Return the items of a file, or those that each file of a spool has yet to send."""
    from glasslog_lab.spool import Spool, is_ours
    from glasslog_lab.submission.spool_files import read_content
    from glasslog_lab.submission.spool_imports import Imports
    from glasslog_lab.submission.spool_refusals import list_refusals

    folder = Path(file)
    if file == "-" or not folder.is_dir():
        items = list_items(*_read(file))
        check_count(len(items))
        return [(folder, items)]
    names, imports = Spool(folder).names(), Imports(folder)
    queued = [refusal.path for refusal in list_refusals(folder) if refusal.is_mistaken or refusal.is_waived(waivers)]
    queued += filter(is_ours, (folder / name for name in names))
    files = [(path, read_content(path).items) for path in queued if Spool(path.parent).read(path.name)]
    for path in imports.list_pending(names):
        content = read_content(path, may_grow=True)
        if content.is_unfinished:
            print_error(f"warning: the last line of {path} is unfinished, and would not be sent")
        groups = imports.split_pending(path, content.items)
        files.append((path, [item for group in groups for item in group]))
    return files


def _print_dry_run(items: Sequence[bytes], author: str | None, *, json: bool) -> None:
    """Print what would become public, as ``attest --dry-run`` does."""
    shown = [show_entry(item, author) for item in items]
    if json:
        described = [{**describe_item(item), "public": entry} for item, (entry, _) in zip(items, shown, strict=True)]
        print_json({"statements": described, "sent": False})
        return
    for entry, summary in shown:
        print_line(entry)
        print_line(f"  {summary}")
    print_error("nothing was sent" if shown else "the spool folder is empty")
