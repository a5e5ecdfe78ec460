"""Fit an error's advice to the interface that the user called: one command, or one Python function.

Code below the interfaces does not know which of them called it. It refers to a setting as a bare ``--name``, and offers
alternatives as clauses. The interface then spells each setting in its own way, and drops the clauses that need a
setting which it lacks. Text in backticks or quotes, and a complete command such as ``glasslog audit --log X``, stays as
it is, so an option of any other command belongs there.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import wraps
from typing import Any, Protocol

from glasslog.codes import find_next_step
from glasslog.errors import ProtocolError
from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import COMMAND_START

_QUOTED = r"(?<!\w)'[^']*'|(?<!\w)\"[^\"]*\""
_COMMAND = rf"{COMMAND_START}(?:{_QUOTED}|[^,;`]|[,;](?! ))*"
_WAIVER = r"\[--waive \w+\]"  # programs read a finding's waiver from the message, so its form is fixed
_LITERAL = rf"`[^`]*`|{_WAIVER}|{_QUOTED}|{_COMMAND}"
_VALUE = rf"{_QUOTED}|(?!\()[^\s,;]*[^\s,;.:\])]"
_SETTING = re.compile(rf"{_LITERAL}|(?<![\w/=-])(?P<option>--[a-z][a-z0-9-]*[a-z0-9])(?![\w/=])")
_VALUE_AFTER = re.compile(rf" ({_VALUE})")
_CLAUSE_END = re.compile(rf"{_LITERAL}|\([^()]*\)|(?P<separator>; or,? |, or |; )")
_PROSE_WORDS = frozenset((
    "a", "an", "and", "another", "apply", "applies", "are", "as", "at", "between", "copies", "exclude", "excludes",
    "for", "from", "has", "if", "in", "instead", "is", "limits", "makes", "matches", "name", "names", "need", "needs",
    "of", "on", "once", "or", "out", "reads", "so", "that", "the", "to", "weights", "when", "which", "with", "without",
    "your", "already", "takes", "alone", "only",
))  # fmt: skip
# Settings that only the commands for single attestations have, although other commands read datasets and models too.
_SPECIALISTS = {
    "attest dataset": (
        "--format",
        "--field",
        "--separator",
        "--quote",
        "--header",
        "--no-header",
        "--skip-lines",
        "--decimal",
        "--encoding",
        "--expansion",
        "--tmp",
        "--empty",
        "--secret",
        "--one-in",
        "--croissant",
    ),
    "attest model": ("--weights", "--main", "--as-files", "--manifest"),
}
_SPECIALISTS_FLAGS = ("--header", "--no-header", "--empty", "--as-files")


class Interface(Protocol):
    """A command or a Python function."""

    @property
    def general_advice(self) -> str:
        """The next step if no other applies, such as reading the interface's help."""
        ...

    def spell(self, option: str, following: str | None) -> tuple[str, bool] | None:
        """Return a setting's spelling, and whether that includes the ``following`` word; None if there is none."""
        ...


_commands: list[Interface] = []  # not a context variable, because a command's worker threads belong to it
_function = ContextVar[Interface | None]("function", default=None)


def may_show_progress() -> bool:
    """Return whether progress may be printed. A public function prints nothing, unless a command has called it."""
    return bool(_commands) or _function.get() is None


def _keep_clauses(advice: str, interface: Interface) -> str | None:
    """Return the clauses of ``advice`` that a user of the interface can follow; None if there are none."""
    kept = ""
    for separator, clause in _split_clauses(advice):
        spelled, lacking = _spell(clause, interface)
        is_orphan = not kept and separator and clause.startswith("then ")  # it continues a dropped clause
        if not lacking and not is_orphan:
            kept += separator + spelled if kept else spelled.removeprefix("or ")
    return kept or None


def choose_advice(advice: str, code: str, interface: Interface) -> str:
    """Return the next step for an error. If the interface lacks its settings, name a command that has them."""
    if (fitted := _keep_clauses(advice, interface)) is not None:
        return fitted
    lacking = _spell(advice, interface)[1]
    for command, options in _SPECIALISTS.items():
        if lacking <= set(options):
            return _refer_to_specialist(advice, command, interface)
    return _keep_clauses(find_next_step(code), interface) or interface.general_advice


def _refer_to_specialist(advice: str, command: str, interface: Interface) -> str:
    """Return advice in which each setting is that of another command, and say how its result gets back here."""
    elsewhere = _spell(advice, _Specialist(command))[0]
    if command != "attest dataset":
        return f"this needs another command: {elsewhere}"
    if (taken := interface.spell("--dataset", None)) is not None:
        return f"attest the dataset first: {elsewhere}; then give its attestation with {taken[0]}"
    return f"convert the data to JSON Lines in UTF-8; or, to attest it as it is, {elsewhere}"


class _Specialist:
    """Another command, which is named with each of its options."""

    def __init__(self, name: str) -> None:
        self._name = name
        self.general_advice = f"see `glasslog {name} --help`"

    def spell(self, option: str, following: str | None) -> tuple[str, bool] | None:
        """Return the command with an option, and with its value if it takes one."""
        if option not in _SPECIALISTS[self._name]:
            return None
        if following is None or option in _SPECIALISTS_FLAGS:
            return f"`glasslog {self._name} {option}`", False
        return f"`glasslog {self._name} {option} {following}`", True


def fit_error(error: OperatingError | ProtocolError) -> None:
    """Rewrite an error's description and next step for the command or the public function that is running, if any.

    Both call this for what they raise. Code that reports an error without raising it calls it too.
    """
    interface = _commands[-1] if _commands else _function.get()
    if interface is not None:
        error.reword(lambda fact: _spell(fact, interface)[0], lambda step: choose_advice(step, error.code, interface))


def fit_note(note: str) -> str:
    """Return a note for the command or the public function that is running, if any.

    A setting that the interface lacks is named with a command that has it. If there is none, its clause is dropped.
    """
    interface = _commands[-1] if _commands else _function.get()
    if interface is None:
        return note
    spelled, lacking = _spell(note, interface)
    if not lacking:
        return spelled
    for command, options in _SPECIALISTS.items():
        if lacking <= set(options):
            return _spell(spelled, _Specialist(command))[0]
    return _keep_clauses(note, interface) or note


def _split_clauses(advice: str) -> list[tuple[str, str]]:
    """Return each clause with the separator before it."""
    clauses, separator, start = list[tuple[str, str]](), "", 0
    for found in _CLAUSE_END.finditer(advice):
        if found["separator"]:
            clauses.append((separator, advice[start : found.start()]))
            separator, start = found["separator"], found.end()
    return [*clauses, (separator, advice[start:])]


def _spell(text: str, interface: Interface) -> tuple[str, set[str]]:
    """Return text with its settings in the interface's spelling, and the settings that the interface lacks."""
    spelled, lacking, done = "", set[str](), 0
    for found in _SETTING.finditer(text):
        if found["option"] is None:
            continue
        value = _VALUE_AFTER.match(text, found.end())
        following = None if value is None or value[1] in _PROSE_WORDS or value[1].startswith("--") else value[1]
        spelling = interface.spell(found["option"], following)
        if spelling is None:
            lacking.add(found["option"])
            continue
        words, has_value = spelling
        spelled += text[done : found.start()] + words
        done = value.end() if has_value and value is not None else found.end()
    return spelled + text[done:], lacking


class CommandInterface:
    """A command with these options."""

    def __init__(self, name: str, options: frozenset[str]) -> None:
        self._options = options
        self.general_advice = f"see `glasslog {name} --help`"

    def spell(self, option: str, following: str | None) -> tuple[str, bool] | None:  # noqa: ARG002 - the protocol's signature
        """Return an option unchanged, if the command has it."""
        return (option, False) if option in self._options else None


class FunctionInterface:
    """A Python function. An option is the argument of the same name, unless ``renamed`` has a template for it.

    In a template such as ``options=ReadOptions(format={})``, the braces stand for the value. A flag has none.
    """

    def __init__(self, function: Callable[..., Any], renamed: Mapping[str, str]) -> None:
        self._function, self._renamed = function, renamed
        self.general_advice = f"see help(glasslog.{function.__name__})"

    def spell(self, option: str, following: str | None) -> tuple[str, bool] | None:
        """Return the keyword argument for an option."""
        template = self._renamed.get(option) or self._find_template(option.removeprefix("--").replace("-", "_"))
        if template is None:
            return None
        if "{}" not in template:
            return f"`{template}`", False
        if following is None:
            return f"`{template.format('…') if '(' in template else template.removesuffix('={}')}`", False
        is_literal = following.isdecimal() or following.isupper() or following.startswith(("'", '"'))
        return f"`{template.format(following if is_literal else repr(following))}`", True

    def _find_template(self, name: str) -> str | None:
        from inspect import signature  # lazy: only errors need it

        parameters = signature(self._function).parameters
        if (parameter := parameters.get(name)) is not None:
            is_flag = parameter.annotation in (bool, "bool", "bool | None")
            return f"{name}=True" if is_flag else f"{name}={{}}"
        negated = name.removeprefix("no_")
        return f"{negated}=False" if negated in parameters else None


@contextmanager
def running_command(interface: Interface) -> Generator[None]:
    """Make a command the interface, also for the public Python functions that it calls."""
    _commands.append(interface)
    try:
        yield
    except (OperatingError, ProtocolError) as error:
        fit_error(error)
        raise
    finally:
        _commands.remove(interface)


def python_interface[**P, T](renamed: Mapping[str, str] | None = None) -> Callable[[Callable[P, T]], Callable[P, T]]:
    """Return a decorator that makes a public function the interface, unless another one has called it.

    ``renamed`` is as in ``FunctionInterface``.
    """

    def decorate(function: Callable[P, T]) -> Callable[P, T]:
        interface = FunctionInterface(function, renamed or {})

        @wraps(function)
        def call(*arguments: P.args, **options: P.kwargs) -> T:
            if _function.get() is not None:
                return function(*arguments, **options)
            token = _function.set(interface)
            try:
                return function(*arguments, **options)
            except (OperatingError, ProtocolError) as error:
                fit_error(error)
                raise
            finally:
                _function.reset(token)

        return call

    return decorate


def remove_waivers(fact: str) -> str:
    """Return the findings of the check before submission without their waivers, for a command that takes none."""
    return re.sub(f" {_WAIVER}", "", fact)
