"""``glasslog attest evaluation`` and the like: each command is made from its predicate's own declaration.

``state_training_run`` is the command of ``training-run``: one option for every member that a word can say, a facts
file for the others, ``--template`` to print one with what each member means. No list of members stands here.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.referring import REFERENCES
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
from glasslog.predicates.values import Commitment, Organisation, Resource
from glasslog.predicates.vocabulary import PREDICATES
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_api.references import References, may_be_taken
from glasslog_cli.lab.emit import Destination, emit, with_destination
from glasslog_cli.lab.facts import explain_kind, print_template, read_facts, read_subjects, state
from glasslog_cli.lab.lookup import LookedUpIn, Places, TrustedIn
from glasslog_cli.location_parameters import location_option
from glasslog_host.errors import OperatingError

_PREFIX = "state_"
Subjects = Annotated[
    list[str] | None,
    location_option("What it is about (repeatable): NAME=sha256:HEX, a file or a model.", metavar="SUBJECT"),
]
About = Annotated[
    list[Path] | None,
    typer.Option(
        metavar="STATEMENT",
        help="A statement whose subjects this one is about too, by its file or its entry in a log. "
        "What it says already need not be said again.",
    ),
]
Facts = Annotated[Path | None, typer.Option(help="Members from a file: TOML or JSON.")]
Template = Annotated[bool, typer.Option("--template", help="Print such a file, explained, and stop.")]


def __getattr__(name: str) -> Callable[..., None]:
    """Return the command of a predicate: ``state_`` and its name with underscores."""
    for predicate in PREDICATES:
        if name == _PREFIX + predicate.label().replace("-", "_"):
            return make_command(predicate)
    raise AttributeError(name)


def make_command(predicate: type[Predicate]) -> Callable[..., None]:
    """Return the function that Typer makes the predicate's command from."""
    said = {member.field: member for member in list_members(predicate) if _is_sayable(member.kind)}

    def command(
        *,
        subject: Subjects = None,
        about: About = None,
        facts: Facts = None,
        template: Template = False,
        log: LookedUpIn = None,
        policy: TrustedIn = None,
        to: Destination,
        **members: Any,  # noqa: ANN401 - the signature below says what
    ) -> None:
        if template:
            typer.echo(print_template(predicate), nl=False)
            return
        references = References(Places(log, policy, to.node, to.token_file, to.spool))
        own = {} if facts is None else read_facts(facts)
        for field, member in said.items():
            if (given := members[f"member_{field}"]) not in (None, []):
                own[member.name] = _say(member, given)
        subjects, said_before = references.read_about(predicate, [str(one) for one in about or []])
        subjects = [*read_subjects(subject or []), *subjects]
        fields = {**said_before, **references.complete(predicate, own)}
        if not subjects and predicate is Withdrawal and (target := members["member_target"]):
            digest = references.refer(Withdrawal, "target", target)[0].digest
            subjects = [] if digest is None else [Subject("withdrawn", digest)]
        statement = state(predicate, subjects, fields)
        if taken := said_before.keys() - own.keys():
            typer.echo(f"taken from {(about or [])[0]}: {', '.join(sorted(taken))}", err=True)
        for word in references.list_strangers(predicate, subjects):
            typer.echo(f"nothing shows that {word} is about what is released here", err=True)
        emit([statement], to)

    *parameters, _ = inspect.signature(command, eval_str=True).parameters.values()
    parameters = [one for one in parameters if one.name not in said]  # a member may be called as a log's option is
    parameters[4:4] = [
        inspect.Parameter(
            f"member_{field}", inspect.Parameter.KEYWORD_ONLY, default=None, annotation=_option(predicate, member)
        )
        for field, member in said.items()
    ]
    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]  # read by inspect.signature
    command.__doc__ = _describe(predicate)
    return with_destination(command)


def _option(predicate: type[Predicate], member: RecordMember) -> Any:  # noqa: ANN401 - an annotation
    name = "--" + member.field.replace("_", "-")
    several = isinstance(member.kind, ListKind)
    kind: ValueKind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
    form = "; again for more" if several else ""
    what = "a statement's file, id or entry; a digest, URI or name"
    what = what if (predicate, member.field) in REFERENCES else explain_kind(kind)[0]
    needed = " [needed, unless --about has said it]" if may_be_taken(predicate, member.field) else " [needed]"
    text = f"{member.doc} ({what}{form})" + (needed if member.required else "")
    if isinstance(kind, BoolKind):
        return Annotated[bool | None, typer.Option(f"{name}/--no-{name[2:]}", help=text)]
    metavar = "RESOURCE" if isinstance(kind, RecordKind) else "TEXT"
    option = typer.Option(name, help=text, metavar=metavar)
    return Annotated[list[str] | None, option] if several else Annotated[str | None, option]


def _describe(predicate: type[Predicate]) -> str:
    shows = f"Shows: {predicate.SHOWS}\n\nDoes not show: {predicate.DOES_NOT_SHOW}\n\nSubjects: {predicate.SUBJECTS}"
    first = (predicate.__doc__ or predicate.label()).strip().split("\n", maxsplit=1)[0]
    return f"State: {first}\n\n{shows}"


def _is_sayable(kind: ValueKind) -> bool:
    """Whether a member can be an option: a word, a number, a resource by digest, an organisation by name."""
    if isinstance(kind, ListKind):
        return _is_sayable(kind.item)
    if isinstance(kind, RecordKind):
        return kind.record in (Resource, Commitment, Organisation)
    return isinstance(kind, TextKind | ChoiceKind | UintKind | BoolKind)


def _say(member: RecordMember, given: Any) -> object:  # noqa: ANN401 - text, a list of it, or a truth: what Typer made of it
    """Return what a facts file would have for an option's text; resources stay words, for ``References`` to look up.

    Raises:
        OperatingError: ATTEST-02, it is no whole number.
    """
    kind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
    if not isinstance(kind, UintKind):
        return given
    return [_count(member, one) for one in given] if isinstance(member.kind, ListKind) else _count(member, given)


def _count(member: RecordMember, text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) < 20):
        raise OperatingError("ATTEST-02", f"{member.name} is not a whole number: {text[:60]!r}", f"{member.doc}")
    return int(text)
