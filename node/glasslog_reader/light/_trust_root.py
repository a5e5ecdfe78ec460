"""Read a trust root, and follow a log from it to the newest checkpoint (specs/protocol/light-client.md)."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from glasslog.bundle.verifier import read_policy
from glasslog.errors import ProtocolError
from glasslog.light.errors import LightError
from glasslog.light.transition_search import find_transitions
from glasslog.light.trusted_state import TrustedLog
from glasslog.trust.policy import POLICY_BYTES_MAX
from glasslog_host.errors import OperatingError, StoreError
from glasslog_host.files.file_io import describe_os_error
from glasslog_host.files.genesis_file import load_genesis
from glasslog_host.text_files import pasted_lines
from glasslog_reader._checkpoint_files import read_note_file
from glasslog_reader._sources import Upstream
from glasslog_reader._sources.entry_reader import SourceReader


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
        try:
            lead = find_transitions(trusted.epochs[-1] if trusted.epochs else None, source, reader.read_epoch())
        except LightError as missing:
            raise missing if missing.code == "LIGHT-14" else error from None
        if not lead.hand_overs:
            raise
        return trusted.follow(reader, lead.hand_overs)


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
            data = pasted_lines(read_bounded(policy, POLICY_BYTES_MAX), POLICY_BYTES_MAX)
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
