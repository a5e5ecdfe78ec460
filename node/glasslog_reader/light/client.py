"""Fetch and verify checkpoints and entries, keeping the trusted state in one file (specs/protocol/light-client.md).

The checks themselves are in ``glasslog.light``. A failed check raises ``LightError`` and an I/O problem
``OperatingError``; both have ``code``, ``fact`` and ``next_step``.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from time import time

from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.encoding import BUNDLE_BYTES_MAX
from glasslog.bundle.verifier import Verified
from glasslog.errors import ProtocolError
from glasslog.light.epoch_transitions import HANDOVER_BYTES_MAX, Head, has_retired_keys, warn_of_retired_keys
from glasslog.light.errors import Claim, ForkError, LightError, RollbackError
from glasslog.light.trusted_state import TrustedLog, decode_trusted, encode_trusted
from glasslog_host.errors import ForkedError, StoreError
from glasslog_host.shell_commands import format_command
from glasslog_reader.light.state_file import StateFile
from glasslog_reader.light.trust_root import follow_saved, read_bounded, read_trust_root, translate_file_errors
from glasslog_reader.log_view import LogView
from glasslog_reader.publisher_bundles import extend_bundle
from glasslog_reader.sources import open_source
from glasslog_reader.sources.entry_reader import SourceReader
from glasslog_reader.witnessing.witnessed_log import LaggingWitnessError, WitnessedLog

PATIENCE_SECONDS = 60.0
_TRIES = 16


class LightClient:
    """A client that verifies a log's entries without storing the log. Create it with ``open``.

    Several clients may share one state file. A ``log`` argument is the URL of a node or mirror, a mirror's folder, or a
    node's data folder.
    """

    def __init__(self, state: StateFile, patience: float) -> None:
        self._state = state
        self._patience = patience
        self._named = TrustedLog()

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
        """Resume from a state file, or create one that trusts a policy or genesis, a checkpoint, or both (U1, U2).

        The named files are read on every call, and must be of the state file's log. The policy may be of any epoch:
        the client trusts only its keys and their successors, and the log must extend the saved checkpoint (U10).

        Args:
            state: The state file. It is created if it does not exist.
            policy: A trust policy file with the validators' keys. Its witnesses replace those that the state requires.
            genesis: The network's genesis. With ``policy``, it only identifies the network.
            checkpoint: A file with a signed checkpoint, bundle or tlog-proof that the log must extend.
            patience: The time limit for reading from a URL in one call, in seconds.

        Returns:
            The client.

        Raises:
            LightError: LIGHT-01, there is no valid state file or trust anchor; LIGHT-02, the state file is of
                another log, or has not seen the checkpoint.
            OperatingError: a file cannot be read or written.
        """
        named = read_trust_root(policy, genesis, checkpoint)
        client = cls(StateFile(Path(state)), patience)
        if client._state.read() is None:
            if named == TrustedLog():
                fact = f"{state} does not exist, and no trust policy, genesis or checkpoint was given"
                raise LightError("LIGHT-01", fact, "give a trust policy: LightClient.open(state, policy=FILE)")
            client._state.swap(None, encode_trusted(named))
        client._anchor_at(named, has_policy=policy is not None)
        return client

    def update(self, log: str | Path, *, max_age: float | None = None, hand_overs: Sequence[str | Path] = ()) -> Head:
        """Fetch the log's latest checkpoint, verify that it extends the trusted one, and trust it (U3 to U5).

        Args:
            log: The URL or folder of the log.
            max_age: Refuse a checkpoint that the validators cosigned more than this many seconds ago.
            hand_overs: Files with epoch transition proofs, for a log that does not serve them itself.

        Returns:
            The new trusted checkpoint. Its ``caution`` is set if retired keys could have forged the path to it.

        Raises:
            LightError: LIGHT-03 to LIGHT-09, LIGHT-12 or LIGHT-14; the trusted state is unchanged. After a fork or
                rollback, the conflicting checkpoints are saved next to the state file.
            OperatingError: the log or a file cannot be read, or not in time.
        """
        files = [read_bounded(each, HANDOVER_BYTES_MAX) for each in hand_overs]

        def follow(trusted: TrustedLog) -> tuple[TrustedLog, Head]:
            with self._open(log, trusted) as opened:
                after = follow_saved(trusted, opened.source, files)
            assert after.head is not None
            signed = opened.limit_time(after.head.time)
            if max_age is not None and time() - signed > max_age:
                fact = f"the latest checkpoint is {time() - signed:.0f} s old, but max_age is {max_age:g} s"
                raise LightError("LIGHT-12", fact)
            # A state with only a checkpoint gains its first epoch here.
            known = trusted.epochs[-1:] or after.epochs[:1]
            has_crossed = bool(known) and has_retired_keys(known[0], after.epochs[-1])
            seen = 0 if trusted.head is None else trusted.head.time
            caution = warn_of_retired_keys(seen, int(time())) if has_crossed else ""
            return after, replace(after.head, time=signed, caution=caution)

        return self._step(follow)

    def fetch(self, log: str | Path, index: int) -> Verified:
        """Update to the log's latest checkpoint, then fetch one entry and verify its inclusion.

        A publisher's attestation is credited to the publisher, as by a publisher bundle: revocation is not checked.

        Args:
            log: The URL or folder of the log.
            index: The entry's log index, from 0.

        Returns:
            The verified entry, with its author and date.

        Raises:
            LightError: as ``update`` and ``verify``; LIGHT-10, there is no published entry at this index.
            OperatingError: as ``update``.
        """
        if index < 0:
            raise LightError("LIGHT-10", f"{index} is not a log index", "give a log index of 0 or more")

        def prove(trusted: TrustedLog) -> tuple[TrustedLog, Verified]:
            with self._open(log, trusted) as opened:
                reader = SourceReader(source := opened.source)
                after = follow_saved(trusted, source)
                try:
                    with LogView(str(log), None, source=source) as view:
                        bundle = extend_bundle(view, reader, index, make_dated_bundle(reader, index))
                except ProtocolError as error:
                    fact = f"cannot build a proof for log index {index}: {error.fact} ({error.code})"
                    raise LightError(
                        "LIGHT-10", fact, "give the index of a published entry, or try another node or mirror"
                    ) from error
                return after.verify(bundle, reader)

        return self._step(prove)

    def verify(self, bundle: bytes | str | Path, log: str | Path | None = None) -> Verified:
        """Verify a proof bundle against the trusted state (U6, U7).

        Args:
            bundle: The bundle's bytes, or the path of its file.
            log: The URL or folder of the log. With it, the bundle's checkpoint is proved consistent with the trusted
                one. Without it, the two are compared only if they have the same size.

        Returns:
            The verified entry, with its author and date.

        Raises:
            LightError: LIGHT-02, LIGHT-04, LIGHT-06 to LIGHT-08, LIGHT-10 or LIGHT-11; with ``log`` also as ``update``.
            OperatingError: as ``update``.
        """
        data = bundle if isinstance(bundle, bytes) else read_bounded(bundle, BUNDLE_BYTES_MAX)

        def check(trusted: TrustedLog) -> tuple[TrustedLog, Verified]:
            if log is None:
                return trusted.verify(data)
            with self._open(log, trusted) as opened:
                return follow_saved(trusted, opened.source).verify(data, SourceReader(opened.source))

        return self._step(check)

    def require(self, claim: Claim, said: Verified) -> None:
        """Check that a verified entry proves a claim, to guard against concluding too much from it (U9).

        Args:
            claim: The conclusion that the caller wants to rely on.
            said: An entry returned by ``fetch`` or ``verify``.

        Raises:
            UnknowableError: LIGHT-20 to LIGHT-25, the entry does not prove the claim; ``next_step`` says what could.
        """
        TrustedLog.require(claim, said)

    @contextmanager
    def _open(self, log: str | Path, trusted: TrustedLog) -> Generator[WitnessedLog]:
        """Open the part of a log that the required witnesses cosigned, or all of it if none are required."""
        with ExitStack() as stack:
            with translate_file_errors(log, "SOURCE-01"):  # a copy that cannot be opened is no error of the witnesses
                policy = trusted.epochs[0].policy if trusted.epochs else None
                source = stack.enter_context(open_source(str(log), patience=self._patience, policy=policy))
            view = stack.enter_context(LogView(str(log), trusted.witnesses, source=source))
            try:
                opened = view.witnessed
                opened.require_policys_keys(trusted.witnesses)
            except ForkedError as error:
                raise LightError("LIGHT-06" if error.proven else error.code, error.fact, error.next_step) from error
            except (ProtocolError, LaggingWitnessError) as error:
                raise LightError(error.code, error.fact, error.next_step) from error
            yield opened

    def _anchor_at(self, named: TrustedLog, *, has_policy: bool) -> TrustedLog:
        """Trust only what these anchors lead to, and return the state.

        A policy's keys and witnesses are saved, so that they also apply to a later call without that policy.
        """
        self._read()[1].check_begun_with(named)
        self._named = named

        def adopt(trusted: TrustedLog) -> tuple[TrustedLog, TrustedLog]:
            after = trusted.with_witnesses(named.witnesses) if has_policy else trusted
            return after, after

        return self._step(adopt)

    def _step[T](self, work: Callable[[TrustedLog], tuple[TrustedLog, T]]) -> T:
        """Apply ``work`` to the trusted state and save the result, retrying if another process changed the state."""
        for _ in range(_TRIES):
            data, saved = self._read()
            before = saved.anchor_at(self._named)
            try:
                after, result = work(before)
            except (ForkError, RollbackError) as error:
                self._keep(error, before)
                raise
            if after == saved or after.is_unlinked or self._state.swap(data, encode_trusted(after)):
                return result
        fact = f"other processes changed {self._state.path} during each of {_TRIES} attempts"
        raise StoreError("LIGHT-13", fact)

    def _read(self) -> tuple[bytes, TrustedLog]:
        data = self._state.read()
        if data is None:
            raise LightError("LIGHT-01", f"{self._state.path} no longer exists")
        try:
            return data, decode_trusted(data)
        except LightError as error:
            raise LightError(error.code, f"{self._state.path}: {error.fact}") from error

    def _keep(self, error: ForkError | RollbackError, trusted: TrustedLog) -> None:
        """Save the evidence of a fork or rollback for ``glasslog log compare``, and put that command in the error."""
        files = {"policy": trusted.epochs[-1].policy.format()} if trusted.epochs else {}
        if isinstance(error, ForkError):
            files |= {"smaller.note": error.fork.smaller, "larger/checkpoint": error.fork.larger}
            files |= {f"larger/{path}": tile for path, tile in error.tiles.items()}
            # Name the folder by the checkpoint's text, because its signatures are renewed every few seconds.
            stated = error.fork.larger.rpartition(b"\n\n")[0]
            folder = self._state.keep(f"fork-{sha256(stated).hexdigest()[:12]}", files)
            sides = (folder / "smaller.note", folder / "larger")
            error.next_step = f"trust neither checkpoint, and run: {_compare_command(files, folder, *sides)}"
        elif b"\n\n" in error.seen:  # a pinned checkpoint may be unsigned, and then proves no misbehaviour
            folder = self._state.keep("older", files | {"seen.note": error.seen, "served.note": error.served})
            step = _compare_command(files, folder, folder / "seen.note", folder / "served.note", "LOG")
            error.next_step = f"compare with another node or mirror: {step}, where LOG is its address"


def _compare_command(files: Mapping[str, bytes], folder: Path, *sides: Path | str) -> str:
    """Return the command that compares the saved checkpoints, with a POLICY placeholder if no policy was saved."""
    return format_command("log", "compare", *sides, policy=folder / "policy" if "policy" in files else "POLICY")
