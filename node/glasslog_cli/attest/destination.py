"""The options and code that print, write, spool or submit a command's attestations.

A command that attests has a parameter ``to``, which ``with_destination`` expands into options, and ends with ``emit``.
Nothing leaves the machine unless ``--node`` names a node, or GLASSLOG_NODE does for a command that only attests and has
no ``-o``. A context sends only an urgent attestation: a withdrawal or a compromise notice.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import wraps
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Protocol

import typer

from glasslog.text.plurals import count_of
from glasslog_cli.options import AsIs, AuthorName, DryRun, JsonFlag, Waivers, with_options
from glasslog_cli.output import print_document, print_error, print_json, print_line, print_lines, print_text
from glasslog_cli.verdicts import print_with_verdict
from glasslog_host.contexts import PolicyUsed, resolve_node, resolve_token_file
from glasslog_host.errors import OperatingError, TemporaryError, as_operating
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_lab.submission.node_address import NodeAddress as Address
from glasslog_lab.submission.node_address import find_node, format_node_command

if TYPE_CHECKING:
    from glasslog.encoding.statement import Statement
    from glasslog.gate.rejections_and_waivers import Waive
    from glasslog_api.attest.attestation_lookup import LookupSources
    from glasslog_lab.client import Client, Receipt


PUBLISHABLE = ("hyperparameters", "environment", "seed")
_SPOOL_PATIENCE_SECONDS = 60.0  # a spool may hold more than the node accepts at once
_URGENT_SECONDS = 600.0  # as long as `withdraw` waits by default
_POLL_SECONDS = 10
_VARIABLES = {"node": "GLASSLOG_NODE", "spool": "GLASSLOG_SPOOL"}
EXIT_LEFT = 1

Output = Annotated[
    Path | None,
    typer.Option(
        "--output",
        "-o",
        help="Write the attestations to this file: .json, .jsonl, or .cbor (the bytes that are hashed).",
    ),
]
SpoolFolder = Annotated[
    Path | None,
    typer.Option(
        "--spool", envvar="GLASSLOG_SPOOL", help="Queue the attestations in this folder for `glasslog log submit`."
    ),
]
NodeAddress = Annotated[
    str | None,
    typer.Option(
        "--node",
        envvar="GLASSLOG_NODE",
        help="Submit to this node: its configuration file, http://HOST:PORT or unix:/PATH.",
    ),
]
TokenFile = Annotated[
    Path | None,
    typer.Option(
        "--token-file", envvar="GLASSLOG_TOKEN_FILE", help="The file with the node's token, if --node is an address."
    ),
]
Wait = Annotated[
    bool, typer.Option("--wait", help="With --node: wait until the attestations are in a published checkpoint.")
]


def list_publishable(*more: str) -> str:
    """Return the valid values of ``--publish`` as text, with ``more`` appended."""
    *before, last = (*PUBLISHABLE, *more)
    return f"{', '.join(before)} or {last}"


def publish_option(*more: str) -> Any:  # noqa: ANN401 - Typer's own type for options
    """Declare ``--publish``, which selects the details of a run that become public."""
    return typer.Option("--publish", help=f"Also publish these in plain text: {list_publishable(*more)}.")


@dataclass(frozen=True, slots=True)
class Destination:
    """The destination of attestations. Without ``output``, ``spool`` and ``node`` they are only printed."""

    show_public: DryRun = False
    as_json: JsonFlag = False
    output: Output = None
    spool: SpoolFolder = None
    node: NodeAddress = None
    wait: Wait = False
    token_file: TokenFile = None
    author: AuthorName = None
    as_is: AsIs = False
    waive: Waivers = None
    from_environment: set[str] = field(default_factory=set[str], compare=False)
    """Not an option: the fields that were set by environment variables and not yet reported to the user."""

    @property
    def is_named(self) -> bool:
        """Whether a destination or a dry run was requested."""
        return self.show_public or any(target is not None for target in (self.output, self.spool, self.node))

    def find_sources(self, log: str | None, policy: Path | None) -> LookupSources:
        """Return the log, node and spool in which a command looks up references. Lookup notes go to standard error."""
        from glasslog_api.attest.attestation_lookup import LookupSources

        return LookupSources(log, policy, self.node, self.token_file, self.spool, print_error)


def with_destination(command: Callable[..., None]) -> Callable[..., None]:
    """Replace a command's parameter ``to`` with the options of ``Destination``."""

    @wraps(command)
    def run(*, to: Destination, **others: object) -> None:
        # A file may be the first step of sealing an attestation, which a variable must not put into the log in clear.
        command(to=without_environment(to) if to.output is not None else to, **others)

    return with_options(run, "to", Destination)


def with_finding_destination(command: Callable[..., None]) -> Callable[..., None]:
    """Like ``with_destination``, for a command that examines a suspect. No variable makes its finding public."""

    @wraps(command)
    def run(*, to: Destination, **others: object) -> None:
        command(to=without_environment(to), **others)

    return with_options(run, "to", Destination)


def without_environment(to: Destination) -> Destination:
    """Return a destination with only the node and the spool of the command line."""
    if "node" in to.from_environment:
        to = replace(to, node=None)
    if "spool" in to.from_environment:
        to = replace(to, spool=None)
    return to


def choose_urgent_destination(to: Destination) -> Destination:
    """Return the destination of a withdrawal or a compromise notice, which protects nobody until it is logged.

    Raises:
        OperatingError: CLIENT-03 there is no destination and no default node.
    """
    if "spool" in to.from_environment:
        to.from_environment.remove("spool")
        to = replace(to, spool=None)
    if to.is_named:
        return to
    node = resolve_node()
    if node is None:
        step = "add --node with your node's config.toml, or write it to a file with -o FILE"
        raise OperatingError("CLIENT-03", "no node is given, so nothing was logged", step)
    token_file = resolve_token_file(to.token_file, node)
    return replace(to, node=node.value, token_file=None if token_file is None else token_file.path)


def emit(
    statements: Sequence[Statement],
    to: Destination,
    *,
    apart: bool = False,
    is_urgent: bool = False,
    beside: Mapping[str, Any] | None = None,
    check_rules: Callable[[Sequence[Statement], str | None], Sequence[str]] | None = None,
) -> None:
    """Check attestations, then print, write, spool or submit them as the options say.

    With ``apart`` each attestation is its own submission, so repeating some of them later logs nothing twice.
    With ``is_urgent``, sending to a node succeeds only once the log has them, and exits with 75 after a timeout.
    ``beside`` adds fields to the ``--json`` object. ``check_rules`` replaces ``list_warnings``, and may raise.

    If attestations go nowhere else, standard output has only them, so that it can be piped; ids and next steps go to
    standard error. With ``--json`` it has one object: ``statements``, each with its ``id``, its CBOR size in ``bytes``,
    the ``statement`` and, in a dry run, ``public``; and ``submissions`` if any were spooled or sent.

    Raises:
        OperatingError: EMIT-nn for conflicting options or no attestations; STMT-nn for an invalid statement; GATE-nn if
            the pre-submission check fails, whatever the destination; FILE-08 if a file or the spool cannot be written;
            SPOOL-nn, CLIENT-nn or the node's code if spooling or sending fails.
    """
    from glasslog.encoding.statement import encode_statement
    from glasslog.errors import ProtocolError
    from glasslog_api.attest.attestation_lookup import LookupSources
    from glasslog_api.attest.submission import check_citations
    from glasslog_host.entry_preview import describe_item

    if not statements:
        raise OperatingError("EMIT-01", "there is nothing to attest")
    check_destination(to)
    try:
        items = [encode_statement(statement) for statement in statements]
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, "correct the attestation's inputs") from error
    check_items(items, to)
    if to.node is not None and not to.as_is:
        from glasslog_api.attest.withdrawal_targets import check_targets

        check_targets(statements, to.node, _read_waivers(to), to.spool)
    places = LookupSources(node=to.node, spool=to.spool, on_note=print_error)
    check_citations(statements, places, None if to.as_is else _read_waivers(to))
    if to.show_public:
        _show(items, to, beside or {})
        return
    for line in _check_rules(statements, to) if check_rules is None else check_rules(statements, to.node):
        print_error(line)
    if to.output is not None:
        write_output(to.output, _format(to.output.suffix.lower(), statements, items))
    receipts = _send(items, to, apart=apart, is_urgent=is_urgent)
    _report_implicit_destination(receipts, to)
    if to.as_json:
        described = [describe_item(item) for item in items]
        print_json({"statements": described, **_describe_sending(receipts, to), **(beside or {})})
        return
    is_printed = to.output is None and not receipts
    if is_printed:  # both forms can be submitted unchanged: indented JSON for one attestation, JSONL for several
        text = _format(".jsonl", statements, items).decode()
        if len(items) == 1:
            text = json.dumps(json.loads(text), indent=2, ensure_ascii=False) + "\n"
        print_document(text)
    for line in _lines(items, receipts, to):
        (print_error if is_printed else print_line)(line)


def _check_rules(statements: Sequence[Statement], to: Destination) -> list[str]:
    from glasslog_api.attest.submission import list_warnings

    is_sending = to.node is not None or to.spool is not None
    return list_warnings(statements, to.node, waivers=_read_waivers(to) if is_sending and not to.as_is else None)


def check_items(items: Sequence[bytes], to: Destination) -> None:
    """Run the pre-submission check on encoded statements, honouring ``--as-is`` and ``--waive``.

    Raises:
        OperatingError: GATE-nn.
    """
    from glasslog.gate.submission_check import GATE

    if not to.as_is:
        with as_operating():
            GATE.check(items, _read_waivers(to))


def _read_waivers(to: Destination) -> frozenset[str]:
    from glasslog.gate.rejections_and_waivers import read_waivers

    with as_operating():
        return read_waivers(to.waive)


def _report_implicit_destination(receipts: Sequence[Receipt], to: Destination) -> None:
    """Say once what an environment variable did: that it submitted or spooled attestations, or that it did not."""
    variables = [variable for name, variable in _VARIABLES.items() if name in to.from_environment]
    if not variables:
        return
    if to.node is None and to.spool is None:
        note = f"nothing was sent, because {' and '.join(variables)} cannot submit a test's result or a file of -o"
    elif to.output is not None:
        return
    elif "node" in to.from_environment and any(receipt.taken for receipt in receipts):
        note = f"submitted to the permanent log through {to.node}, because GLASSLOG_NODE is set"
    elif "spool" in to.from_environment and to.node is None:
        note = f"queued for submission in {to.spool}, because GLASSLOG_SPOOL is set"
    else:
        return
    to.from_environment.clear()
    print_error(f"note: {note}")


class PrintableResult(Protocol):
    """The printable result of a distillation test."""

    def to_value(self) -> dict[str, Any]:
        """Return the result as JSON fields."""
        ...

    def lines(self) -> list[str]:
        """Return the result as lines of text."""
        ...


def emit_test_result(
    tested: PrintableResult, finding: Statement | None, to: Destination, policy: PolicyUsed, status: int
) -> None:
    """Print a test's result, and attest its finding if a destination is given.

    ``finding`` is None if no examiner is known, and the exit ``status`` colours the verdict. Raises as ``emit``.
    """
    from glasslog.encoding.statement import to_json

    value = {**tested.to_value(), "trust_policy": policy.to_value()}
    if to.as_json and not to.is_named:
        finding_value = None if finding is None else json.loads(to_json(finding))
        print_json({**value, "finding": finding_value})
        return
    if not to.as_json:
        print_with_verdict([*tested.lines(), policy.line], status)
    if to.is_named and finding is not None:
        emit([finding], to, beside=value)
        return
    named = "" if finding is not None else "--examiner NAME and "
    print_line(
        f"Next: attest the result, whatever it is, with {named}--node ADDRESS; or save it with {named}-o finding.json"
    )


def check_destination(to: Destination, *beside: Path | None) -> None:
    """Check the destination and the further output files ``beside`` it, before any slow work.

    Raises:
        OperatingError: EMIT-02 for conflicting options; FILE-08 for a missing folder; CLIENT-03, CLIENT-06; GATE-06 for
            a malformed waiver.
    """
    if to.waive:
        _read_waivers(to)
    if to.wait and to.node is None and not to.show_public:
        raise OperatingError("EMIT-02", "--wait needs a node" + (" on the command line" if to.output else ""))
    for path in (None if to.show_public else to.output, *beside):
        if path is not None and not path.absolute().parent.is_dir():
            fact = f"cannot write {path}: there is no folder {path.parent}"
            raise OperatingError("FILE-08", fact, "create it, or choose another file")
    if to.node is not None and not to.show_public:
        find_node(to.node, to.token_file)


def _show(items: Sequence[bytes], to: Destination, beside: Mapping[str, Any]) -> None:
    from glasslog_host.entry_preview import describe_item, show_entry

    shown = [show_entry(item, to.author) for item in items]
    if to.as_json:
        described = [{**describe_item(item), "public": entry} for item, (entry, _) in zip(items, shown, strict=True)]
        print_json({"statements": described, "sent": False, **beside})
        return
    for item, (entry, explanation) in zip(items, shown, strict=True):
        print_text(f"{entry}\n")
        print_line(f"  {explanation}")
        print_error(f"  id {_id(item)}; {len(item)} bytes plus its position. It was neither sent nor saved")


def _format(suffix: str, statements: Sequence[Statement], items: Sequence[bytes]) -> bytes:
    """Serialise statements in the format that a file suffix selects."""
    from glasslog.encoding.statement import to_json

    if suffix == ".cbor":
        return b"".join(items)
    texts = [to_json(statement) for statement in statements]
    if suffix in (".jsonl", ".ndjson"):
        return "".join(text + "\n" for text in texts).encode()
    return (texts[0] if len(texts) == 1 else "[" + ",\n".join(texts) + "]").encode() + b"\n"


def _send(items: Sequence[bytes], to: Destination, *, apart: bool, is_urgent: bool) -> list[Receipt]:
    if to.node is None and to.spool is None:
        return []
    from glasslog_lab.client import Client

    with _using_spool(), Client(to.node, token_file=to.token_file, spool=to.spool) as client:
        if not is_urgent:
            return client.submit_encoded(items, wait=to.wait, apart=apart, as_is=to.as_is, waive=to.waive)
        receipts = client.submit_encoded(items, apart=apart, as_is=to.as_is, waive=to.waive)
        return [_await_urgent(client, receipt, to) if receipt.taken else receipt for receipt in receipts]


def _await_urgent(client: Client, receipt: Receipt, to: Destination) -> Receipt:
    """Return the receipt of an accepted submission once it is published.

    Raises:
        TemporaryError: EMIT-03 it was not published in time.
    """
    deadline = time.monotonic() + _URGENT_SECONDS
    state = client.state(receipt.submission)
    while state is not None and state["state"] != "published":
        if time.monotonic() >= deadline:
            fact = f"the node accepted the attestation, but the log does not have it after {_URGENT_SECONDS:g} s"
            why = format_command("node", "status", why=True, node=to.node)
            if receipt.publisher is not None:
                why = format_command("publisher", "status")
            raise TemporaryError("EMIT-03", fact, f"see why with `{why}`, then run the same command again")
        state = client.state(receipt.submission, _POLL_SECONDS)
    published = client.follow(receipt.submission)
    if published is None:
        raise TemporaryError("EMIT-03", "the node has lost the attestation")
    return replace(published, ids=receipt.ids)


def submit_spool(
    folder: Path, node: Address, *, wait: bool, json: bool, as_is: bool = False, waive: Waive = None
) -> None:
    """Submit a spool to a node and print the outcome. Exit with 1 if an item is damaged or rejected.

    Raises:
        OperatingError: FILE-01, FILE-08; CLIENT-nn if the node does not respond. Items already sent stay sent.
    """
    from glasslog_lab.client import Client

    def print_receipt(receipt: Receipt) -> None:
        if not json and (receipt.state == "published" or not wait):
            print_lines(receipt.lines())

    with _using_spool(), Client(node, spool=folder, patience=_SPOOL_PATIENCE_SECONDS) as client:
        drained = client.send_spool(wait=wait, on_receipt=print_receipt, as_is=as_is, waive=waive)
    if json:
        problems = [{"code": error.code, "fact": error.fact, "next": error.next_step} for error in drained.problems]
        print_json({"submissions": [receipt.describe() for receipt in drained.receipts], "problems": problems})
    else:
        for problem in drained.problems:
            print_error(str(problem))
        print_line(
            f"{count_of(len(drained.receipts), 'submission')} sent, {len(drained.problems)} left; see {folder}/done"
        )
    if drained.problems:
        raise typer.Exit(EXIT_LEFT)


@contextmanager
def _using_spool() -> Generator[None]:
    """Report spool I/O errors with the FILE codes that all commands use. The Python API keeps SPOOL-nn."""
    try:
        yield
    except OperatingError as error:
        code = {"SPOOL-01": "FILE-08", "SPOOL-02": "FILE-01"}.get(error.code)
        if code is None or not isinstance(error.__cause__, OSError):
            raise
        raise OperatingError(code, error.fact) from error


def _lines(items: Sequence[bytes], receipts: Sequence[Receipt], to: Destination) -> list[str]:
    if receipts:
        return [line for receipt in receipts for line in receipt.lines()]
    lines = [f"attestation {_id(item)}" for item in items]
    if to.output is None:
        return [*lines, "Next: submit it with --node ADDRESS, or queue it with --spool FOLDER"]
    waivers = ["--as-is"] if to.as_is else [word for waiver in to.waive or () for word in ("--waive", waiver)]
    format_step = format_command if _has_default_node() else format_node_command
    return [*lines, f"Next: {format_step('log', 'submit', to.output, '--wait', *waivers)}"]


def _has_default_node() -> bool:
    try:
        return resolve_node() is not None
    except OperatingError:
        return False  # the file is written; damaged contexts are reported by the commands that need them


def _describe_sending(receipts: Sequence[Receipt], to: Destination) -> dict[str, Any]:
    described: dict[str, Any] = {"sent": any(receipt.taken for receipt in receipts)}
    if to.output is not None:
        described["output"] = str(to.output)
    if receipts:
        described["submissions"] = [receipt.describe() for receipt in receipts]
    return described


def _id(item: bytes) -> str:
    """Return an attestation's id (specs/protocol/attestations.md, V6)."""
    return sha256(item).hexdigest()
