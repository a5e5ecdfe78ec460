"""Key files: one secret seed per purpose, readable by its owner only (specs/threat-model.md, T6).

Three lines of text::

    glasslog-key/v1 vote institute-de.example
    <the 32-byte seed as 64 hexadecimal digits>
    <first 8 bytes of SHA-256 over the two lines above, hexadecimal>

A form of our own and not PEM: PKCS#8 states an algorithm but no purpose, and the costly mistake here is a vote
key used as a log key, or a neighbour's folder. The checksum makes a truncated or mistyped file a refusal;
without it half of a key is silently another key.

With a passphrase the file is of version 2, and its second line are two: how the passphrase is stretched, and the seed
encrypted (``passphrases``). Purpose and owner stay readable, and cannot be altered.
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
from shlex import quote

from glasslog_host.errors import OperatingError
from glasslog_host.files import HAS_MODES, NONBLOCK, PLAIN, cannot_read, cannot_write, write_private, write_whole
from glasslog_host.passphrases import Stretching, decrypt, encrypt, find_passphrases
from glasslog_host.texts import plain_lines

SEED_BYTES = 32
SECRET_FILE_BYTES_MAX = 4_096
_MAGIC = "glasslog-key/v1"
_MAGIC_ENCRYPTED = "glasslog-key/v2"
_SEED = re.compile(r"[0-9a-f]{64}")
_SEED_ENCRYPTED = re.compile(r"[0-9a-f]{144}")  # nonce, seed, authenticator
_DAMAGED = "restore the file from its backup; where there is none, the key is lost, and this member signs no more"
_KEYS = "restore it, or check the path; a node has it from `keys` in its configuration"


class Purpose(Enum):
    """What a key may be used for. Ed25519, except those that say ``MLDSA44`` or ``ES256``."""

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


@dataclass(frozen=True, slots=True)
class SecretKey:
    """One key file's content. ``seed`` is kept out of every repr, and so out of logs and tracebacks."""

    purpose: Purpose
    owner: str
    seed: bytes = field(repr=False)


def key_path(folder: Path, purpose: Purpose) -> Path:
    """Return where the key for this purpose lies in a keys folder."""
    return folder / f"{purpose.value}.key"


@dataclass(frozen=True, slots=True)
class Lock:
    """What key files are encrypted with. One for a folder: stretching a passphrase takes a second."""

    passphrase: bytes = field(repr=False)
    how: Stretching = field(default_factory=Stretching.new)


def encode_key(key: SecretKey, lock: Lock | None = None) -> str:
    """Return the text of a key file, encrypted where there is a lock."""
    if lock is None:
        head = f"{_MAGIC} {key.purpose.value} {key.owner}\n{key.seed.hex()}\n"
    else:
        open_lines = f"{_MAGIC_ENCRYPTED} {key.purpose.value} {key.owner}\n{lock.how.format()}\n"
        head = f"{open_lines}{encrypt(key.seed, lock.passphrase, lock.how, open_lines).hex()}\n"
    return f"{head}{_checksum(head)}\n"


def is_encrypted(text: str) -> bool:
    """Say whether the text of a key file can be read with a passphrase only."""
    return text.startswith(_MAGIC_ENCRYPTED + " ")


def decode_key(text: str, path: Path) -> SecretKey:
    """Return the key in this text; ``path`` is for messages only. If it is encrypted, the passphrase is looked for.

    Raises:
        OperatingError: KEY-04, not one whole, unaltered key file; PASS-nn, the passphrase is missing or another.
    """
    return _open(text, path)[0]


def _open(text: str, path: Path, *others: bytes) -> tuple[SecretKey, Lock | None]:
    """Return the key, and what it is encrypted with: the passphrase that is found, or one of *others*."""
    lines = text.split("\n")
    words = lines[0].split(" ")
    if words[0] not in (_MAGIC, _MAGIC_ENCRYPTED):
        raise OperatingError("KEY-04", f"{path} is not a key file of this version", _DAMAGED)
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
    how = Stretching.parse(lines[1])
    if how is None:
        raise OperatingError("KEY-04", f"{path} does not say how it is encrypted", _DAMAGED)
    for passphrase in find_passphrases(path, *others):
        found = decrypt(seed, passphrase, how, f"{lines[0]}\n{lines[1]}\n")
        if found is not None:
            return SecretKey(purpose, words[2], found), Lock(passphrase, how)
    raise OperatingError("PASS-02", f"{path} does not open with this passphrase")


def create_keys_folder(folder: Path) -> None:
    """Create a folder that only its owner can enter, or check that an existing one is such.

    Raises:
        OperatingError: KEY-03 open to others, FILE-08 cannot be created.
    """
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as e:
        raise cannot_write(folder, e) from e
    check_private_folder(folder)


def create_key(folder: Path, purpose: Purpose, owner: str, lock: Lock | None = None) -> SecretKey:
    """Make a new key and write its file, mode 0600, synced to disk. Never overwrites.

    A lock encrypts it; without one it is encrypted where the keys beside it are.

    Raises:
        OperatingError: KEY-03, FILE-10 the file exists, FILE-08 it cannot be written, PASS-nn the keys beside it are
            encrypted, and their passphrase is missing.
    """
    create_keys_folder(folder)
    lock = lock or find_lock(folder)
    key = SecretKey(purpose, owner, secrets.token_bytes(SEED_BYTES))
    write_private(key_path(folder, purpose), encode_key(key, lock).encode("ascii"))
    return key


def read_key(folder: Path, purpose: Purpose, owner: str) -> SecretKey:
    """Return the key for this purpose, which must name this owner.

    Raises:
        OperatingError: FILE-01 missing or unreadable, KEY-02 or KEY-03 open to others, KEY-04 damaged, KEY-05 another
            purpose, KEY-06 another owner, PASS-nn the passphrase is missing or another.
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
        raise OperatingError("KEY-06", f"{path} is a key of {key.owner}, not of {owner}")
    return key


def find_lock(folder: Path) -> Lock | None:
    """Return what the keys in a folder, or in the one around it, are encrypted with; None if they lie open.

    Raises:
        OperatingError: PASS-nn, KEY-04.
    """
    for path in (*_list_keys(folder), *_list_keys(folder.parent)):
        with suppress(OperatingError):  # whoever needs that key says what is wrong with it
            text = read_private_file(path)
            if is_encrypted(text):
                break
    else:
        return None
    return _open(text, path)[1]


def relock_keys(folder: Path, lock: Lock | None) -> list[Path]:
    """Write every key file in and below a folder anew: encrypted with the lock, or without one in the clear.

    Returns the files. Each is whole at any moment. A run that was cut off left keys of both kinds: the same call again
    ends that.

    Raises:
        OperatingError: as ``read_key``; FILE-08 a file cannot be written. What is not yet written stays as it was.
    """
    check_private_folder(folder)
    new = () if lock is None else (lock.passphrase,)
    keys = {path: _open(read_private_file(path), path, *new)[0] for path in _list_keys(folder, "**/")}
    for path, key in keys.items():
        write_whole(path, encode_key(key, lock).encode("ascii"), mode=0o600)
    return list(keys)


def _list_keys(folder: Path, below: str = "") -> list[Path]:
    return [path for purpose in Purpose for path in sorted(folder.glob(f"{below}{purpose.value}.key"))]


def check_private_folder(folder: Path) -> None:
    """Refuse a folder that others could read or exchange files in.

    Raises:
        OperatingError: FILE-01 missing, KEY-03 open to others.
    """
    try:
        mode = folder.stat().st_mode
    except OSError as e:
        raise cannot_read(folder, e, _KEYS) from e
    if not stat.S_ISDIR(mode):
        raise OperatingError("FILE-01", f"{folder} is not a folder", _KEYS)
    if mode & 0o077 and HAS_MODES:
        raise OperatingError(
            "KEY-03", f"{folder} is open to others (mode {mode & 0o777:04o})", f"chmod 700 {quote(str(folder))}"
        )


def read_private_file(path: Path, next_step: str | None = None) -> str:
    """Return the text of a small secret file that only its owner can read.

    Raises:
        OperatingError: FILE-01 missing or unreadable, KEY-02 readable by others, KEY-04 not text.
    """
    try:
        # The mode is asked of the open file, not of the name, so that nothing can be exchanged in between;
        # O_NONBLOCK, or a FIFO in a key's place would hang the start.
        with open(os.open(path, os.O_RDONLY | NONBLOCK | PLAIN), "rb") as file:  # noqa: PTH123 - opens a descriptor
            mode = os.fstat(file.fileno()).st_mode
            if not stat.S_ISREG(mode):
                raise OperatingError("FILE-01", f"{path} is not a regular file", "put the file itself there")
            if mode & 0o077 and HAS_MODES:
                fact = f"{path} is readable by others (mode {mode & 0o777:04o})"
                raise OperatingError(
                    "KEY-02", fact, f"chmod 600 {quote(str(path))}, and if others had access, state a compromise-notice"
                )
            data = plain_lines(file.read(SECRET_FILE_BYTES_MAX + 1), SECRET_FILE_BYTES_MAX)
    except OSError as e:
        raise cannot_read(path, e, next_step) from e
    if len(data) > SECRET_FILE_BYTES_MAX or not data.isascii():
        raise OperatingError("KEY-04", f"{path} is not a key or token file")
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
        raise OperatingError("KEY-04", fact, "put `openssl rand -hex 32` there, mode 0600")
    return token


def read_token(path: Path) -> str:
    """Return the bearer token in a private file.

    Raises:
        OperatingError: FILE-01 missing or unreadable, KEY-02 readable by others, KEY-04 not a token.
    """
    return decode_token(read_private_file(path), path)
