"""Read a trust root, and follow a log from it to the newest checkpoint (specs/protocol/light-client.md)."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from time import time

from glasslog.bundle.verifier import read_policy
from glasslog.crypto.signed_note import Note
from glasslog.errors import ProtocolError, UnconfirmedError
from glasslog.light.epoch_transitions import Epoch, advance_policy, verify_checkpoint, warn_of_retired_keys
from glasslog.light.errors import ForkError, LightError, RollbackError
from glasslog.light.transition_search import find_transitions, follow_policy
from glasslog.light.trusted_state import TrustedLog
from glasslog.trust.policy import POLICY_BYTES_MAX, Evaluation, Policy, select_validators
from glasslog_host.errors import OperatingError, StoreError
from glasslog_host.files.file_io import describe_os_error
from glasslog_host.files.genesis_file import load_genesis
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import trimmed_lines
from glasslog_reader.checkpoint_files import read_checkpoint, read_note_file
from glasslog_reader.sources import Upstream
from glasslog_reader.sources.entry_reader import SourceReader


@contextmanager
def translate_file_errors(path: str | Path, code: str = "LIGHT-13") -> Generator[None]:
    """Report file errors under the given error code, which the released API promises to callers."""
    try:
        yield
    except OSError as error:
        fact = f"{path}: {describe_os_error(error)}"
        raise StoreError(code, fact, "check the path, its permissions and the disk") from error
    except OperatingError as error:
        if not error.code.startswith("FILE-"):
            raise
        raise StoreError(code, error.fact, error.next_step) from error


def read_bounded(path: str | Path, size_max: int) -> bytes:
    """Read at most ``size_max`` + 1 bytes of a file, so that the parser can detect and refuse an oversized one."""
    with translate_file_errors(path), Path(path).open("rb") as file:
        return file.read(size_max + 1)


@dataclass(frozen=True, slots=True)
class FollowedPolicy:
    """A trust policy with the validators that a copy's transition proofs lead to.

    ``notices`` say that proofs were followed, and ``obstacle`` why they could not be.
    """

    policy: Policy
    notices: tuple[str, ...] = ()
    obstacle: LightError | None = None

    def check(self, note: Note) -> Evaluation:
        """Verify a signed checkpoint as ``Policy.check`` does, and name the obstacle if too few known keys signed."""
        try:
            return self.policy.check(note)
        except UnconfirmedError as error:
            if (obstacle := self.obstacle) is None:
                raise
            fact = f"{error.fact}, and {obstacle.fact} ({obstacle.code})"
            raise UnconfirmedError(error.code, fact, obstacle.next_step) from error


def follow_source(
    source: Upstream, policy: Policy, note: bytes | None = None, now: int | None = None
) -> FollowedPolicy:
    """Follow a trust policy to the validators that signed a checkpoint, by default the copy's own (U11).

    The policy stays as it is unless valid proofs lead to them. The caller still verifies the checkpoint.
    ``now`` (seconds since 1970) replaces this machine's clock in judging the proofs' age, for a reproducible result.
    """
    validators, note = select_validators(policy), note or source.checkpoint() or b""
    with suppress(LightError):
        verify_checkpoint(note, validators)
        return FollowedPolicy(policy)
    try:
        signed, checkpoint = read_checkpoint(note, source.label)
        epochs, ended = follow_policy(validators, source, SourceReader(source).read_epoch())
    except ProtocolError as error:
        return FollowedPolicy(policy, obstacle=error if isinstance(error, LightError) else None)
    reached = [epoch for epoch in epochs if epoch.begins <= checkpoint.size]
    if len(reached) > 1 and reached[-1].begins == checkpoint.size and not _has_quorum(signed, reached[-1].policy):
        reached.pop()  # the validators of both epochs sign the size at which one ends
    if len(reached) == 1 or not _has_quorum(signed, reached[-1].policy):
        return FollowedPolicy(policy)
    notice = f"transition proofs lead from your trust policy to the validators of epoch {reached[-1].number}"
    caution = warn_of_retired_keys(ended, int(time()) if now is None else now)
    return FollowedPolicy(advance_policy(policy, reached), (notice, caution) if caution else (notice,))


def follow_to_newest(source: Upstream, validators: Policy) -> Policy:
    """Return the policy for bundles that are compared with this copy: it has every epoch that valid proofs lead to."""
    with suppress(LightError):  # the bundles of later epochs then stay undetermined
        return advance_policy(validators, follow_policy(validators, source, SourceReader(source).read_epoch())[0])
    return validators


def is_confirmed(source: Upstream, policy: Policy, note: Note) -> bool:
    """Return whether a quorum of a policy's validators, or of their successors in this copy, signed a checkpoint."""
    return _has_quorum(note, follow_source(source, select_validators(policy), note.format()).policy)


def _has_quorum(note: Note, validators: Policy) -> bool:
    try:
        return validators.evaluate(note).satisfied
    except ProtocolError:
        return False


def follow_log(
    trusted: TrustedLog, source: Upstream, hand_overs: Sequence[bytes] = (), reader: SourceReader | None = None
) -> TrustedLog:
    """Advance the trusted state to a log's checkpoint, fetching and verifying epoch transition proofs if needed."""
    reader = reader or SourceReader(source)
    try:
        return trusted.follow(reader, hand_overs)
    except LightError as error:
        if error.code not in ("LIGHT-04", "LIGHT-08") or hand_overs:
            raise
        if trusted.epochs and _has_foreign_lines(source, trusted.epochs[-1].policy):
            sync = format_command("log", "mirror", "sync", "mirror", log=source.label)
            step = f"read a copy without the signatures that others have added, which this makes: {sync}"
            raise LightError(error.code, error.fact, step) from error
        try:
            lead = find_transitions(trusted.epochs[-1] if trusted.epochs else None, source, reader.read_epoch())
        except LightError as missing:
            raise missing if missing.code == "LIGHT-14" else error from None
        if not lead.hand_overs:
            raise
        return trusted.follow(reader, lead.hand_overs)


def _has_foreign_lines(source: Upstream, policy: Policy) -> bool:
    """Return whether a checkpoint of this log also has a signature of somebody else, such as a C2SP mirror."""
    with suppress(ProtocolError):
        bft, note = policy.bft(), Note.parse(source.checkpoint() or b"")
        return {bft.may_name_validator(line.name) for line in note.lines if line.name != bft.origin} == {True, False}
    return False


def follow_saved(trusted: TrustedLog, source: Upstream, hand_overs: Sequence[bytes] = ()) -> TrustedLog:
    """Advance a state that will be saved, as ``follow_log`` does.

    A quorum of a policy's keys can outlast its epoch, so a checkpoint that they signed does not show which epoch that
    is. The transition proofs decide, at first and whenever the assumed epoch leads no further.
    """
    reader = SourceReader(source)
    if hand_overs or len(trusted.epochs) != 1 or trusted.epochs[0].membership_hash:
        return follow_log(trusted, source, hand_overs, reader)
    try:
        after = follow_log(trusted, source, reader=reader)
    except LightError as error:
        may_be_misplaced = error.code in ("LIGHT-04", "LIGHT-09") and trusted.head is not None
        if may_be_misplaced and (found := _follow_from_policy(trusted, source, reader)) is not None:
            return found
        raise
    if trusted.epochs[0].number == 0 and after.epochs[0].number > 1:
        return _follow_from_policy(trusted, source, reader) or after
    return after


def _follow_from_policy(trusted: TrustedLog, source: Upstream, reader: SourceReader) -> TrustedLog | None:
    """Follow the transition proofs without assuming the policy's epoch; None if they do not lead to the checkpoint."""
    start = Epoch(0, trusted.epochs[0].policy)
    try:
        proofs = find_transitions(start, source, reader.read_epoch()).hand_overs
        return trusted.restart_from(start).follow(reader, proofs) if proofs else None
    except ForkError, RollbackError:
        raise
    except LightError:
        return None


def read_trust_root(policy: str | Path | None, genesis: str | Path | None, checkpoint: str | Path | None) -> TrustedLog:
    """Build the initial trusted state.

    With both a policy and a genesis, the policy gives keys, the genesis the network. The caller enforces the state's
    ``witnesses``, with ``limit_to_witnessed``.
    """
    trusted = TrustedLog()
    if genesis is not None:
        with translate_file_errors(genesis, "GENESIS-06"):
            trusted = TrustedLog.from_genesis(load_genesis(Path(genesis)).leaves)
    try:
        if policy is not None:
            data = trimmed_lines(read_bounded(policy, POLICY_BYTES_MAX), POLICY_BYTES_MAX)
            named = TrustedLog.from_policy(read_policy(data, witnesses=True))
            trusted = replace(named, genesis_hash=trusted.genesis_hash)
        if checkpoint is not None:
            with translate_file_errors(checkpoint, "STORE-05"):
                note = read_note_file(Path(checkpoint))
            trusted = trusted.pin(note)
    except LightError:
        raise
    except ProtocolError as error:
        raise LightError("LIGHT-01", f"the trust policy or checkpoint is invalid: {error}") from error
    return trusted
