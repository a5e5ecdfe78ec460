"""Tell readers that an author can no longer write, so that they do not take its silence for approval (Y14)."""

from __future__ import annotations

from collections.abc import Iterable

from glasslog.reconfiguration.epoch_history import EpochHistory, epoch_at


def note_former_authors(epochs: EpochHistory, size: int, authors: Iterable[str]) -> list[str]:
    """Return a sentence for each of these members and publishers whose way into a log of this size is closed."""
    if len(epochs) < 2:
        return []
    members, notes = epoch_at(epochs, size).members, list[str]()
    for author in sorted(set(authors)):
        name = author.rpartition("@")[2]
        member = members.member(name)
        if member is None:
            fact = "is no longer a member of this log"
        elif member.author_key is None or not member.quota_entries or not member.quota_bytes:
            fact = "may no longer write to this log"
        else:
            continue
        if name == author:
            notes.append(f"{name} {fact}, so it cannot withdraw this model.")
        else:
            notes.append(f"{name} {fact}, so {author} can withdraw this model only through another sponsor.")
    return notes
