"""Findings of the pre-submission check, the error that lists them, and waivers for single findings (V14)."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import asdict, dataclass, field
from hashlib import sha256

from glasslog.codes import find_next_step
from glasslog.errors import ProtocolError

type Place = tuple[str | int, ...]
type Waive = str | Collection[str] | None  # what ``waive=`` takes: one waiver ID, or several

LISTED_MAX = 100  # findings in one refusal; the others are counted
WAIVERS_MAX = 500  # they travel in a URL
AS_IS = "--as-is (Python: as_is=True, HTTP: ?as_is=true) turns off every check"
_WAIVER_DIGITS = 12
_WAIVER = re.compile(f"[0-9a-f]{{{_WAIVER_DIGITS}}}")


@dataclass(frozen=True, slots=True)
class Fault:
    """One problem found by the pre-submission check: its code, field path and description, free of secrets.

    The description begins with the path. ``statement`` is the position of its statement in the batch, from 0.
    ``waiver`` is the ID that waives this finding and no other; it is empty if the finding cannot be waived.
    """

    code: str
    place: str
    fact: str
    statement: int = 0
    waiver: str = field(default="", compare=False)


def make_waiver(*identity: object) -> str:
    """Derive a waiver ID, which lets one flagged value pass the check, from the values that identify the finding."""
    return sha256(ascii(("glasslog waiver v1", *identity)).encode()).hexdigest()[:_WAIVER_DIGITS]


def read_waivers(given: Waive) -> frozenset[str]:
    """Return the waiver IDs in one or several strings, each of which may be a comma-separated list.

    Raises:
        ProtocolError: GATE-06. It does not quote the string, which may be the secret itself.
    """
    texts = [given] if isinstance(given, str) else given or ()
    waivers = frozenset(part.strip() for text in texts for part in str(text).split(","))
    if not all(map(_WAIVER.fullmatch, waivers)):
        raise ProtocolError("GATE-06", f"a waiver is not {_WAIVER_DIGITS} hexadecimal digits")
    if len(waivers) > WAIVERS_MAX:
        fact = f"{len(waivers)} waivers are given, and the limit is {WAIVERS_MAX}"
        raise ProtocolError("GATE-06", fact, "submit the attestations in smaller batches")
    return waivers


def format_waivers(waivers: Iterable[str]) -> list[str]:
    """Return the command-line arguments that give these waivers."""
    return [word for waiver in sorted(waivers) for word in ("--waive", waiver)]


def format_query(waivers: Collection[str], *, as_is: bool) -> str:
    """Return the query string that tells a node to skip the check, or which findings are waived."""
    return "?as_is=true" if as_is else f"?waive={','.join(sorted(waivers))}" if waivers else ""


class GateError(ProtocolError):
    """The pre-submission check refused a batch of ``count`` statements because of ``faults``.

    The message names a finding once, even if several statements have it.
    """

    def __init__(self, faults: Sequence[Fault], count: int = 1) -> None:
        distinct = dict[str, Fault]()
        for fault in faults:
            distinct.setdefault(fault.waiver or fault.fact, fault)
        listed = list(distinct.values())[:LISTED_MAX]
        shown = [
            (f"attestation {fault.statement}: " if count > 1 else "")
            + fault.fact
            + (f" [--waive {fault.waiver}]" if fault.waiver else "")
            for fault in listed
        ]
        if more := len(distinct) - len(listed):
            shown.append(f"and {more} more")
        step = ", ".join(dict.fromkeys(find_next_step(fault.code) for fault in listed))
        if waiver := listed[0].waiver:
            step += (
                f"; to publish a flagged value unchanged, repeat the command with its waiver, such as --waive {waiver}"
                f' (Python: waive=["{waiver}"], HTTP: ?waive={waiver})'
            )
        super().__init__(faults[0].code, "; ".join(shown), f"{step}; {AS_IS}")
        self.faults = tuple(faults)

    def describe(self) -> list[dict[str, object]]:
        """Return the first problems that the pre-submission check found, as JSON values."""
        return [{**asdict(fault), "waiver": fault.waiver or None} for fault in self.faults[:LISTED_MAX]]
