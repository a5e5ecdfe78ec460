"""Where what a command states goes: onto the screen, into a file, into a spool, to a node; the same options everywhere.

A command that states something has a parameter ``to``, in whose place ``with_destination`` puts the options below, and
ends with ``emit``. Nothing leaves the machine unless a node is named, and with ``--show-public`` not even then. A node
is named by ``--node`` or GLASSLOG_NODE, never by a context.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, fields
from functools import wraps
from hashlib import sha256
from inspect import Parameter, Signature, signature
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Protocol, get_type_hints

import typer

from glasslog_cli.output import print_error, print_json, print_line
from glasslog_host.commands import spell_command
from glasslog_host.contexts import PolicyUsed, resolve_node
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.files import write_whole
from glasslog_lab.node_address import NodeAddress as Address
from glasslog_lab.node_address import find_node, spell_for_node

if TYPE_CHECKING:
    from glasslog.gate.faults import Waive
    from glasslog.rules import Rules
    from glasslog.statement import Statement
    from glasslog_lab.client import Drained, Receipt

_SPOOL_PATIENCE_SECONDS = 60.0  # a spool may be larger than what the node takes at once
EXIT_LEFT = 1

ShowPublic = Annotated[
    bool, typer.Option("--show-public", help="Print the exact bytes that others will see, and send nothing.")
]
AsJson = Annotated[bool, typer.Option("--json", help="Print one JSON object.")]
Output = Annotated[
    Path | None,
    typer.Option(
        "--output", "-o", help="Write the statements to this file: .json, .jsonl, or .cbor as they are hashed."
    ),
]
SpoolFolder = Annotated[
    Path | None,
    typer.Option("--spool", envvar="GLASSLOG_SPOOL", help="Keep them in this folder, to be sent by `glasslog submit`."),
]
NodeAddress = Annotated[
    str | None,
    typer.Option(
        "--node",
        envvar="GLASSLOG_NODE",
        help="Send statements to your node: http://127.0.0.1:8001, unix:/path, or its configuration file.",
    ),
]
TokenFile = Annotated[
    Path | None,
    typer.Option("--token-file", envvar="GLASSLOG_TOKEN_FILE", help="With an address: the file of the node's token."),
]
Wait = Annotated[bool, typer.Option("--wait", help="With --node: wait until a published checkpoint covers them.")]
AsIs = Annotated[
    bool, typer.Option("--as-is", help="Publish what the gate refuses: it is meant so, and stays in the log for ever.")
]
Waivers = Annotated[
    list[str] | None,
    typer.Option("--waive", metavar="ID", help="Let one finding of the pre-submission check pass. Repeatable."),
]
AuthorName = Annotated[
    str | None, typer.Option("--author", envvar="GLASSLOG_AUTHOR", help="With --show-public: your member name.")
]


@dataclass(frozen=True, slots=True)
class Destination:
    """Where statements go. With none of ``output``, ``spool`` and ``node`` they are printed and nothing else."""

    show_public: ShowPublic = False
    as_json: AsJson = False
    output: Output = None
    spool: SpoolFolder = None
    node: NodeAddress = None
    wait: Wait = False
    token_file: TokenFile = None
    author: AuthorName = None
    as_is: AsIs = False
    waive: Waivers = None
    from_environment: set[str] = field(default_factory=set[str], compare=False)
    """Not an option: the fields that an environment variable set, until the user has been told."""

    @property
    def is_named(self) -> bool:
        """Whether something says where statements go, or that they are to be shown."""
        return self.show_public or any(one is not None for one in (self.output, self.spool, self.node))


def with_destination(command: Callable[..., None]) -> Callable[..., None]:
    """Return a command that has the options of a ``Destination`` in the place of its parameter ``to``."""
    return with_options(command, "to", Destination)


def with_options(command: Callable[..., None], parameter: str, group: type[Any]) -> Callable[..., None]:
    """Return a command that has an option for each field of the dataclass ``group``, in the place of a parameter.

    An option that the command has itself, such as an ``output`` of its own, stays the command's.
    """
    taken = signature(command).parameters
    hints = get_type_hints(group, include_extras=True)
    tracks_sources = hints.pop("from_environment", None) is not None
    options = {name: hint for name, hint in hints.items() if name not in taken}

    @wraps(command)
    def run(**given: Any) -> None:  # noqa: ANN401 - the signature below says what
        made = group(**{name: given.pop(name) for name in options})
        if tracks_sources:
            find_source = given.pop("invocation").get_parameter_source
            made.from_environment.update(name for name in options if find_source(name).name == "ENVIRONMENT")
        command(**given, **{parameter: made})

    own = [one for name, one in signature(command, eval_str=True).parameters.items() if name != parameter]
    more = [
        Parameter(one.name, Parameter.KEYWORD_ONLY, default=one.default, annotation=options[one.name])
        for one in fields(group)
        if one.name in options
    ]
    if tracks_sources:
        more.append(Parameter("invocation", Parameter.KEYWORD_ONLY, annotation=typer.Context))
    parameters = [one.replace(kind=Parameter.KEYWORD_ONLY) for one in own] + more
    run.__signature__ = Signature(parameters)  # type: ignore[attr-defined]  # read by inspect.signature
    run.__annotations__ = {one.name: one.annotation for one in parameters}
    return run


def emit(
    statements: Sequence[Statement], to: Destination, *, apart: bool = False, beside: Mapping[str, Any] | None = None
) -> None:
    """Print statements, their ids and how to prove them; write, spool or submit them as the options say.

    With ``apart`` each is a submission of its own: some of them stated again later, beside others, enter nothing twice.
    ``beside`` are further members of the ``--json`` object.

    Without ``--json`` standard output has the statement alone where it goes nowhere else, so that it can be piped;
    ids and next steps are on standard error then. With ``--json`` it has one object: ``statements``, each with its
    ``id``, its size in ``bytes`` of CBOR and the ``statement``; ``public`` with ``--show-public``; ``submission``,
    ``state`` and what is known of its place where it was spooled or sent.

    Raises:
        OperatingError: EMIT-nn options that do not go together, or nothing to state; STMT-nn, it is no statement;
            GATE-nn, it is not to be published as it stands, wherever it goes from here; FILE-08, a file or the spool
            cannot be written; SPOOL-nn, CLIENT-nn or the node's own, where it could not be spooled or sent.
    """
    from glasslog.errors import ProtocolError
    from glasslog_host.showing import describe_item

    if not statements:
        raise OperatingError("EMIT-01", "there is nothing to state")
    check_destination(to)
    try:
        items = _encode(statements, to)
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, "correct what the statement is made from") from error
    check_items(items, to)
    if to.show_public:
        _show(items, to, beside or {})
        return
    _warn_of_contradictions(statements, to, apart=apart)
    if to.output is not None:
        write_whole(to.output, _format(to.output.suffix.lower(), statements, items))
    receipts = _send(items, to, apart=apart)
    _report_implicit_destination(receipts, to)
    if to.as_json:
        described = [describe_item(one) for one in items]
        typer.echo(json.dumps({"statements": described, **_describe_sending(receipts, to), **(beside or {})}))
        return
    here = to.output is None and not receipts
    if here:  # one over several lines, several as one a line: either can be submitted as it is
        text = _format(".jsonl", statements, items).decode()
        typer.echo(json.dumps(json.loads(text), indent=2, ensure_ascii=False) if len(items) == 1 else text.rstrip("\n"))
    for line in _lines(items, receipts, to):
        typer.echo(line, err=here)


def check_items(items: Sequence[bytes], to: Destination) -> None:
    """Run the pre-submission check on encoded statements, as ``--as-is`` and ``--waive`` say.

    Raises:
        OperatingError: GATE-nn.
    """
    from glasslog.gate.holding import GATE

    if not to.as_is:
        with as_operating():
            GATE.hold(items, _read_waivers(to))


def _read_waivers(to: Destination) -> frozenset[str]:
    from glasslog.gate.faults import read_waivers

    with as_operating():
        return read_waivers(to.waive)


def _warn_of_contradictions(statements: Sequence[Statement], to: Destination, *, apart: bool) -> None:
    """Warn on standard error. The further segments of a run that is followed are not checked: they come too often."""
    from glasslog_api.warning import list_warnings

    if not apart or any(":training-segment:" not in str(statement["predicateType"]) for statement in statements):
        for line in list_warnings(statements, to.node):
            print_error(line)


def _report_implicit_destination(receipts: Sequence[Receipt], to: Destination) -> None:
    """Say once that attestations were submitted or spooled only because an environment variable is set."""
    if "node" in to.from_environment and any(receipt.taken for receipt in receipts):
        variable, done = "GLASSLOG_NODE", f"submitted to the permanent log through {to.node}"
    elif "spool" in to.from_environment and to.node is None:
        variable, done = "GLASSLOG_SPOOL", f"queued for submission in {to.spool}"
    else:
        return
    to.from_environment.clear()
    print_error(f"note: {done}, because {variable} is set. To only write a file, unset it and use -o FILE")


def find_rules(to: Destination) -> Rules:
    """Return the rules of the log that statements are to enter, as its node says; the first ones where none is asked.

    Raises:
        OperatingError: CLIENT-03, CLIENT-06, no such node; RULES-01, they are newer than what is known here.
    """
    from glasslog.errors import ProtocolError
    from glasslog.rules import FIRST

    if to.node is None or to.show_public:
        return FIRST
    from glasslog_lab.client import Client

    with Client(to.node, token_file=to.token_file, patience=0) as client:
        try:
            return client.find_rules()
        except ProtocolError as error:
            raise OperatingError(error.code, error.fact) from error


def _encode(statements: Sequence[Statement], to: Destination) -> list[bytes]:
    """Return statements as they enter the log; what its rules are is asked only where it makes a difference.

    Raises:
        ProtocolError: STMT-nn, one has no form there.
    """
    from glasslog.errors import ProtocolError
    from glasslog.statement import encode_statement

    try:
        return [encode_statement(one) for one in statements]
    except ProtocolError:
        rules = find_rules(to)
        return [encode_statement(one, rules) for one in statements]


class Tested(Protocol):
    """What a test came to."""

    def to_value(self) -> dict[str, Any]:
        """Return it as members of a JSON object."""
        ...

    def lines(self) -> list[str]:
        """Return it for people."""
        ...


def emit_tested(tested: Tested, finding: Statement | None, to: Destination, policy: PolicyUsed) -> None:
    """Print what a test came to, and state its finding where the options say so; None where nobody says who examined.

    Raises:
        OperatingError: as ``emit``.
    """
    from glasslog.statement import to_json

    value = {**tested.to_value(), "trust_policy": policy.to_value()}
    if to.as_json and not to.is_named:
        said = None if finding is None else json.loads(to_json(finding))
        print_json({**value, "finding": said})
        return
    for line in () if to.as_json else [*tested.lines(), policy.line]:
        print_line(line)
    if to.is_named and finding is not None:
        emit([finding], to, beside=value)
        return
    named = "" if finding is not None else "--examiner NAME and "
    print_line(f"Next: state it, whatever came out, with {named}--node ADDRESS; or keep it with {named}-o finding.json")


def check_destination(to: Destination, *beside: Path | None) -> None:
    """Check where statements are to go, and the files ``beside`` them, before the work of making them.

    Raises:
        OperatingError: EMIT-02 options that do not go together, FILE-08 no folder to write into; CLIENT-03, CLIENT-06;
            GATE-06 a malformed waiver.
    """
    if to.waive:
        _read_waivers(to)
    if to.wait and to.node is None and not to.show_public:
        raise OperatingError("EMIT-02", "--wait needs a node")
    for path in (None if to.show_public else to.output, *beside):
        if path is not None and not path.absolute().parent.is_dir():
            fact = f"cannot write {path}: there is no folder {path.parent}"
            raise OperatingError("FILE-08", fact, "make it, or name another file")
    if to.node is not None and not to.show_public:
        find_node(to.node, to.token_file)


def _show(items: Sequence[bytes], to: Destination, beside: Mapping[str, Any]) -> None:
    from glasslog_host.showing import describe_item, show_entry

    shown = [show_entry(item, to.author) for item in items]
    if to.as_json:
        described = [{**describe_item(one), "public": entry} for one, (entry, _) in zip(items, shown, strict=True)]
        typer.echo(json.dumps({"statements": described, "sent": False, **beside}))
        return
    for item, (entry, says) in zip(items, shown, strict=True):
        typer.echo(f"{entry}\n  {says}")
        typer.echo(f"  id {_id(item)}; {len(item)} bytes and its place. Nothing was sent or written", err=True)


def _format(suffix: str, statements: Sequence[Statement], items: Sequence[bytes]) -> bytes:
    """Return what a file of that kind has."""
    from glasslog.statement import to_json

    if suffix == ".cbor":
        return b"".join(items)
    texts = [to_json(one) for one in statements]
    if suffix in (".jsonl", ".ndjson"):
        return "".join(text + "\n" for text in texts).encode()
    return (texts[0] if len(texts) == 1 else "[" + ",\n".join(texts) + "]").encode() + b"\n"


def _send(items: Sequence[bytes], to: Destination, *, apart: bool) -> list[Receipt]:
    if to.node is None and to.spool is None:
        return []
    from glasslog_lab.client import Client

    with _using_spool(), Client(to.node, token_file=to.token_file, spool=to.spool) as client:
        return client.submit_encoded(items, wait=to.wait, apart=apart, as_is=to.as_is, waive=to.waive)


def send_folder(
    folder: Path, address: str, token: str | None, *, wait: bool, json: bool, as_is: bool = False, waive: Waive = None
) -> None:
    """Send a spool to a node and say what became of it. Status: 0 all sent, 1 something is damaged or refused.

    Raises:
        OperatingError: FILE-01, FILE-08; CLIENT-nn, the node does not answer; what was sent until then stays so.
    """
    from glasslog_lab.client import Client

    def tell(receipt: Receipt) -> None:
        if not json and (receipt.state == "published" or not wait):
            for line in receipt.lines():
                typer.echo(line)

    with _using_spool(), Client(Address(address, token), spool=folder, patience=_SPOOL_PATIENCE_SECONDS) as client:
        drained = client.send_spool(wait=wait, on_receipt=tell, as_is=as_is, waive=waive)
    if json:
        typer.echo(_describe_drained(drained))
    else:
        for problem in drained.problems:
            sys.stderr.write(f"{problem}\n")
        typer.echo(f"{len(drained.receipts)} submission(s) sent, {len(drained.problems)} left; see {folder}/done")
    if drained.problems:
        raise typer.Exit(EXIT_LEFT)


def _describe_drained(drained: Drained) -> str:
    problems = [{"code": one.code, "fact": one.fact, "next": one.next_step} for one in drained.problems]
    return json.dumps({"submissions": [one.describe() for one in drained.receipts], "problems": problems})


@contextmanager
def _using_spool() -> Generator[None]:
    """Give a spool that cannot be read or written the codes of every command for files; Python keeps its own."""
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
    lines = [f"statement {_id(item)}" for item in items]
    if to.output is None:
        return [*lines, "Next: send it with --node ADDRESS, or keep it with --spool FOLDER"]
    meant = ["--as-is"] if to.as_is else [word for waiver in to.waive or () for word in ("--waive", waiver)]
    spell = spell_command if _has_default_node() else spell_for_node
    return [*lines, f"Next: {spell('submit', to.output, '--wait', *meant)}"]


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
    """Return a statement's id (specs/statements.md, V6)."""
    return sha256(item).hexdigest()
