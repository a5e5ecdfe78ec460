"""``glasslog attest evaluation`` and the other commands that are generated from a predicate's schema.

Each command has one option per simple field, ``--facts`` for the other fields, and ``--template`` to print a commented
facts file.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from hashlib import sha256
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.examiner_results import Finding
from glasslog.predicates.field_types import Commitment, Organisation, Resource
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.reference_fields import REFERENCES
from glasslog.predicates.registry import PREDICATES
from glasslog.predicates.schema import (
    BoolKind,
    ChoiceKind,
    ListKind,
    RecordKind,
    RecordMember,
    TextKind,
    UintKind,
    ValueKind,
    list_members,
)
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_api.attest.references import References, can_be_inherited
from glasslog_cli.attest.destination import Destination, choose_urgent_destination, emit, with_destination
from glasslog_cli.attest.facts_file import build_statement, explain_kind, format_template, read_facts, read_subjects
from glasslog_cli.options import LookedUpIn, TrustedIn, location_option
from glasslog_cli.output import print_document, print_error
from glasslog_host.contexts import ADDRESS_PREFIXES, resolve_node
from glasslog_host.errors import OperatingError, refuse

Subjects = Annotated[
    list[str] | None,
    location_option("A subject of the attestation: NAME=sha256:HEX, a file or a model.", metavar="SUBJECT"),
]
About = Annotated[
    list[Path] | None,
    typer.Option(
        metavar="STATEMENT", help="An attestation, by file or log entry, whose subjects and matching fields are copied."
    ),
]
Facts = Annotated[Path | None, typer.Option(help="Read fields from this TOML or JSON file.")]
Template = Annotated[bool, typer.Option("--template", help="Print a commented template for --facts and exit.")]
OwnKey = Annotated[
    bool,
    typer.Option(
        "--own-key",
        help="Report the current key of the node in --node, instead of --key and --subject: its author key with "
        "--use blocks, or its receipt key with --use receipts.",
    ),
]
# The metavar and hint in help, for field types whose description in a template is too long or too technical.
_FORMS = {
    "text": ("TEXT", ""),
    "a name": ("NAME", ""),
    "a whole number": ("N", ""),
    "a whole number as text": ("N", ""),
    "a decimal number without exponent": ("DECIMAL", ""),
    "a date (RFC 3339 full-date)": ("YYYY-MM-DD", ""),
    "a time in UTC to the second (RFC 3339)": ("TIME", " (such as 2027-03-01T09:00:00Z)"),
    "a resource: digest, uri or name": ("RESOURCE", " (a digest, URI or name)"),
    "fields digest": ("DIGEST", ""),
    "fields name, lei, jurisdiction, domain": ("NAME", ""),
}
# The finding's format requires these numbers even if nothing was measured. No reader shows them for that outcome.
_NO_STATISTICS = {
    "statistic": "0",
    "threshold": "0",
    "nullCalibration": {
        "pairs": "0",
        "described": "No measurement is reported. Every number in this finding is a placeholder.",
        "falsePositiveRate": "1",
    },
}
_INQUIRY = {"access": "metadata", "method": {"name": "inquiry"}, **_NO_STATISTICS}
_URGENT = (Withdrawal, CompromiseNotice)
_ABOUT_URGENCY = (
    "Without -o, --spool or --dry-run, it is sent to your node, by default the context's. The command then waits until "
    "the log has it, and exits with 75 after ten minutes."
)
_ABOUT_INQUIRIES = (
    "For an accusation or a refusal, give the outcome inconclusive, and leave out the method and all numbers."
)


def __getattr__(name: str) -> Callable[..., None]:
    """Return the generated command for a name such as ``attest_training_segment``."""
    for predicate in PREDICATES:
        if name.partition("_")[2] == predicate.label().replace("-", "_"):
            return make_command(predicate)
    raise AttributeError(name)


def make_command(predicate: type[Predicate]) -> Callable[..., None]:
    """Generate the command function for a predicate type."""
    options = {member.field: member for member in list_members(predicate) if _fits_in_option(member.kind)}

    def command(
        *,
        subject: Subjects = None,
        about: About = None,
        facts: Facts = None,
        template: Template = False,
        own_key: OwnKey = False,
        log: LookedUpIn = None,
        policy: TrustedIn = None,
        to: Destination,
        **members: Any,  # noqa: ANN401 - the signature below says what
    ) -> None:
        if template:
            print_document(format_template(predicate) + (f"\n# {_ABOUT_INQUIRIES}\n" if predicate is Finding else ""))
            return
        if predicate in _URGENT:
            to = choose_urgent_destination(to)
        references = References(to.find_sources(log, policy))
        own = {} if facts is None else read_facts(facts)
        if predicate is Withdrawal and members["member_target"]:
            from glasslog_api.attest.withdrawal_targets import add_algorithm  # lazy: it loads the log's readers

            members["member_target"] = add_algorithm(members["member_target"], references.places)
        for field, member in options.items():
            if (given := members[f"member_{field}"]) not in (None, []):
                own[member.name] = _parse_option(member, given)
        if own_key:
            name, own["key"] = _find_own_key(to.node, own, is_named=bool(subject or about))
            subject = [f"{name}={own['key']}"]
        subjects, inherited = references.read_about(predicate, [str(path) for path in about or []])
        subjects = [*read_subjects(subject or []), *subjects]
        fields = {**inherited, **references.complete(predicate, own)}
        if not subjects and predicate is Withdrawal and (target := members["member_target"]):
            digest = references.refer(Withdrawal, "target", target)[0].digest
            subjects = [] if digest is None else [Subject("withdrawn", digest)]
        statement = build_statement(predicate, subjects, _complete_inquiry(fields) if predicate is Finding else fields)
        if taken := inherited.keys() - own.keys():
            print_error(f"copied from {(about or [])[0]}: {', '.join(sorted(taken))}")
        for word in references.list_unrelated(predicate, subjects):
            print_error(f"warning: {word} shares no subject with this release")
        emit([statement], to, is_urgent=predicate in _URGENT)

    *parameters, _ = inspect.signature(command, eval_str=True).parameters.values()
    parameters = [
        parameter for parameter in parameters if parameter.name not in options
    ]  # a predicate's field may be called log or policy
    if predicate is not CompromiseNotice:
        parameters = [parameter for parameter in parameters if parameter.name != "own_key"]
    parameters[4:4] = [
        inspect.Parameter(
            f"member_{field}", inspect.Parameter.KEYWORD_ONLY, default=None, annotation=_option(predicate, member)
        )
        for field, member in options.items()
    ]
    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]  # read by inspect.signature
    command.__doc__ = _describe(predicate)
    return with_destination(command)


def _complete_inquiry(fields: dict[str, Any]) -> dict[str, Any]:
    """Return a finding's fields, with placeholders if it is inconclusive and reports no measurement."""
    is_inquiry = fields.get("outcome") == "inconclusive" and fields.keys().isdisjoint(_NO_STATISTICS)
    return _INQUIRY | fields if is_inquiry else fields


def _find_own_key(node: str | None, fields: Mapping[str, object], *, is_named: bool) -> tuple[str, str]:
    """Return a node's name, and the digest of its current key for the ``use`` among a compromise notice's fields."""
    if is_named or "key" in fields:
        refuse("ATTEST-02", "--own-key is given together with a key or a subject", "leave out one of them")
    if node is None and (default := resolve_node()) is not None:
        node = default.value
    if node is None or node.startswith(ADDRESS_PREFIXES):
        refuse("CLIENT-03", "--own-key reads the node's own files", "give --node the node's configuration file")
    if fields.get("use") not in ("blocks", "receipts"):
        refuse("ATTEST-02", "--own-key finds only author and receipt keys", "add --use blocks or --use receipts")
    from glasslog_node.config import load_config
    from glasslog_node.operations.reconfiguration import read_epochs
    from glasslog_node.scitt.receipt_keys import read_signers

    settings = load_config(Path(node))
    if fields["use"] == "receipts":
        digest = next((signer.public.kid for signer in read_signers(settings.keys, settings.name)), None)
    else:
        member = read_epochs(settings)[-1].members.member(settings.name)
        digest = None if member is None or member.author_key is None else sha256(member.author_key).digest()
    if digest is None:
        refuse("ATTEST-02", f"{settings.name} has no key for {fields['use']}", "name the key with --key and --subject")
    print_error(f"the key of {settings.name} for {fields['use']} is sha256:{digest.hex()}")
    return settings.name, f"sha256:{digest.hex()}"


def _option(predicate: type[Predicate], member: RecordMember) -> Any:  # noqa: ANN401 - an annotation
    name = "--" + member.field.replace("_", "-")
    several = isinstance(member.kind, ListKind)
    kind: ValueKind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
    needed = " [required unless --about supplies it]" if can_be_inherited(predicate, member.field) else " [required]"
    needed = " [required for a test]" if predicate is Finding and member.name in _INQUIRY else needed
    needed = needed if member.required else ""
    if isinstance(kind, BoolKind):
        return Annotated[bool | None, typer.Option(f"{name}/--no-{name[2:]}", help=member.doc + needed)]
    form = explain_kind(kind)[0]
    metavar, hint = _FORMS.get(form, ("RESOURCE" if isinstance(kind, RecordKind) else "TEXT", f" ({form})"))
    if (predicate, member.field) in REFERENCES:
        hint = " (an attestation's file, id or log entry; a digest, URI or name)"
    option = typer.Option(name, help=member.doc + hint + needed, metavar=metavar)
    return Annotated[list[str] | None, option] if several else Annotated[str | None, option]


def _describe(predicate: type[Predicate]) -> str:
    shows = f"Shows: {predicate.SHOWS}\n\nDoes not show: {predicate.DOES_NOT_SHOW}\n\nSubjects: {predicate.SUBJECTS}"
    first = (predicate.__doc__ or predicate.label()).strip().split("\n", maxsplit=1)[0]
    paragraphs = [first]
    if predicate is Finding:
        paragraphs.append(_ABOUT_INQUIRIES)
    if predicate in _URGENT:
        paragraphs.append(_ABOUT_URGENCY)
    return "\n\n".join([*paragraphs, shows])


def _fits_in_option(kind: ValueKind) -> bool:
    """Return whether a field fits in an option: text, a number, a boolean, a resource or an organisation."""
    if isinstance(kind, ListKind):
        return _fits_in_option(kind.item)
    if isinstance(kind, RecordKind):
        return kind.record in (Resource, Commitment, Organisation)
    return isinstance(kind, TextKind | ChoiceKind | UintKind | BoolKind)


def _parse_option(member: RecordMember, given: Any) -> object:  # noqa: ANN401 - text, a list of it, or a truth: what Typer made of it
    """Convert an option's text to the value that a facts file would have. References are resolved later.

    Raises:
        OperatingError: ATTEST-02 if a number is not a whole number.
    """
    kind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
    if not isinstance(kind, UintKind):
        return given
    return (
        [_parse_count(member, text) for text in given]
        if isinstance(member.kind, ListKind)
        else _parse_count(member, given)
    )


def _parse_count(member: RecordMember, text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) < 20):
        raise OperatingError("ATTEST-02", f"{member.name} is not a whole number: {text[:60]!r}", f"{member.doc}")
    return int(text)
