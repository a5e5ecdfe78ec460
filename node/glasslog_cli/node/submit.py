"""``glasslog log submit``: send attestations to a node and report the result."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog.gate.rejections_and_waivers import format_query, read_waivers
from glasslog.sealing.commitments import SEALED_ITEM
from glasslog.text.plurals import count_of
from glasslog_cli.node.client import NodeClient, connect_to_submit, locate
from glasslog_cli.options import AsIs, AuthorName, DryRun, JsonFlag, OptionalConfig, TokenOption, UrlOption, Waivers
from glasslog_cli.output import print_error, print_json, print_line, print_result
from glasslog_host.contexts import resolve_publisher
from glasslog_host.entry_preview import AS_IS_ENDING, describe_item, show_entry
from glasslog_host.errors import RequestError, as_operating
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import in_utf8
from glasslog_node.submission.request_body_parser import PresubmissionError, list_items, run_presubmission_check

if TYPE_CHECKING:
    from glasslog_lab.spool import Waiting

POLL_SECONDS = 30
_SUFFIXES = {
    ".cbor": "application/cbor",
    ".cose": "application/cose",
    ".sealed": "application/vnd.glasslog.sealed+cbor",
    ".ndjson": "application/x-ndjson",
    ".jsonl": "application/x-ndjson",
    ".json": "application/json",
}


def command(  # noqa: PLR0913, PLR0917 - a command's options
    file: Annotated[
        str,
        typer.Argument(
            help="A file of JSON, NDJSON (.jsonl), CBOR (.cbor), one COSE_Sign1 (.cose) or commitments (.sealed); "
            "a spool folder; or - for JSON on standard input."
        ),
    ],
    config: OptionalConfig = None,
    url: UrlOption = None,
    token_file: TokenOption = None,
    key: Annotated[
        str | None,
        typer.Option(help="An idempotency key: repeating the command with the same key submits nothing twice."),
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
    """Submit attestations (in-toto statements) to your node, from a file or a spool folder."""
    with as_operating():
        waivers = read_waivers(waive)
    if show_public:
        items = [item for name in _list_files(file) for item in _read_items(name, waivers, as_is=as_is)]
        _print_dry_run(items, author, json=json)
        return
    if Path(file).is_dir():
        if key is not None:
            raise RequestError(
                "SUBMIT-11", "--key cannot be used with a spool folder: each file has its own idempotency key", status=0
            )
        address, token = locate(config, url, token_file)
        from glasslog_cli.publish.destination import submit_spool
        from glasslog_lab._node_address import NodeAddress, find_node

        target = NodeAddress(address, token) if config is None else find_node(str(config))
        submit_spool(Path(file), target, wait=wait, json=json, as_is=as_is, waive=waivers)
        return
    body, media_type = _read(file)
    if url is not None and token_file is None and resolve_publisher(url) is not None:
        _submit_as_publisher(url, _pack(body, media_type, key, waivers, as_is=as_is), wait=wait, json=json)
        return
    headers = {"content-type": media_type, **({} if key is None else {"idempotency-key": key})}
    with connect_to_submit(config, url, token_file, body) as node:
        if not as_is:
            _check_unless_known(body, media_type, file, waivers, lambda: key is not None and _is_known(node, key))
        path = "/v1/submissions" + format_query(waivers, as_is=as_is)
        answer = node.post_json(path, body, headers)
        submission = str(answer["submission"])
        if wait:
            answer |= wait_until_published(node, submission)
    if json:
        print_json(answer)
        return
    print_line(f"submission {submission}: {count_of(answer['count'], 'attestation')} accepted")
    if wait:
        runs = ", ".join(_format_run(run["index"], run["count"]) for run in answer["runs"])
        print_line(f"published by the checkpoint of size {answer['checkpoint']}; log index {runs}")
        print_line(f"Next: {format_command('log', 'prove', f'{submission}/0', '-o', 'bundle', node=config or url)}")


def _pack(body: bytes, media_type: str, key: str | None, waivers: frozenset[str], *, as_is: bool) -> Waiting:
    from hashlib import sha256

    from glasslog_lab.spool import Waiting

    items = list_items(body, media_type)
    media_type, body = _SUFFIXES[".cbor"] if "json" in media_type else media_type, b"".join(items)
    ids = tuple(sha256(item).hexdigest() for item in items) if media_type == _SUFFIXES[".cbor"] else ()
    return Waiting(key or sha256(body).hexdigest(), body, media_type, ids, as_is, waivers)


def _submit_as_publisher(url: str, item: Waiting, *, wait: bool, json: bool) -> None:
    from glasslog_lab.client import Client

    with Client(url) as client:
        receipt = client.submit_packed(item, wait=wait)
    print_result(receipt.describe(), receipt.lines(), json=json)


def _format_run(first: int, count: int) -> str:
    return str(first) if count == 1 else f"{first} to {first + count - 1}"


def _read(file: str) -> tuple[bytes, str]:
    if file == "-":
        return in_utf8(sys.stdin.buffer.read()), "application/json"
    path = Path(file)
    data = path.read_bytes()
    other = ".sealed" if data.startswith(SEALED_ITEM) else ".json"  # `vault seal -o` accepts any file name
    media_type = _SUFFIXES.get(path.suffix.lower(), _SUFFIXES[other])
    return in_utf8(data) if "json" in media_type else data, media_type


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


def _is_known(node: NodeClient, key: str) -> bool:
    try:
        node.get(f"/v1/submissions/{key}")
    except RequestError:
        return False
    return True


def _list_files(file: str) -> Iterator[str]:
    """Yield the file itself, or a spool folder's files in the order in which they would be sent."""
    folder = Path(file)
    if file == "-" or not folder.is_dir():
        yield file
        return
    waiting = [path for path in folder.iterdir() if path.is_file() and not path.name.startswith(".")]
    yield from map(str, sorted(waiting, key=lambda path: (path.stat().st_mtime_ns, path.name)))


def _read_items(file: str, waivers: frozenset[str], *, as_is: bool) -> Sequence[bytes]:
    from glasslog_lab.spool import Spool

    items, path = list_items(*_read(file)), Path(file)
    if not as_is and not path.stem.endswith(AS_IS_ENDING):
        _check_items(items, file, waivers | Spool(path.parent).read_waivers(path.stem))
    return items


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


def wait_until_published(node: NodeClient, submission: str) -> dict[str, Any]:
    """Poll until the submission is published. Ctrl-C stops the polling, not the submission."""
    path = f"/v1/submissions/{submission}?wait=published&timeout={POLL_SECONDS}"
    while True:
        state = node.get_json(path, timeout=POLL_SECONDS + 10)
        if state["state"] == "published":
            return state
