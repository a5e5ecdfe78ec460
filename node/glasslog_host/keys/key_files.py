"""Read and write key files: one secret seed per purpose, readable only by its owner (threat-model.md, T6).

A key file has three lines::

    glasslog-key/v1 vote institute-de.example
    <the 32-byte seed as 64 hexadecimal digits>
    <first 8 bytes of SHA-256 over the two lines above, hexadecimal>

PEM is not used because PKCS#8 records neither purpose nor owner, and the costly mistakes are using a vote key as a log
key or using another member's folder. The checksum stops a truncated or mistyped file from being read as another key.

An encrypted file has version 2, and two lines replace the seed: the key derivation parameters and the encrypted seed
(see ``passphrases``). Purpose and owner stay readable and are authenticated.
"""

from __future__ import annotations

import os
import re
import secrets
import stat
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from hashlib import sha256
from pathlib import Path

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import NONBLOCK, PLAIN, cannot_read, cannot_write, write_atomically, write_private
from glasslog_host.files.file_permissions import advise_privacy, is_private
from glasslog_host.files.node_owner import make_folder
from glasslog_host.keys.passphrases import KdfParams, decrypt, encrypt, find_passphrases
from glasslog_host.text_files import trimmed_lines

SEED_BYTES = 32
SECRET_FILE_BYTES_MAX = 4_096
_MAGIC = "glasslog-key/v1"
_MAGIC_ENCRYPTED = "glasslog-key/v2"
_SEED = re.compile(r"[0-9a-f]{64}")
_SEED_ENCRYPTED = re.compile(r"[0-9a-f]{144}")  # nonce, seed, authenticator
_DAMAGED = "restore the file from a backup; without one, the key is lost and this member cannot sign"
_KEYS = "restore it, or check the path; for a node it is `keys` in the configuration"
_MOVED = "this node was moved, so use its new folder; only there, rename keys.moved to keys"


class Purpose(Enum):
    """A key's permitted use. Keys are Ed25519 unless the name says ``MLDSA44`` or ``ES256``."""

    NETWORK = "network"
    VOTE = "vote"
    LOG = "log"
    COSIGN_ED25519 = "cosign-ed25519"
    COSIGN_MLDSA44 = "cosign-mldsa44"
    AUTHOR = "author"
    GOVERNANCE = "governance"
    EXAMINER = "examiner"
    EXAMINER_MLDSA44 = "examiner-mldsa44"
    RECEIPT_ES256 = "receipt-es256"
    RECEIPT_ED25519 = "receipt-ed25519"
    PUBLISHER_ROOT = "publisher-root"
    PUBLISHER_SIGNING = "publisher-signing"


@dataclass(frozen=True, slots=True)
class SecretKey:
    """One key file's content. ``seed`` is kept out of every repr, and so out of logs and tracebacks."""

    purpose: Purpose
    owner: str
    seed: bytes = field(repr=False)


def key_path(folder: Path, purpose: Purpose) -> Path:
    """Return the path of the key for this purpose in a keys folder."""
    return folder / f"{purpose.value}.key"


@dataclass(frozen=True, slots=True)
class KeyEncryption:
    """A passphrase with its key derivation parameters, shared by a folder's keys because deriving takes a second."""

    passphrase: bytes = field(repr=False)
    how: KdfParams = field(default_factory=KdfParams.new)


def encode_key(key: SecretKey, lock: KeyEncryption | None = None) -> str:
    """Return the text of a key file, encrypted if ``lock`` is given."""
    if lock is None:
        head = f"{_MAGIC} {key.purpose.value} {key.owner}\n{key.seed.hex()}\n"
    else:
        open_lines = f"{_MAGIC_ENCRYPTED} {key.purpose.value} {key.owner}\n{lock.how.format()}\n"
        head = f"{open_lines}{encrypt(key.seed, lock.passphrase, lock.how, open_lines).hex()}\n"
    return f"{head}{_checksum(head)}\n"


def is_encrypted(text: str) -> bool:
    """Return whether the text of a key file is encrypted."""
    return text.startswith(_MAGIC_ENCRYPTED + " ")


def decode_key(text: str, path: Path) -> SecretKey:
    """Parse a key file's text, obtaining the passphrase if it is encrypted. ``path`` is used only in messages.

    Raises:
        OperatingError: KEY-04, the file is damaged; PASS-nn, the passphrase is missing or wrong.
    """
    return _open(text, path)[0]


def _open(text: str, path: Path, *others: bytes) -> tuple[SecretKey, KeyEncryption | None]:
    """Parse a key file; return the key and its encryption settings. ``others`` are more passphrases to try."""
    lines = text.split("\n")
    words = lines[0].split(" ")
    if words[0] not in (_MAGIC, _MAGIC_ENCRYPTED):
        raise OperatingError("KEY-04", f"{path} is not a key file of this version: see line 1", _DAMAGED)
    seeds, needed = (_SEED_ENCRYPTED, 5) if words[0] == _MAGIC_ENCRYPTED else (_SEED, 4)
    if len(lines) != needed or lines[-1] or len(words) != 3 or not seeds.fullmatch(lines[-3]):
        raise OperatingError("KEY-04", f"{path} is truncated or was edited", _DAMAGED)
    if lines[-2] != _checksum("".join(f"{line}\n" for line in lines[:-2])):
        raise OperatingError("KEY-04", f"{path} does not match its own checksum", _DAMAGED)
    try:
        purpose = Purpose(words[1])
    except ValueError:
        raise OperatingError("KEY-04", f"{path} names an unknown purpose", _DAMAGED) from None
    seed = bytes.fromhex(lines[-3])
    if words[0] == _MAGIC:
        return SecretKey(purpose, words[2], seed), None
    how = KdfParams.parse(lines[1])
    if how is None:
        raise OperatingError("KEY-04", f"{path} has invalid encryption parameters", _DAMAGED)
    for passphrase in find_passphrases(path, *others):
        found = decrypt(seed, passphrase, how, f"{lines[0]}\n{lines[1]}\n")
        if found is not None:
            return SecretKey(purpose, words[2], found), KeyEncryption(passphrase, how)
    raise OperatingError("PASS-02", f"the passphrase for {path} is wrong")


def create_keys_folder(folder: Path) -> None:
    """Create a folder that only its owner can access, or check that an existing one is private.

    Raises:
        OperatingError: KEY-03 others can access it, FILE-08 it cannot be created.
    """
    try:
        make_folder(folder, 0o700)
    except OSError as e:
        raise cannot_write(folder, e) from e
    check_private_folder(folder)


def create_key(folder: Path, purpose: Purpose, owner: str, lock: KeyEncryption | None = None) -> SecretKey:
    """Generate a key and write its file durably with mode 0600. Never overwrites.

    The file is encrypted with ``lock`` if given, and otherwise like the folder's other keys.

    Raises:
        OperatingError: KEY-03, FILE-10 the file exists, FILE-08 it cannot be written, PASS-nn the other keys'
            passphrase is missing.
    """
    create_keys_folder(folder)
    lock = lock or find_encryption(folder)
    key = SecretKey(purpose, owner, secrets.token_bytes(SEED_BYTES))
    write_private(key_path(folder, purpose), encode_key(key, lock).encode("ascii"))
    return key


def read_key(folder: Path, purpose: Purpose, owner: str) -> SecretKey:
    """Read the key for this purpose, and check that it belongs to ``owner``.

    Raises:
        OperatingError: FILE-01 missing or unreadable, KEY-02 or KEY-03 accessible to others, KEY-04 damaged, KEY-05
            wrong purpose, KEY-06 wrong owner, PASS-nn the passphrase is missing or wrong.
    """
    check_private_folder(folder)
    path = key_path(folder, purpose)
    key = decode_key(read_private_file(path, _KEYS), path)
    if key.purpose is not purpose:
        raise OperatingError(
            "KEY-05",
            f"{path} holds a {key.purpose.value} key, not a {purpose.value} key",
            f"put the {purpose.value} key there",
        )
    if key.owner != owner:
        raise OperatingError("KEY-06", f"{path} belongs to {key.owner}, not to {owner}")
    return key


def find_encryption(folder: Path) -> KeyEncryption | None:
    """Return the encryption settings of the keys in a folder or its parent; None if they are unencrypted.

    Raises:
        OperatingError: PASS-nn, KEY-04.
    """
    for path in (*_list_keys(folder), *_list_keys(folder.parent)):
        with suppress(OperatingError):  # an unreadable key is reported when it is needed
            text = read_private_file(path)
            if is_encrypted(text):
                break
    else:
        return None
    return _open(text, path)[1]


def reencrypt_keys(folder: Path, lock: KeyEncryption | None) -> list[Path]:
    """Rewrite every key file under a folder, encrypted with ``lock`` or unencrypted if it is None; return the paths.

    Each file is replaced atomically. After an interruption, calling this again converts the remaining keys.

    Raises:
        OperatingError: as ``read_key``; FILE-08 a file cannot be written. Files not yet rewritten are unchanged.
    """
    check_private_folder(folder)
    new = () if lock is None else (lock.passphrase,)
    keys = {path: _open(read_private_file(path), path, *new)[0] for path in _list_keys(folder, "**/")}
    for path, key in keys.items():
        write_atomically(path, encode_key(key, lock).encode("ascii"), mode=0o600)
    return list(keys)


def _list_keys(folder: Path, below: str = "") -> list[Path]:
    return [path for purpose in Purpose for path in sorted(folder.glob(f"{below}{purpose.value}.key"))]


def check_private_folder(folder: Path) -> None:
    """Reject a folder in which other users could read or replace files.

    Raises:
        OperatingError: FILE-01 missing, KEY-03 accessible to others.
    """
    try:
        status = folder.stat()
    except OSError as e:
        is_moved = os.path.lexists(f"{folder}.moved")  # as the manual's procedure for moving a node leaves it
        raise cannot_read(folder, e, _MOVED if is_moved else _KEYS) from e
    if not stat.S_ISDIR(status.st_mode):
        raise OperatingError("FILE-01", f"{folder} is not a folder", _KEYS)
    if not is_private(status):
        fact = f"{folder} is accessible to other users (mode {status.st_mode & 0o777:04o})"
        raise OperatingError("KEY-03", fact, advise_privacy(folder, status))


def read_private_file(path: Path, next_step: str | None = None) -> str:
    """Return the text of a small secret file that other users cannot read.

    Raises:
        OperatingError: FILE-01 missing or unreadable, KEY-02 readable by others, KEY-04 not text.
    """
    try:
        # Check the mode on the descriptor, so that the file cannot be swapped in between. O_NONBLOCK keeps a FIFO at
        # this path from hanging the start.
        with open(os.open(path, os.O_RDONLY | NONBLOCK | PLAIN), "rb") as file:  # noqa: PTH123 - opens a descriptor
            status = os.fstat(file.fileno())
            if not stat.S_ISREG(status.st_mode):
                raise OperatingError("FILE-01", f"{path} is not a regular file", "put the file itself at that path")
            data = trimmed_lines(file.read(SECRET_FILE_BYTES_MAX + 1), SECRET_FILE_BYTES_MAX)
            if not is_private(status):
                fact = f"{path} is readable by others (mode {status.st_mode & 0o777:04o})"
                step = advise_privacy(path, status)
                if data.startswith((_MAGIC.encode(), _MAGIC_ENCRYPTED.encode())):  # a leaked token is only replaced
                    step += "; if others had access, run `glasslog attest compromise-notice`"
                raise OperatingError("KEY-02", fact, step)
    except OSError as e:
        raise cannot_read(path, e, next_step) from e
    if len(data) > SECRET_FILE_BYTES_MAX or not data.isascii():
        raise OperatingError("KEY-04", f"{path} is not a key or token file")
    if b"\0" in data:
        fact = f"{path} has NUL characters: it is binary, UTF-32, or UTF-16 without a byte order mark"
        raise OperatingError("KEY-04", fact, "save it as UTF-8")
    return data.decode("ascii")


def _checksum(head: str) -> str:
    return sha256(head.encode("utf-8", "surrogatepass")).hexdigest()[:16]


def decode_token(text: str, path: Path) -> str:
    """Return the bearer token in a token file: one line of at least 20 characters.

    Raises:
        OperatingError: KEY-04.
    """
    token = text.strip()
    if not re.fullmatch(r"[A-Za-z0-9._~+/=-]{20,512}", token):
        fact = f"{path} does not hold one token of 20 to 512 characters"
        raise OperatingError("KEY-04", fact, "write the output of `openssl rand -hex 32` to it, with mode 0600")
    return token


def read_token(path: Path) -> str:
    """Return the bearer token in a private file.

    Raises:
        OperatingError: FILE-01 missing or unreadable, KEY-02 readable by others, KEY-04 not a token.
    """
    return decode_token(read_private_file(path), path)
