"""Write the files that a user names as outputs, without ever replacing a key, a secret or a file of a store.

Such files can be anywhere and have any name, so they are recognised by their content and by the files beside them.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

from glasslog_host.errors import refuse
from glasslog_host.files.file_io import HAS_MODES, describe_os_error, open_plain, write_atomically

_HEAD_BYTES = 1 << 16
_SECRETS = {
    "a private key": rb"\A\s*(?:glasslog-key/|PRIVATE\+)|^-----BEGIN [A-Z ]*PRIVATE KEY-----",
    "a publisher's secret": rb"\A\s*glasslog-publisher-key:",
    "a watermark key": rb'\A\s*\{\s*"glasslog-coins-key"',
    "a watermark's secret record": rb"\Aglasslog weight residuals ",
}
_CONTENTS = {
    **_SECRETS,
    "a token or a secret": rb"\A\s*(?:glt_[\w-]+|hf_\w+|[0-9a-fA-F]{64})\s*\Z",
    "a node's rollback guard": rb"\A(?:.{128})?glasslog-mark-1 ",
    "a node's configuration": (
        rb"^[ \t]*(?:genesis[ \t]*=[ \t]*[\"']|\[\[?[ \t]*(?:network|http|witnessing)[\w. ]*\]\]?[ \t\r]*$)"
    ),
    "a training run's journal": rb"\Aglasslog journal ",
}
_ONE_WORD = re.compile(rb"[^\s{\[<][!-~]{7,}\s*")
_STORE_FILE = "data.mdb"
_BESIDE_STORE = (
    ".mark",
    ".spool",
    ".checkpoint",
    ".users",
    ".running",
    ".audit",
    ".closing",
    ".change",
    ".approved",
    ".line",
    ".retired",
    ".peers",
    ".publishers",
    ".witnessed",
)
_FOLDERS = (
    # what a file is, the names that identify its folder, and the files and subfolders to keep there
    ("a file of a vault", ("vault.key",), ("vault.key", "keys", "entries", "queue", "tombstones.log", "clock.json")),
    ("a file of a publisher's folder", ("publisher.json",), ("publisher.json", "journal.sqlite", "journal.sqlite-wal")),
    ("a file of a log's archive or mirror", ("checkpoint", "tile"), ("checkpoint", "tile")),
    ("a node's configuration, genesis or token", ("config.toml", "genesis"), ("config.toml", "genesis", "token")),
)


def write_output(path: Path, data: bytes | Iterable[bytes], *, mode: int = 0o666) -> None:
    """Write an output file atomically, replacing an earlier one. Raises as ``check_output`` and FILE-08."""
    check_output(path)
    write_atomically(path, data, mode=mode)


def check_output(path: Path) -> None:
    """Raise OperatingError FILE-10 if an output must not replace this file, or the file that it links to."""
    if not os.path.isfile(path):  # noqa: PTH113  raises nothing
        return
    target = Path(os.path.realpath(path))
    try:
        # The place comes first: to open and close a store's lock file would release this process's locks.
        kind = _recognise_place(target) or _recognise_content(target)
    except OSError as error:
        kind = f"unreadable ({describe_os_error(error)}), so it may be a key"
    if kind is not None:
        refuse("FILE-10", f"{path} is {kind}, and an output never replaces it", "choose another file for the output")


def find_secret(folder: Path, skipped: Collection[str]) -> tuple[Path, str] | None:
    """Return a key or a token below a folder, and what it is. ``skipped`` are subfolders of that folder itself."""
    for parent, subfolders, names in folder.walk():
        if parent == folder:
            subfolders[:] = [name for name in subfolders if name not in skipped]
        for name in names:
            path = parent / name
            with suppress(OSError):
                if path.is_file() and (kind := _recognise_secret(path)) is not None:
                    return path, kind
    return None


def _recognise_secret(path: Path) -> str | None:
    # The place comes first, as in ``check_output``.
    place = _recognise_place(path)
    if place is not None:
        return place if path.name in ("vault.key", "token") else None
    kind = _recognise_content(path)
    return kind if kind in _SECRETS else None


def _recognise_place(target: Path) -> str | None:
    def has(folder: Path, name: str) -> bool:
        return os.path.exists(folder / name)  # noqa: PTH110  raises nothing

    if has(target.parent, _STORE_FILE):
        return "a file of a log's store"
    for part in (target, *target.parents):
        if part.suffix in _BESIDE_STORE and has(part.with_suffix(""), _STORE_FILE):
            return "a file of a log's store"
        for kind, signs, kept in _FOLDERS:
            if part.name in kept and all(has(part.parent, sign) for sign in signs):
                return kind
    return None


def _recognise_content(target: Path) -> str | None:
    with open_plain(target) as file:
        head, mode = file.read(_HEAD_BYTES), os.fstat(file.fileno()).st_mode
    head = head.removeprefix(b"\xef\xbb\xbf")  # some editors add a byte order mark
    for kind, pattern in _CONTENTS.items():
        if re.search(pattern, head, re.MULTILINE | re.DOTALL):
            return kind
    # A token or passphrase that the user chose has no format of its own.
    is_private = HAS_MODES and not mode & 0o077
    return "probably a token or a passphrase" if is_private and _ONE_WORD.fullmatch(head) else None
