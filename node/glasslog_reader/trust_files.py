"""Read a user's trust policy, and name the user's file in the errors that it causes."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from glasslog.bundle.verifier import read_policy
from glasslog.errors import ProtocolError
from glasslog.trust.policy import POLICY_BYTES_MAX, Policy
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import trimmed_lines


def read_policy_file(path: Path) -> bytes:
    """Return a trust policy file's text, without the encoding and white space that an editor added."""
    return trimmed_lines(read_small(path, POLICY_BYTES_MAX), POLICY_BYTES_MAX)


def load_policy(path: Path, *, witnesses: bool = False) -> Policy:
    """Load a trust policy from a file. Only a caller that enforces ``witnesses`` gets a policy that requires them.

    Raises:
        OperatingError: FILE-nn, the file cannot be read; POLICY-nn, it is not a valid policy; POLICY-12, it
            requires witnesses that the caller does not enforce.
    """
    with about_file(path):
        return read_policy(read_policy_file(path), witnesses=witnesses)


@contextmanager
def about_file(path: Path, next_step: str | None = None) -> Generator[None]:
    """Turn a protocol error about a user's file into an operating error that names the file, not a failed proof."""
    try:
        yield
    except ProtocolError as error:
        raise OperatingError(error.code, f"{path}: {error.fact}", next_step or error.next_step) from error
