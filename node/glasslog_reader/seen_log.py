"""Remember what this user has seen of a log, so that an older or forked copy is noticed (verdict.md, VD9).

The state only ever adds refusals. If it cannot be read or written, the caller works as it would on its first run.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import NoReturn

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.ledger.stub import STUB_START
from glasslog.predicates.base import read_subjects
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.model import Model
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal, list_targets
from glasslog.search_index.search_keys import Role
from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import format_command, join_words
from glasslog_reader.light.state_file import StateFile
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.log_entry import Entry, select
from glasslog_reader.searching.query import Query
from glasslog_reader.seen_state import State, StoredEntry, decode_entry, encode_entry, locate_states

_ROOTS_KEPT = 256
_MODELS_KEPT = 10_000
_ENTRY_BYTES_KEPT = 2 << 20
_BUNDLES_READ = 16  # of one author's withdrawals in one run; the newest are those that a restored copy would lack
_TRIES = 16
_OBJECTING = frozenset([*Withdrawal.type_uris(), *CompromiseNotice.type_uris()])


class SeenLog:
    """What earlier runs saw of a log, compared with one copy of it.

    Attributes:
        notes: Sentences about damaged state files.
    """

    def __init__(self, lookup: Lookup, policy: Path, model: bytes) -> None:
        """Read the state, for a verdict on the model with this digest.

        Raises:
            OperatingError: LIGHT-06, the copy contradicts what was seen; or as ``Lookup.find``.
        """
        self._lookup, self._policy, self._model = lookup, policy, model.hex()
        self._files = [StateFile(path) for path in _locate(lookup)]
        self.notes: list[str] = []
        self._states = [self._read(file)[1] for file in self._files]
        self._collected: list[Entry] = []

    @property
    def size(self) -> int:
        """The largest size at which the log was seen; 0 if it never was."""
        return max((state.size for state in self._states), default=0)

    @property
    def missing_objection(self) -> int | None:
        """The log index of an entry that once refused this model or warned of it, if the copy lacks it."""
        indices = (state.models[self._model][0] for state in self._states if self._model in state.models)
        return next((index for index in indices if index >= self._lookup.size), None)

    @property
    def restore_step(self) -> str:
        """The advice for a user whose log is meant to differ from what was seen."""
        command = join_words(["del" if os.name == "nt" else "rm", *(str(file.path) for file in self._list_written())])
        return f"if its operator confirms that the log was restored from a backup, forget what was seen: {command}"

    def list_missing_entries(self) -> list[Entry]:
        """Return the remembered withdrawals and related entries that are beyond the end of the copy."""
        stored = {each[0]: each for state in self._states for each in state.entries if each[0] >= self._lookup.size}
        return [decode_entry(*each) for each in stored.values()]

    def list_withdrawn(self) -> list[Model | Pin]:
        """Return the pins and model attestations that the remembered and the newly collected withdrawals name."""
        stored = {each[0]: each for state in self._states for each in state.entries}
        entries = [*self._collected, *(decode_entry(*each) for each in stored.values())]
        return [entry.predicate for entry in entries if isinstance(entry.predicate, Model | Pin)]

    def save(self, authors: Iterable[str], objecting: Iterable[int]) -> None:
        """Remember the copy's checkpoint, these authors' withdrawals, and the entries that object to the model.

        Raises:
            OperatingError: LIGHT-06, another process has meanwhile seen a conflicting history.
        """
        if not self._files:
            return
        searched, found = self._collect(authors)
        indices = [index for index in objecting if index < self._lookup.size and not self._is_stub(index)]
        found += self._read_withdrawals(indices)
        self._collected += found
        last = max(indices, default=None)
        objection = None if last is None else (last, sha256(self._lookup.leaf(last)).hexdigest())
        for file in self._files:
            for _ in range(_TRIES):
                data, state = self._read(file)
                self._merge(state, searched, found, objection)
                try:
                    if (encoded := state.encode()) == data or file.swap(data, encoded):
                        break
                except OperatingError:  # such as a read-only home folder
                    break

    def _is_stub(self, index: int) -> bool:
        """Return whether a leaf is withheld, so that its bytes can be neither remembered nor compared."""
        return self._lookup.leaf(index).startswith(STUB_START)

    def _list_written(self) -> list[StateFile]:
        return [file for file in self._files if os.path.lexists(file.path)]

    def _read(self, file: StateFile) -> tuple[bytes | None, State]:
        """Return a file's content and its state, after checking that the copy does not contradict that state."""
        try:
            data = file.read()
        except OperatingError:
            return None, State()
        if (state := State() if data is None else State.decode(data)) is None:
            note = f"{file.path} was damaged, so this copy of the log was not compared with what was seen before."
            self.notes += [] if note in self.notes else [note]
            return data, State()
        lookup = self._lookup
        size, root = next((each for each in reversed(state.roots) if each[0] <= lookup.size), (0, ""))
        if size and not lookup.extends(size, bytes.fromhex(root)):
            self._refuse_fork(file, state, f"at size {size:,}")

        # A shorter copy can be compared only with older checkpoints, so the remembered entries are compared too.
        if lookup.size < state.size:
            leaves = [(at, sha256(bytes.fromhex(leaf)).hexdigest()) for at, leaf, _ in state.entries]
            for index, digest in (*leaves, state.models.get(self._model, (-1, ""))):
                is_comparable = size <= index < lookup.size and not self._is_stub(index)
                if is_comparable and sha256(lookup.leaf(index)).hexdigest() != digest:
                    self._refuse_fork(file, state, f"at log index {index}")
        return data, state

    def _refuse_fork(self, file: StateFile, state: State, where: str) -> NoReturn:
        label, step = self._lookup.source.label, "notify the log's operator"
        with suppress(OperatingError):
            folder = file.keep(f"fork-{state.size}", {"seen.note": state.checkpoint.encode()})
            compare = format_command("log", "compare", folder / "seen.note", label, policy=self._policy)
            step = f"{step}, and compare the two with `{compare}`"
        fact = f"the log has forked: {where}, {label} differs from the log that this machine saw before"
        raise OperatingError("LIGHT-06", fact, f"{step}; {self.restore_step}")

    def _collect(self, authors: Iterable[str]) -> tuple[list[str], list[Entry]]:
        """Return the authors whose new withdrawals and notices could be read, and those entries with their targets."""
        lookup, searched, found = self._lookup, list[str](), list[Entry]()
        for author in authors:
            with suppress(OperatingError):  # the verdict does not depend on this, and the next run tries again
                key = lookup.identify(author)
                if (start := min(state.searched.get(key, 0) for state in self._states)) < lookup.size:
                    query = Query(types=_OBJECTING, author=key)
                    bundles = sorted(at for part in lookup.plan(query) for at in part if at >= start // TILE_WIDTH)
                    objecting = lookup.read(query, bundles[-_BUNDLES_READ:])
                    found += [*objecting, *_find_targets(lookup, objecting, key)]
                    searched.append(key)
        return searched, found

    def _read_withdrawals(self, indices: Iterable[int]) -> list[Entry]:
        """Return the withdrawals and notices at these indices, with their targets. A base's author may be anybody."""
        found: list[Entry] = []
        for index in indices:
            with suppress(OperatingError):  # the verdict does not depend on this
                entry = self._lookup.entry(index)
                if entry is not None and entry.type in _OBJECTING:
                    found += [entry, *_find_targets(self._lookup, [entry], entry.author_key)]
        return found

    def _merge(
        self, state: State, searched: Iterable[str], found: Iterable[Entry], objection: tuple[int, str] | None
    ) -> None:
        lookup = self._lookup
        if lookup.size > state.size:
            root = Checkpoint.parse(Note.parse(lookup.note).text).root
            state.checkpoint = lookup.note.decode()
            state.roots = [*state.roots, (lookup.size, root.hex())][-_ROOTS_KEPT:]
        if objection is not None and objection[0] > state.models.get(self._model, (-1, ""))[0]:
            state.models = dict([*state.models.items(), (self._model, objection)][-_MODELS_KEPT:])
        state.searched |= {author: max(lookup.size, state.searched.get(author, 0)) for author in searched}
        added = {
            entry.index: encode_entry(entry) for entry in found if entry.disowned_at is None and entry.stub is None
        }
        state.entries = _keep_newest(added | {each[0]: each for each in state.entries})


def _find_targets(lookup: Lookup, entries: Iterable[Entry], author: str) -> list[Entry]:
    """Return what withdrawals name, with the releases' model attestations. These say which weights are meant."""
    named = [list_targets(each, read_subjects(entry.statement)) for entry, each in select(entries, Withdrawal)]
    ids = [digest for keys in named for algorithm, digest in keys if algorithm == STATEMENT]
    targets = lookup.search(Query(frozenset(ids), frozenset([Role.ID]), author=author)) if ids else []
    contents = (digest for keys in named for algorithm, digest in keys if algorithm != STATEMENT)
    targets += lookup.find(contents, types=[Model, Pin], author=author, subjects_only=True)
    cited = filter(None, (digest_of(release.model, STATEMENT) for _, release in select(targets, Release)))
    return [*targets, *lookup.find(cited, types=[Model], author=author, subjects_only=True)]


def _keep_newest(entries: Mapping[int, StoredEntry]) -> list[StoredEntry]:
    kept, room = list[StoredEntry](), _ENTRY_BYTES_KEPT
    for index in sorted(entries, reverse=True):
        if (size := len(entries[index][1]) // 2) <= room:
            kept.append(entries[index])
            room -= size
    return kept[::-1]


def _locate(lookup: Lookup) -> list[Path]:
    """Return the log's state files.

    A file is named after the origin and a set of keys. The founders' keys find it again after the validators have
    changed. The present keys find it if those validators present another genesis. The trust policy's keys find
    it offline. Until a change, the three are equal.
    """
    if lookup.trusted is None:
        return []
    founders = [validator.log_key or b"" for validator in lookup.epochs[0].members.validators]
    present = [validator.log for validator in lookup.trusted.epochs[-1].policy.bft().members]
    trusted = [validator.log for validator in lookup.trusted.epochs[0].policy.bft().members]
    return locate_states(lookup.origin, (founders, present, trusted))
