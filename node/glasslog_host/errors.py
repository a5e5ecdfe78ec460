"""Errors that a user or operator can fix, each with a code, a description and a next step."""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import contextmanager
from typing import NoReturn

from glasslog.codes import find_next_step
from glasslog.errors import PortableError, ProtocolError
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import on_one_line


class OperatingError(PortableError):
    """A problem with a file, setting or machine that the user can fix.

    ``next_step`` is the command or action that fixes it, by default the one listed for the code in ``codes.toml``.
    """

    def __init__(self, code: str, fact: str, next_step: str | None = None) -> None:
        self.code = code
        self.fact = on_one_line(fact)  # it may quote untrusted text
        self.next_step = on_one_line(next_step or find_next_step(code))
        super().__init__(f"{code} {self.fact}. Next: {self.next_step}")

    def reword(self, describe: Callable[[str], str], advise: Callable[[str], str]) -> None:
        """Replace the description and the next step by what these functions make of them."""
        self.fact, self.next_step = describe(self.fact), advise(self.next_step)
        self.args = (f"{self.code} {self.fact}. Next: {self.next_step}",)


def refuse(code: str, fact: str, next_step: str | None = None) -> NoReturn:
    """Raise an ``OperatingError``."""
    raise OperatingError(code, fact, next_step)


@contextmanager
def as_operating() -> Generator[None]:
    """Convert a ``ProtocolError`` to an ``OperatingError``, for commands whose failure is not a verdict on a log."""
    try:
        yield
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, error.next_step) from error


class TemporaryError(OperatingError):
    """A failure that may pass, so that the same command can succeed later."""


class StoreError(OperatingError):
    """The store cannot be opened, read or written."""


class ForkedError(StoreError):
    """A log is inconsistent with an earlier checkpoint: a fork.

    ``sides`` are the two views, as arguments for ``glasslog log compare``. ``proven`` means that trusted keys signed
    both.
    """

    def __init__(
        self, code: str, fact: str, sides: Sequence[object], *, proven: bool, policy: object | None = None
    ) -> None:
        compare = format_command("log", "compare", *sides, policy=policy or "POLICY")
        hint = "" if policy else ", where POLICY is the log's trust policy"
        super().__init__(
            code, fact, f"notify the log's members, and find out who signed both checkpoints: {compare}{hint}"
        )
        self.sides = tuple(sides)
        self.proven = proven


class RequestError(OperatingError):
    """A rejected HTTP request. ``status`` is its HTTP status, and ``members`` extra fields of the problem document."""

    def __init__(
        self,
        code: str,
        fact: str,
        next_step: str | None = None,
        *,
        status: int,
        members: Mapping[str, object] | None = None,
    ) -> None:
        super().__init__(code, fact, next_step)
        self.status = status
        self.members = dict(members or {})
