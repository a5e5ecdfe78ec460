"""Checks the files that a mirror serves beside its tiles: dates, epoch transitions, the witnessed checkpoint (P13)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from glasslog.dating import DATES, DateList, note_path, read_said
from glasslog.errors import ProtocolError
from glasslog.light.epochs import HANDOVER_BYTES_MAX, change_path, hand_over_path
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog.note import NOTE_BYTES_MAX
from glasslog.tiles import TILE_WIDTH
from glasslog_reader.files import read_checkpoint
from glasslog_reader.mirror.beside import WITNESSED, check_note
from glasslog_reader.mirror.epochs import Epochs, check_change, check_hand_over
from glasslog_reader.mirror.verified import VerifiedCopy


class Fault(NamedTuple):
    """A problem with a site's file, or with a validator's attestation of its search index."""

    code: str
    fact: str


class VoteFinder:
    """A leaf reader that also records voting-rule entries, so that two checks share one read of each bundle."""

    def __init__(self, copy: VerifiedCopy) -> None:
        self._copy = copy
        self._seen: set[int] = set()
        self._authors: dict[int, str] = {}

    def leaves(self, bundle: int) -> list[bytes]:
        """Return the verified leaves of an entry bundle."""
        leaves = self._copy.leaves(bundle)
        if bundle not in self._seen:
            self._seen.add(bundle)
            for index, leaf in enumerate(leaves, bundle * TILE_WIDTH):
                if (declaration := read_said(leaf)) is not None:
                    self._authors[index] = declaration.author
        return leaves

    def finish(self) -> dict[int, str]:
        """Read the remaining bundles, and return each such entry's author by log index."""
        for bundle in range(-(-self._copy.size // TILE_WIDTH)):
            if bundle not in self._seen:
                self.leaves(bundle)
        return self._authors


def check_dates(copy: VerifiedCopy, epochs: Epochs, data: bytes | None, votes: dict[int, str]) -> Iterator[Fault]:
    """Compare the date list with the leaves, and verify each day's checkpoint. ``data`` is the list as served."""
    listed = None if data is None else DateList.decode(data)
    if listed is None or listed.encode() != data:
        yield Fault("SITE-04", f"{DATES} is {'missing' if data is None else 'damaged'}")
        return
    if listed.size > copy.size or (listed.size < copy.size and "://" not in copy.label):  # a node publishes meanwhile
        yield Fault("SITE-04", f"{DATES} is for size {listed.size}, and the checkpoint has size {copy.size}")
        return
    validators = {member.name for tenure in epochs.tenures for member in tenure.members.validators}
    possible = {index for index in votes if index < listed.size}
    required = {index for index in possible if votes[index] in validators}  # a node lists only these
    if not required <= set(listed.votes) <= possible or len(set(listed.votes)) < len(listed.votes):
        yield Fault("SITE-03", f"{DATES} does not list the log's entries about voting rules")
    present = epochs.policy_of(epochs.tenures[-1])
    for day, size in listed.notes.items():
        if size <= copy.size:
            policy, path = epochs.choose_policy(size, present), note_path(day)
            check = partial(check_note, path, size, copy.stated.origin, copy.trusted, policy, strict=True)
            yield from _check_file(copy, path, NOTE_BYTES_MAX, check, is_required=True)
        else:
            yield Fault("SITE-04", f"{DATES} has size {size} for {day}, and the checkpoint has size {copy.size}")


def check_epochs(copy: VerifiedCopy, epochs: Epochs) -> Iterator[Fault]:
    """Verify the approved reconfiguration and transition proof of each past epoch, if they are served (P10)."""
    for before, after in pairwise(epochs.tenures):
        check = partial(check_change, before, after)
        yield from _check_file(copy, change_path(before.epoch), MESSAGE_BYTES_MAX, check)
        check = partial(check_hand_over, copy.trusted, epochs, before, after)
        yield from _check_file(copy, hand_over_path(before.epoch), HANDOVER_BYTES_MAX, check)


def check_witnessed(copy: VerifiedCopy) -> Iterator[Fault]:
    """Check that the witnessed checkpoint, if any, is of this log. Its witnesses are for an audit's trust policy."""

    def check(data: bytes) -> None:
        size = read_checkpoint(data, WITNESSED)[1].size
        if size <= copy.size:
            check_note(WITNESSED, size, copy.stated.origin, copy.trusted, None, data)

    return _check_file(copy, WITNESSED, NOTE_BYTES_MAX, check)


def _check_file(
    copy: VerifiedCopy, path: str, size_max: int, check: Callable[[bytes], None], *, is_required: bool = False
) -> Iterator[Fault]:
    data = copy.read(path, size_max=size_max)
    if data is None:
        if is_required:
            yield Fault("SITE-04", f"{path} is missing")
        return
    try:
        check(data)
    except ProtocolError as error:
        yield Fault("SITE-03", error.fact if path in error.fact else f"{path} does not verify: {error.fact}")
