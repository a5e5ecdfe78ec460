"""Remember failed logins with a PIN from a file, so that unattended commands never lock a token (keys.md).

Most tokens lock after three wrong PINs. A person stops after the first, but a node retries every second, and a script
starts a new process for each command. So the record is on disk. It identifies the PIN's file by its inode and time,
and has nothing that depends on the PIN.
"""

from __future__ import annotations

import os
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from enum import Enum
from hashlib import sha256
from pathlib import Path

from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_read, cannot_write, write_atomically
from glasslog_host.files.locks import hold_lock
from glasslog_host.files.user_folders import find_config_folder


class Failure(Enum):
    """How the last login failed."""

    REJECTED = "rejected"
    UNCERTAIN = "uncertain"  # it crashed, hung or gave another error, which may have spent a try too


@dataclass(frozen=True, slots=True)
class LoginRecord:
    """The line of the file ``path`` that is about one token and the present version of its PIN's file."""

    path: Path
    token: str
    pin_version: str

    @classmethod
    def of(cls, path: Path, token: str, pin_file: os.stat_result) -> LoginRecord:
        """Return the record for a token, given by any text that identifies it."""
        return cls(path, sha256(token.encode()).hexdigest()[:16], f"{pin_file.st_ino}-{pin_file.st_mtime_ns}")

    @contextmanager
    def hold(self) -> Generator[None]:
        """Keep other processes from logging in until the outcome is written. Raises OperatingError FILE-08."""
        with ExitStack() as stack:
            try:
                self.path.parent.mkdir(parents=True, exist_ok=True)
                stack.enter_context(hold_lock(self.path.with_name(f".{self.path.name}.lock"), wait=True))
            except OSError as error:
                raise cannot_write(self.path, error) from error
            yield

    def read(self) -> Failure | None:
        """Return how the last login with this PIN failed; None if it succeeded, or if there was none."""
        lines = self._read_lines()
        return next((failure for failure in Failure if self._format(failure) in lines), None)

    def write(self, failure: Failure | None) -> None:
        """Replace what is recorded about the token. Raises OperatingError FILE-08."""
        lines = [line for line in self._read_lines() if not line.startswith(self.token)]
        if failure is not None:
            lines.append(self._format(failure))
        write_atomically(self.path, "".join(f"{line}\n" for line in lines).encode())

    def _format(self, failure: Failure) -> str:
        return f"{self.token} {self.pin_version} {failure.value}"

    def _read_lines(self) -> list[str]:
        try:
            return self.path.read_text("ascii", "replace").splitlines()
        except FileNotFoundError:
            return []
        except OSError as error:
            raise cannot_read(self.path, error) from error


def locate_node_record(data: Path) -> Path:
    """Return the record of the node whose store is ``data``. A service may be unable to write anywhere else."""
    return data.with_name(f"{data.name}.logins")


def locate_user_record() -> Path:
    """Return the record for commands that act for no node. Raises OperatingError PKCS11-04 without a home folder."""
    folder = find_config_folder()
    if folder is None:
        fact = "a rejected PIN cannot be recorded, because neither XDG_CONFIG_HOME nor HOME is an absolute path"
        refuse("PKCS11-04", fact, "set one of them, or leave out pin-source and type the PIN")
    return folder / "logins"
