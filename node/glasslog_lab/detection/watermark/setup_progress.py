"""Record in the vault how far each watermark's setup has come, so that a repeated command logs nothing twice.

The files are ``VAULT/coins/ID-N.box``, where ID is the secret's, and N counts the setups with one purpose. They are
encrypted, because they name groups and recipients. A vault of 0.8.0 or earlier has ``*-N.json`` in clear, until the
next setup or erasure replaces them.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import destroy, make_private_folder, write_private
from glasslog_lab.sealing.vault import Vault, read_private

if TYPE_CHECKING:
    from glasslog_lab.detection.watermark.key_file import Use

_FOLDER = "coins"
_BYTES_MAX = 1 << 20
_ERASED_NAME = "(erased)"


@dataclass(frozen=True, slots=True)
class KeyPurpose:
    """The options that a watermark secret was created with, which identify its setup when the command is repeated.

    For the weights of one copy, ``group`` is the recipient.
    """

    model: str
    use: Use | Literal["weights"]
    institute: str | None
    group: str | None


@dataclass(frozen=True, slots=True)
class Progress:
    """One setup's progress: the plan's attestation, the secret's vault ID and the log indexes of published entries.

    ``attempt`` counts the setups with this purpose, from 1. ``notes`` are for a copy's further steps.
    """

    attempt: int
    wanted: KeyPurpose
    plan: str
    entry: str
    places: dict[str, int] = field(default_factory=dict[str, int])
    finished: bool = False
    notes: dict[str, str] = field(default_factory=dict[str, str])


def list_progress(vault: Vault) -> list[Progress]:
    """Return the progress of every setup; raises SEAL-nn if a file is unreadable."""
    folder = vault.path / _FOLDER
    # After an interrupted replacement, a setup has both files, and the encrypted one is the newer.
    paths = [*sorted(folder.glob("*.json")), *sorted(folder.glob("*.box"))]
    by_secret = {progress.entry: progress for progress in (_read(vault, path) for path in paths)}
    return list(by_secret.values())


def save_progress(vault: Vault, progress: Progress) -> None:
    """Store a setup's progress durably; raises FILE-08."""
    make_private_folder(vault.path / _FOLDER)
    fields = asdict(progress)
    path = vault.path / _FOLDER / f"{progress.entry}-{fields.pop('attempt')}.box"
    write_private(path, vault.encrypt(json.dumps(fields).encode()), replace=True)


def encrypt_clear_progress(vault: Vault) -> None:
    """Replace the files that are stored in clear; raises SEAL-nn or FILE-08."""
    clear = list((vault.path / _FOLDER).glob("*.json"))
    if not clear:
        return
    for progress in list_progress(vault):
        save_progress(vault, progress)
    for path in clear:
        destroy(path)


def forget_erased_names(vault: Vault) -> None:
    """Remove the group or recipient of each setup whose secret or delivery is erased; raises SEAL-nn or FILE-08."""
    encrypt_clear_progress(vault)
    erased = vault.erased()
    for progress in list_progress(vault):
        is_erased = progress.entry in erased or progress.notes.get("delivery") in erased
        if is_erased and progress.wanted.group not in (None, _ERASED_NAME):
            save_progress(vault, replace(progress, wanted=replace(progress.wanted, group=_ERASED_NAME)))


def _read(vault: Vault, path: Path) -> Progress:
    data = read_private(path, _BYTES_MAX) or b""
    try:
        fields: dict[str, Any] = json.loads(vault.decrypt(data) if path.suffix == ".box" else data)
        fields |= {"wanted": KeyPurpose(**fields["wanted"]), "attempt": int(path.stem.rpartition("-")[2])}
        return Progress(**fields)
    except (ValueError, TypeError, LookupError) as error:
        step = "restore it from a backup, or move it away: the same command then creates a new secret"
        raise OperatingError("SEAL-23", f"{path} is damaged", step) from error
