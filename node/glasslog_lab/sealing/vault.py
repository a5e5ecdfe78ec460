"""Encrypted storage for the content behind a lab's commitments, with erasure (specs/protocol/secrecy.md, X7).

``vault.key``        32 bytes, wraps the entries' keys
``keys/ID``          an entry's key, wrapped
``entries/ID``       the entry's secret and content, encrypted with that key
``tombstones.log``   erased IDs, with the time

ID is the first 16 bytes of the commitment's SHA-256, in hexadecimal. Erasing an entry destroys its key, which makes
the entry unreadable. A backup needs the whole folder but ``vault.key``, which belongs in escrow.
"""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Self

from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.encoding.statement import Statement, decode_statement
from glasslog.errors import ProtocolError
from glasslog.sealing.commitments import Opening
from glasslog.sealing.field_commitments import FieldContent, WholeContent, list_fields, seal_period, seal_statement
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import (
    PLAIN,
    cannot_read,
    cannot_write,
    destroy,
    make_private_folder,
    open_plain,
    sync_folder,
    write_private,
)
from glasslog_host.files.file_permissions import advise_privacy, is_private
from glasslog_host.shell_commands import format_command

ENTRY_DOMAIN = "glasslog/vault-entry/v1"
_ENTRY_BYTES_MAX = 1 << 20
_KEY_BYTES_MAX = 1_024
_ID = re.compile(r"[0-9a-f]{32}")
_WHOLE, _FIELDS, _PERIOD = "whole", "fields", "period"


def name_item(item: bytes) -> str:
    """Return a commitment's vault ID. It reveals nothing about the content, because commitments are salted."""
    return sha256(item).hexdigest()[:32]


@dataclass(frozen=True, slots=True)
class VaultEntry:
    """A decrypted vault entry. For a heartbeat entry, ``members`` are the commitments that it combines."""

    id: str
    form: str
    content: WholeContent | FieldContent
    statement: Statement | None
    members: tuple[bytes, ...] = ()

    def openings(self, names: list[str] | None) -> tuple[Opening, ...]:
        """Return the openings of the named fields, or of all.

        Raises:
            OperatingError: SEAL-25 the attestation was committed as a whole.
            DecodeError: SEAL-25 there is no such field.
        """
        if isinstance(self.content, WholeContent):
            if names:
                raise OperatingError(
                    "SEAL-25", "the attestation was committed as a whole", "omit the fields to reveal it"
                )
            return (self.content.opening,)
        return self.content.openings(names or None)


class Vault:
    """A lab's vault on disk. Entries are immutable, and only one process may write at a time."""

    def __init__(self, path: Path, key: bytes) -> None:
        self.path = path
        self._box = SecretBox(key)

    @classmethod
    def create(cls, path: Path) -> Self:
        """Create an empty vault; raises FILE-10 if a key exists, or FILE-08."""
        for folder in (path, path / "keys", path / "entries"):
            make_private_folder(folder)
        write_private(path / "vault.key", secrets.token_bytes(32))
        return cls.open(path)

    @classmethod
    def restore(cls, path: Path, key: bytes) -> Self:
        """Put a lost ``key`` back into its vault, which must have the entries' own keys.

        Raises:
            OperatingError: FILE-01 there is no vault; SEAL-23 the key opens no entry; FILE-10 a key exists; FILE-08.
        """
        step = "restore the vault's folder from a backup, with its keys/ and entries/, and name it with --vault"
        if not (path / "entries").is_dir():
            raise OperatingError("FILE-01", f"there is no vault {path}", step)
        make_private_folder(path / "keys")  # a backup may have left out an empty folder

        vault = cls(path, key)
        names = list(vault.names())
        stored = {entry.name for entry in (path / "entries").iterdir() if _ID.fullmatch(entry.name)}
        if not names and stored - vault.erased().keys():
            raise OperatingError("SEAL-23", f"{path}/keys is empty, and the vault's key alone opens no entry", step)
        if names and not any(map(vault._unwraps, names)):
            fact = f"these shares are not those of {path}: their key opens none of its entries"
            raise OperatingError("SEAL-23", fact, "combine the shares that were made for this vault")
        write_private(path / "vault.key", key)
        return vault

    def _unwraps(self, name: str) -> bool:
        try:
            self._box.decrypt(read_private(self._key_path(name), _KEY_BYTES_MAX) or b"")
        except CryptoError:
            return False
        return True

    @classmethod
    def open(cls, path: Path) -> Self:
        """Open an existing vault.

        Raises:
            OperatingError: FILE-01 no vault; SEAL-20 its key is missing or not private; SEAL-23 its key is malformed.
        """
        key = read_private(path / "vault.key", 64)
        if key is None:
            if not path.exists():
                new = f"create one: {format_command('vault', 'new', path)}"
                raise OperatingError("FILE-01", f"there is no vault {path}", new)
            raise OperatingError("SEAL-20", f"{path} has no vault.key", _advise_restore(path))
        if len(key) != 32:
            raise OperatingError("SEAL-23", f"{path}/vault.key is not 32 bytes", _advise_restore(path))
        return cls(path, key)

    def keep(self, statement: Statement, *, whole: bool = False) -> tuple[str, bytes]:
        """Commit to an attestation and store it durably; return its ID and the commitment to submit.

        Raises:
            DecodeError: SEAL-02, SEAL-03 or STMT-nn if it cannot be committed in this form.
            OperatingError: FILE-08.
        """
        content = seal_statement(statement, secrets.token_bytes(32), whole=whole)
        return self._store(_WHOLE if whole else _FIELDS, content, statement)

    def keep_period(self, items: list[bytes]) -> tuple[str, bytes]:
        """Create one commitment to a heartbeat period's queued items, if any (X10); raises SEAL-03 or FILE-08.

        SEAL-03 means that there are too many items.
        """
        content = seal_period(items, secrets.token_bytes(32))
        return self._store(_PERIOD, content, [*items])

    def read(self, name: str) -> VaultEntry:
        """Decrypt an entry; raises SEAL-21 if unknown, SEAL-22 if erased, SEAL-23 if damaged or from another vault."""
        wrapped = read_private(self._key_path(name), _KEY_BYTES_MAX)
        data = read_private(self.path / "entries" / name, _ENTRY_BYTES_MAX)
        if wrapped is None and name in self.erased():
            raise OperatingError("SEAL-22", f"{name} was erased")
        if wrapped is None or data is None:
            raise self._refuse(f"the vault has no entry {name}")
        try:
            return _decode_entry(name, SecretBox(self._box.decrypt(wrapped)).decrypt(data))
        except (CryptoError, ProtocolError, ValueError) as error:
            raise OperatingError("SEAL-23", f"entry {name} is damaged, or belongs to another vault") from error

    def read_key(self, name: str) -> bytes:
        """Return one entry's key, for escrow; raises as ``read``."""
        self.read(name)
        return self._box.decrypt(read_private(self._key_path(name), _KEY_BYTES_MAX) or b"")

    def restore_key(self, name: str, key: bytes) -> None:
        """Restore one entry's key from escrow; raises FILE-08."""
        write_private(self._key_path(name), self._box.encrypt(key))

    @property
    def key(self) -> bytes:
        """The vault's key, for escrow."""
        return bytes(self._box)

    def encrypt(self, data: bytes) -> bytes:
        """Encrypt the content of another file in the vault's folder."""
        return bytes(self._box.encrypt(data))

    def decrypt(self, data: bytes) -> bytes:
        """Reverse ``encrypt``; raises ValueError if the data is damaged, or is of another vault."""
        try:
            return self._box.decrypt(data)
        except CryptoError as error:
            raise ValueError("the data was not encrypted with this vault's key") from error

    def erase(self, name: str, *, at: str) -> None:
        """Destroy an entry's key and then its content; ``at`` is the RFC 3339 time for the tombstone.

        The tombstone is written first, so a repeated call completes an interrupted one. Raises SEAL-21 or FILE-08.
        """
        if name not in self.erased():
            if not self._key_path(name).exists():
                raise self._refuse(f"the vault has no entry {name}")
            _append(self.path / "tombstones.log", f"{name} {at}")
        destroy(self._key_path(name))
        destroy(self.path / "entries" / name)

    def erased(self) -> dict[str, str]:
        """Return the IDs that were erased, each with its time."""
        data = read_private(self.path / "tombstones.log", 64 << 20) or b""
        lines = (line.split(" ") for line in data.decode("utf-8", "replace").splitlines())
        return {line[0]: line[1] for line in lines if len(line) == 2}

    def names(self) -> Iterator[str]:
        """Yield the IDs of the entries that have not been erased."""
        gone = self.erased()
        for path in sorted((self.path / "keys").iterdir()):
            if _ID.fullmatch(path.name) and path.name not in gone:
                yield path.name

    def _store(self, form: str, content: WholeContent | FieldContent, value: codec.Value) -> tuple[str, bytes]:
        item, key = content.item, secrets.token_bytes(32)
        name, data = name_item(item), codec.encode([ENTRY_DOMAIN, form, content.secret, codec.encode(value)])
        write_private(self.path / "entries" / name, SecretBox(key).encrypt(data))
        write_private(self._key_path(name), self._box.encrypt(key))
        return name, item

    def _key_path(self, name: str) -> Path:
        if not _ID.fullmatch(name):
            raise self._refuse(f"{name[:80]!r} is not an ID of 32 hexadecimal digits")
        return self.path / "keys" / name

    def _refuse(self, fact: str) -> OperatingError:
        return OperatingError("SEAL-21", fact, format_command("vault", "list", self.path))


def _advise_restore(path: Path) -> str:
    step = format_command("vault", "escrow", "combine", "SHARES", vault=path)
    return f"restore its key: {step}, where SHARES are the shares that its custodians decrypted"


def _decode_entry(name: str, data: bytes) -> VaultEntry:
    reader = ArrayReader.parse(data, "vault entry", size_max=_ENTRY_BYTES_MAX)
    domain, form = reader.text("domain", most=64), reader.text("form", most=16)
    secret, encoded = reader.bytes("secret", exactly=32), reader.bytes("content", most=_ENTRY_BYTES_MAX)
    reader.end()
    if domain != ENTRY_DOMAIN or form not in (_WHOLE, _FIELDS, _PERIOD):
        raise ValueError("not a vault entry")
    if form == _PERIOD:
        listed = ArrayReader.parse(encoded, "members", size_max=_ENTRY_BYTES_MAX)
        members = tuple(listed.bytes("member", most=128) for _ in range(listed.left))
        entry = VaultEntry(name, form, seal_period(members, secret), None, members)
    else:
        statement = decode_statement(encoded)
        content = WholeContent(secret, encoded) if form == _WHOLE else FieldContent(secret, list_fields(statement))
        entry = VaultEntry(name, form, content, statement)
    if name_item(entry.content.item) != name:
        raise ValueError("the content does not match the ID")
    return entry


def read_private(path: Path, size_max: int) -> bytes | None:
    """Return the bytes of a file that only its owner can read, or None if it does not exist.

    Raises:
        OperatingError: SEAL-20 others can read it; FILE-01 unreadable or a symlink; FILE-09 too large.
    """
    try:
        with open_plain(path, follow=False) as file:
            status = os.fstat(file.fileno())  # of the descriptor, since the path may change
            if not is_private(status):
                step = f"{advise_privacy(path, status)}, and check who may have read it"
                raise OperatingError("SEAL-20", f"others can read {path}", step)
            data = file.read(size_max + 1)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise cannot_read(path, error) from error
    if len(data) > size_max:
        raise OperatingError("FILE-09", f"{path} has more than {size_max} bytes")
    return data


def _append(path: Path, line: str) -> None:
    """Append a line durably to a file that only its owner can read."""
    try:
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | PLAIN, 0o600), "a", encoding="utf-8") as file:  # noqa: PTH123 - opens a descriptor
            file.write(line + "\n")
            file.flush()
            os.fsync(file.fileno())
        sync_folder(path.parent)
    except OSError as error:
        raise cannot_write(path, error) from error
