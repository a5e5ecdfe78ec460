"""The files in which ``verify`` remembers a log (verdict.md, VD9). ``seen_log`` writes them."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any

from glasslog.publishers.registry import Credit
from glasslog.trust.policy import Policy
from glasslog_host.files.user_folders import find_user_folder
from glasslog_reader.searching.log_entry import Entry

_SUFFIX = ".v1"  # the format's version, so that releases with different formats keep separate files

type StoredEntry = tuple[int, str, list[Any] | None]


@dataclass(slots=True)
class State:
    """The content of a state file. Digests and leaves are hexadecimal.

    Attributes:
        checkpoint: The largest signed checkpoint; empty if there is none.
        roots: The size and root of that checkpoint and of some before it, in ascending order.
        models: For each model, the log index and leaf digest of the last entry that refused it or warned of it.
        entries: Withdrawals, their targets and compromise notices, as log index, leaf and credit, in log order.
        searched: For each author, the log size up to which those were collected.
    """

    checkpoint: str = ""
    roots: list[tuple[int, str]] = field(default_factory=list[tuple[int, str]])
    models: dict[str, tuple[int, str]] = field(default_factory=dict[str, tuple[int, str]])
    entries: list[StoredEntry] = field(default_factory=list[StoredEntry])
    searched: dict[str, int] = field(default_factory=dict[str, int])

    @property
    def size(self) -> int:
        """The largest size at which the log was seen; 0 if it never was."""
        return self.roots[-1][0] if self.roots else 0

    def encode(self) -> bytes:
        """Return the file's content."""
        body = json.dumps([self.checkpoint, self.roots, self.models, self.entries, self.searched]).encode()
        return sha256(body).hexdigest().encode() + b"\n" + body

    @classmethod
    def decode(cls, data: bytes) -> State | None:
        """Return None if the file is damaged. The checksum keeps a changed digit from passing for a fork."""
        checksum, _, body = data.partition(b"\n")
        return cls(*json.loads(body)) if checksum == sha256(body).hexdigest().encode() else None


def encode_entry(entry: Entry) -> StoredEntry:
    """Return an entry as a state stores it."""
    credit = [value.hex() if isinstance(value, bytes) else value for value in entry.credit or ()]
    return entry.index, entry.leaf.hex(), credit or None


def decode_entry(index: int, leaf: str, credit: list[Any] | None) -> Entry:
    """Return the entry that ``encode_entry`` stored."""
    entry = Entry.parse(index, bytes.fromhex(leaf))
    assert entry is not None, "only attestations are stored"
    if credit is None:
        return entry
    author, name, publisher, key, *numbers = credit
    return entry.credited(Credit(author, name, bytes.fromhex(publisher), bytes.fromhex(key), *numbers))


def read_states(origin: str, log_keys: Iterable[Iterable[bytes]]) -> dict[Path, State]:
    """Return the state in each readable file of a log that had these sets of log keys."""
    states: dict[Path, State] = {}
    for path in locate_states(origin, log_keys):
        try:
            state = State.decode(path.read_bytes())
        except OSError:
            continue
        if state is not None:
            states[path] = state
    return states


def read_remembered_entries(policy: Policy) -> list[Entry]:
    """Return the withdrawals and compromise notices, with their targets, that this machine has seen in a log."""
    origin = policy.logs[0][0].name
    log_keys = [[key.key for key, _ in policy.logs]]
    for epoch in policy.earlier:
        log_keys.append([member.log for member in epoch.members])
    stored = {entry[0]: entry for state in read_states(origin, log_keys).values() for entry in state.entries}
    return [decode_entry(*entry) for entry in stored.values()]


def locate_states(origin: str, log_keys: Iterable[Iterable[bytes]]) -> list[Path]:
    """Return the state file for each set of log keys; none if the user has no home folder."""
    folder = find_user_folder("XDG_STATE_HOME", "~/.local/state", "LOCALAPPDATA")
    if folder is None:
        return []
    names = {sha256(b"".join([origin.encode(), *sorted(keys)])).hexdigest()[:32] for keys in log_keys}
    return [folder / "seen" / f"{name}{_SUFFIX}" for name in sorted(names)]
