"""Operating faults: a person or a machine, not a peer and not a bug. Each is a code, a fact and what to do next."""

from __future__ import annotations

from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager
from typing import NoReturn

from glasslog.codes import find_next_step
from glasslog.errors import PortableError, ProtocolError
from glasslog_host.commands import spell_command
from glasslog_host.installation import advise_packages
from glasslog_host.texts import on_one_line, quote


class OperatingError(PortableError):
    """Something here has to be mended: a file, a setting, a disk. ``next_step`` is the command or action that does it.

    Without one, it is what the table of codes says (``codes.toml``).
    """

    def __init__(self, code: str, fact: str, next_step: str | None = None) -> None:
        self.code = code
        self.fact = on_one_line(fact)  # it may quote a stranger's names
        self.next_step = on_one_line(next_step or find_next_step(code))
        super().__init__(f"{code} {self.fact}. Next: {self.next_step}")


def refuse(code: str, fact: str, next_step: str | None = None) -> NoReturn:
    """Raise an ``OperatingError``."""
    raise OperatingError(code, fact, next_step)


@contextmanager
def as_operating() -> Generator[None]:
    """Let a command end as one that cannot do its work, whatever rule of the protocol refuses: it judges no log."""
    try:
        yield
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, error.next_step) from error


def lacks_package(name: str, package: str) -> OperatingError:
    """Return the error for a file that only an optional package reads."""
    return OperatingError("EXTRA-01", f"{quote(name)} needs the Python package {package}", advise_packages(package))


class StoreError(OperatingError):
    """The store cannot be opened, read or made durable."""


class ForkedError(StoreError):
    """A log does not go on from what it showed before.

    ``sides`` are both histories, as ``glasslog compare`` takes them; ``proven``: keys that are trusted signed both.
    """

    def __init__(
        self, code: str, fact: str, sides: Sequence[object], *, proven: bool, policy: object | None = None
    ) -> None:
        compare = spell_command("compare", *sides, policy=policy or "POLICY")
        whose = "" if policy else ", where POLICY is the log's policy"
        super().__init__(code, fact, f"tell the log's members, and see who signed both: {compare}{whose}")
        self.sides = tuple(sides)
        self.proven = proven


class RequestError(OperatingError):
    """A client of this node asked for something it cannot have.

    ``status`` is the HTTP status, ``members`` what the problem document has besides.
    """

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
