"""The light client: ``open``, ``update``, ``fetch``, ``verify``, ``require`` (specs/light-client.md).

Every check is ``glasslog.light``'s. Here bytes are fetched, and what was seen is kept in one file. What does not hold
raises a ``LightError``, what cannot be read an ``OperatingError``; both have ``code``, ``fact`` and ``next_step``.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from time import time
from typing import TypeVar

from glasslog.bundle.form import BUNDLE_BYTES_MAX
from glasslog.bundle.making import make_dated_bundle
from glasslog.bundle.verifying import Verified, read_policy
from glasslog.errors import ProtocolError
from glasslog.light.epochs import HANDOVER_BYTES_MAX, Head, find_lead, warn_of_past_keys
from glasslog.light.refusals import Claim, ForkError, LightError, RollbackError
from glasslog.light.trusted import TRUSTED_BYTES_MAX, TrustedLog, decode_trusted, encode_trusted
from glasslog.policy import POLICY_BYTES_MAX
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, StoreError
from glasslog_host.files import give_reason, hold_lock, write_whole
from glasslog_host.genesis import load_genesis
from glasslog_host.texts import plain_lines
from glasslog_reader.files import read_note_file
from glasslog_reader.sources import Upstream, open_source
from glasslog_reader.sources.reader import SourceReader

PATIENCE_SECONDS = 60.0
_TRIES = 16
_T = TypeVar("_T")


@contextmanager
def _told(path: str | Path, code: str = "LIGHT-13") -> Generator[None]:
    """Say by the code on which programs branch that a file or log cannot be read or written."""
    try:
        yield
    except OSError as error:
        fact = f"{path}: {give_reason(error)}"
        raise StoreError(code, fact, "check the path, its permissions and the disk") from error
    except OperatingError as error:
        if not error.code.startswith("FILE-"):
            raise
        raise StoreError(code, error.fact, error.next_step) from error


def _read_file(path: str | Path, size_max: int) -> bytes:
    """Return a file's bytes, one more than may be at most: whoever parses them refuses these."""
    with _told(path), Path(path).open("rb") as file:
        return file.read(size_max + 1)


class StateFile:
    """Bytes under a path, replaced whole, and only where they still are what a step began with (U8).

    Any number of processes may use one; a lock beside it is held for no longer than a write. What cannot be read or
    written raises ``StoreError`` LIGHT-13.
    """

    def __init__(self, path: Path) -> None:
        self.path = Path(os.path.realpath(path))  # one file has one lock, by whatever name

    def read(self) -> bytes | None:
        """Return what is there, or None."""
        with _told(self.path):
            try:
                with self.path.open("rb") as file:
                    return file.read(TRUSTED_BYTES_MAX + 1)
            except FileNotFoundError:
                return None

    def swap(self, old: bytes | None, new: bytes) -> bool:
        """Write *new* if *old* is still what is there, durably and whole; tell whether it was."""
        with self._locked():
            if self.read() != old:
                return False
            write_whole(self.path, new)
            return True

    def keep(self, name: str, files: Mapping[str, bytes]) -> Path:
        """Write files into the folder *name* beside the state, and return it: what a refusal rests on."""
        folder = self.path.with_name(f"{self.path.name}.{name}")
        with self._locked():
            for place, data in files.items():
                (folder / place).parent.mkdir(parents=True, exist_ok=True)
                write_whole(folder / place, data)
        return folder

    @contextmanager
    def _locked(self) -> Generator[None]:
        with _told(self.path):
            self.path.parent.mkdir(parents=True, exist_ok=True)
            with hold_lock(self.path.with_name(f".{self.path.name}.lock"), wait=True):
                yield


class LightClient:
    """Verifies what a log says without holding it. Made by ``open``; any number may use one state file.

    A *log* is whatever serves one: the address of a node or mirror, a mirror's folder, a replica's folder.
    """

    def __init__(self, state: StateFile, patience: float) -> None:
        self._state = state
        self._patience = patience

    @classmethod
    def open(
        cls,
        state: str | Path,
        *,
        policy: str | Path | None = None,
        genesis: str | Path | None = None,
        checkpoint: str | Path | None = None,
        patience: float = PATIENCE_SECONDS,
    ) -> LightClient:
        """Go on from a state file, or begin one that trusts a policy or a genesis, a checkpoint, or both (U1, U2).

        What is named is read again each time, and has to agree with the state. ``patience`` is how many seconds an
        address may take in one call.

        Raises:
            LightError: LIGHT-01 nothing to trust, or no state file; LIGHT-02 the state is of something else.
            OperatingError: a file cannot be read or written.
        """
        named = _begin(policy, genesis, checkpoint)
        client = cls(StateFile(Path(state)), patience)
        if client._state.read() is None:
            if named == TrustedLog():
                fact = f"{state} does not exist, and neither a policy, a genesis nor a checkpoint is named"
                raise LightError("LIGHT-01", fact, "name what you trust: LightClient.open(state, policy=FILE)")
            client._state.swap(None, encode_trusted(named))
        client._read()[1].check_begun_with(named)
        return client

    def update(self, log: str | Path, *, max_age: float | None = None, hand_overs: Sequence[str | Path] = ()) -> Head:
        """Take in the newest checkpoint of *log* and return it; it has to go on from all that was seen (U3 to U5).

        ``max_age`` refuses one that honest validators cosigned longer than so many seconds ago. ``hand_overs`` are
        files that lead from epoch to epoch, where *log* does not have them itself. ``caution`` in what is returned says
        if keys of the past could have led here.

        Raises:
            LightError: LIGHT-03 to LIGHT-09, LIGHT-12 and LIGHT-14; what was trusted stays. Of a fork, and of a log
                that went back, the notes are kept beside the state file.
            OperatingError: *log* or a file cannot be read, or not in time.
        """
        files = [_read_file(each, HANDOVER_BYTES_MAX) for each in hand_overs]

        def follow(trusted: TrustedLog) -> tuple[TrustedLog, Head]:
            with self._open(log) as source:
                after = _follow(trusted, source, files)
            assert after.head is not None
            if max_age is not None and time() - after.head.time > max_age:
                fact = f"the newest checkpoint there was cosigned {time() - after.head.time:.0f} s ago, not {max_age:g}"
                raise LightError("LIGHT-12", fact)
            has_crossed = len(after.epochs) > max(1, len(trusted.epochs))  # a pinned checkpoint begins with one
            seen = 0 if trusted.head is None else trusted.head.time
            caution = warn_of_past_keys(seen, int(time())) if has_crossed else ""
            return after, replace(after.head, caution=caution)

        return self._step(follow)

    def fetch(self, log: str | Path, index: int) -> Verified:
        """Return what the entry at log index *index* shows, proved out of *log* as ``update`` leaves it.

        Raises:
            LightError: as ``update`` and ``verify``; LIGHT-10, there is no published entry.
            OperatingError: as ``update``.
        """
        if index < 0:
            raise LightError("LIGHT-10", f"{index} is no place in a log", "count leaves from 0")

        def prove(trusted: TrustedLog) -> tuple[TrustedLog, Verified]:
            with self._open(log) as source:
                reader = SourceReader(source)
                after = _follow(trusted, source)
                try:
                    bundle = make_dated_bundle(reader, index)
                except ProtocolError as error:
                    fact = f"no proof can be made of leaf {index} there: {error.fact} ({error.code})"
                    raise LightError("LIGHT-10", fact, "name a published entry, or ask another replica") from error
                return after.verify(bundle, reader)

        return self._step(prove)

    def verify(self, bundle: bytes | str | Path, log: str | Path | None = None) -> Verified:
        """Return what a bundle shows: its bytes, or the file that it is in (U6, U7).

        Offline, its checkpoint is compared with the trusted one where they are of one size. With *log* both are shown
        to be of one history, whatever their sizes.

        Raises:
            LightError: LIGHT-02, LIGHT-04, LIGHT-06 to LIGHT-08, LIGHT-10 or LIGHT-11; with *log* also as ``update``.
            OperatingError: as ``update``.
        """
        data = bundle if isinstance(bundle, bytes) else _read_file(bundle, BUNDLE_BYTES_MAX)

        def check(trusted: TrustedLog) -> tuple[TrustedLog, Verified]:
            if log is None:
                return trusted.verify(data)
            with self._open(log) as source:
                return _follow(trusted, source).verify(data, SourceReader(source))

        return self._step(check)

    def require(self, claim: Claim, said: Verified) -> None:
        """Return if *said* shows *claim*, else refuse and say who can tell (U9).

        Raises:
            UnknowableError: LIGHT-20 to LIGHT-25.
        """
        TrustedLog.require(claim, said)

    @contextmanager
    def _open(self, log: str | Path) -> Generator[Upstream]:
        with ExitStack() as stack:
            with _told(log, "SOURCE-01"):
                source = stack.enter_context(open_source(str(log), patience=self._patience))
            yield source

    def _step(self, work: Callable[[TrustedLog], tuple[TrustedLog, _T]]) -> _T:
        """Do *work* on what is trusted now, and keep what comes of it unless another process was first: then again."""
        for _ in range(_TRIES):
            data, before = self._read()
            try:
                after, result = work(before)
            except (ForkError, RollbackError) as error:
                self._keep(error, before)
                raise
            if after == before or self._state.swap(data, encode_trusted(after)):
                return result
        fact = f"{self._state.path} was changed by others {_TRIES} times meanwhile"
        raise StoreError("LIGHT-13", fact)

    def _read(self) -> tuple[bytes, TrustedLog]:
        data = self._state.read()
        if data is None:
            raise LightError("LIGHT-01", f"{self._state.path} is gone")
        try:
            return data, decode_trusted(data)
        except LightError as error:
            raise LightError(error.code, f"{self._state.path}: {error.fact}") from error

    def _keep(self, error: ForkError | RollbackError, trusted: TrustedLog) -> None:
        """Keep beside the state what ``glasslog compare`` needs, and say so in the refusal."""
        files = {"policy": trusted.epochs[-1].policy.format()} if trusted.epochs else {}
        if isinstance(error, ForkError):
            files |= {"smaller.note": error.fork.smaller, "larger/checkpoint": error.fork.larger}
            files |= {f"larger/{path}": tile for path, tile in error.tiles.items()}
            # Named by the text alone: its signatures are made anew every few seconds.
            stated = error.fork.larger.rpartition(b"\n\n")[0]
            folder = self._state.keep(f"fork-{sha256(stated).hexdigest()[:12]}", files)
            sides = (folder / "smaller.note", folder / "larger")
            error.next_step = f"rely on neither: {_spell_compare(files, folder, *sides)}"
        elif b"\n\n" in error.seen:  # a pinned checkpoint may have no signature, and convicts nobody
            folder = self._state.keep("older", files | {"seen.note": error.seen, "served.note": error.served})
            step = _spell_compare(files, folder, folder / "seen.note", folder / "served.note", "LOG")
            error.next_step = f"ask another replica or mirror, and compare: {step}, where LOG is its address"


def verify_checkpoint(policy: Path, source: Upstream, reader: SourceReader) -> TrustedLog:
    """Verify a log's checkpoint against a trust policy, following epoch transitions, and keep no state.

    Raises:
        LightError: as ``LightClient.update``.
        OperatingError: the policy or the log cannot be read.
    """
    return _follow(_begin(policy, None, None), source, reader=reader)


def _follow(
    trusted: TrustedLog, source: Upstream, hand_overs: Sequence[bytes] = (), reader: SourceReader | None = None
) -> TrustedLog:
    """Follow a log, by its own hand-overs where it is in a later epoch than is known. They are believed in nothing."""
    reader = reader or SourceReader(source)
    try:
        return trusted.follow(reader, hand_overs)
    except LightError as error:
        if error.code not in ("LIGHT-04", "LIGHT-08") or hand_overs:
            raise
        try:
            lead = find_lead(trusted.epochs[-1] if trusted.epochs else None, source, reader.read_epoch())
        except LightError as missing:
            raise missing if missing.code == "LIGHT-14" else error from None
        if not lead.hand_overs:
            raise
        return trusted.follow(reader, lead.hand_overs)


def _spell_compare(files: Mapping[str, bytes], folder: Path, *sides: Path | str) -> str:
    """Return the command that compares what is kept in a folder; POLICY is the reader's own where none was known."""
    return spell_command("compare", *sides, policy=folder / "policy" if "policy" in files else "POLICY")


def _begin(policy: str | Path | None, genesis: str | Path | None, checkpoint: str | Path | None) -> TrustedLog:
    """Return what the named files say to trust. Given both, keys are the policy's and the network is the genesis's."""
    trusted = TrustedLog()
    if genesis is not None:
        with _told(genesis, "GENESIS-06"):
            trusted = TrustedLog.from_genesis(load_genesis(Path(genesis)).leaves)
    try:
        if policy is not None:
            data = plain_lines(_read_file(policy, POLICY_BYTES_MAX), POLICY_BYTES_MAX)
            trusted = replace(TrustedLog.from_policy(read_policy(data)), genesis_hash=trusted.genesis_hash)
        if checkpoint is not None:
            with _told(checkpoint, "STORE-05"):
                note = read_note_file(Path(checkpoint))
            trusted = trusted.pin(note)
    except LightError:
        raise
    except ProtocolError as error:
        raise LightError("LIGHT-01", f"what is named to be trusted is not readable: {error}") from error
    return trusted
