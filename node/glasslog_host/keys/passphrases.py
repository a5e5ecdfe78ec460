"""Obtain passphrases and token PINs, and encrypt secrets with a passphrase.

Argon2id derives the key and XChaCha20-Poly1305 encrypts, both from libsodium. The plaintext stored next to a secret is
authenticated with it. The derived key is cached per process and salt.
"""

from __future__ import annotations

import codecs
import os
import re
import secrets
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from getpass import getpass
from pathlib import Path

from nacl import bindings, pwhash
from nacl.exceptions import CryptoError

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import plain_lines

FILE_VARIABLE = "GLASSLOG_PASSPHRASE_FILE"
CREDENTIAL = "glasslog-passphrase"
PIN_CREDENTIAL = "glasslog-pin"
_CREDENTIALS = "CREDENTIALS_DIRECTORY"  # set by systemd for a service with credentials
_PASSPHRASE_BYTES_MAX = 1_024
_SETTING = re.compile(r"argon2id ([0-9]{1,2}) ([0-9]{1,4}) ([0-9a-f]{32})")
_MEMORY_MIB_MAX = 1_024
_typed = list[bytes]()  # remembered, so that the user types each only once


@dataclass(frozen=True, slots=True)
class KdfParams:
    """Argon2id parameters: salt, number of passes and memory."""

    salt: bytes
    passes: int = pwhash.argon2id.OPSLIMIT_MODERATE
    memory_mib: int = pwhash.argon2id.MEMLIMIT_MODERATE >> 20

    @classmethod
    def new(cls) -> KdfParams:
        """Return the default parameters with a random salt."""
        return cls(secrets.token_bytes(pwhash.argon2id.SALTBYTES))

    @classmethod
    def parse(cls, line: str) -> KdfParams | None:
        """Parse a parameter line; return None if it is malformed or needs too much memory."""
        found = _SETTING.fullmatch(line)
        if found is None or not 1 <= int(found[2]) <= _MEMORY_MIB_MAX or int(found[1]) < 1:
            return None
        return cls(bytes.fromhex(found[3]), int(found[1]), int(found[2]))

    def format(self) -> str:
        """Return the parameter line of a key file."""
        return f"argon2id {self.passes} {self.memory_mib} {self.salt.hex()}"


def encrypt(secret: bytes, passphrase: bytes, params: KdfParams, associated: str) -> bytes:
    """Encrypt a secret with a passphrase, authenticating ``associated`` with it."""
    nonce = secrets.token_bytes(bindings.crypto_aead_xchacha20poly1305_ietf_NPUBBYTES)
    key = _stretch(passphrase, params)
    return nonce + bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(secret, associated.encode(), nonce, key)


def decrypt(data: bytes, passphrase: bytes, params: KdfParams, associated: str) -> bytes | None:
    """Decrypt a secret; return None if the passphrase is wrong or the data was altered."""
    cut = bindings.crypto_aead_xchacha20poly1305_ietf_NPUBBYTES
    key = _stretch(passphrase, params)
    try:
        return bindings.crypto_aead_xchacha20poly1305_ietf_decrypt(data[cut:], associated.encode(), data[:cut], key)
    except CryptoError:
        return None


@lru_cache(maxsize=16)
def _stretch(passphrase: bytes, params: KdfParams) -> bytes:
    size = bindings.crypto_aead_xchacha20poly1305_ietf_KEYBYTES
    return pwhash.argon2id.kdf(size, passphrase, params.salt, params.passes, params.memory_mib << 20)


def find_passphrases(path: Path, *others: bytes) -> Iterator[bytes]:
    """Yield passphrases to try for a file: from the configured file, systemd or the terminal, plus ``others``.

    If no earlier passphrase works the user is prompted once more, because each folder may have its own.

    Raises:
        OperatingError: PASS-01 none is available, PASS-03 it is empty or too long, FILE-nn its file is unreadable.
    """
    if given := os.environ.get(FILE_VARIABLE) or _find_credential(CREDENTIAL):
        yield from (read_passphrase(Path(given)), *others)
        return
    if not _has_terminal():
        raise OperatingError("PASS-01", f"{path} is encrypted, and no passphrase is available")
    yield from (*_typed, *others)
    _typed.append(_check(getpass(f"passphrase of the keys in {path.parent}: ").encode(), "the input"))
    yield _typed[-1]


def find_pin_file(source: Path | None) -> Path | None:
    """Return the file with a token's PIN: ``source``, or else systemd's credential; None if the PIN has to be typed."""
    return source or _find_credential(PIN_CREDENTIAL)


def find_pin(source: Path | None, what: str) -> str | None:
    """Return the PIN of the token ``what`` from ``source``, systemd or the terminal; None if none is available.

    Raises:
        OperatingError: PKCS11-04. The message omits the file name, which may be a PIN entered by mistake.
    """
    path = find_pin_file(source)
    if path is None:
        typed = getpass(f"PIN of {what}: ") if _has_terminal() else None
        if typed == "":
            raise OperatingError("PKCS11-04", "no PIN was entered, so no login was attempted", "run this again")
        return typed
    try:
        return read_passphrase(path).decode()
    except OperatingError, UnicodeDecodeError:
        file = "the file that pin-source names" if source else f"the credential {PIN_CREDENTIAL}"
        step = "name a file that you can read, with the PIN on its first line"
        raise OperatingError("PKCS11-04", f"{file} cannot be read, or holds no PIN", step) from None


def _find_credential(name: str) -> Path | None:
    given = os.environ.get(_CREDENTIALS)
    return path if given and (path := Path(given, name)).exists() else None


def _has_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty()


def read_passphrase(path: Path) -> bytes:
    """Return the first line of a passphrase file.

    Raises:
        OperatingError: PASS-03 it is empty or UTF-32, FILE-01 the file cannot be read, FILE-09 it is too large.
    """
    # The mode is not checked: systemd grants access by an ACL, which shows up as group bits.
    data = read_small(path, _PASSPHRASE_BYTES_MAX)
    # A passphrase may be any bytes, so no parser would notice this. A misread PIN uses up one of a token's tries.
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        raise OperatingError("PASS-03", f"{path} is UTF-32", "save it as UTF-8")
    lines = plain_lines(data, _PASSPHRASE_BYTES_MAX).split(b"\n")
    return _check(lines[0], str(path))


def ask_new_passphrase() -> bytes:
    """Prompt twice for a new passphrase.

    Raises:
        OperatingError: PASS-01 there is no terminal, PASS-03 it is empty, or the two differ.
    """
    if not _has_terminal():
        raise OperatingError("PASS-01", "there is no terminal to ask for a new passphrase")
    first = getpass("new passphrase: ")
    if getpass("repeat passphrase: ") != first:
        raise OperatingError("PASS-03", "the two passphrases differ")
    return _check(first.encode(), "the input")


def _check(passphrase: bytes, where: str) -> bytes:
    if not passphrase:
        raise OperatingError("PASS-03", f"{where} contains no passphrase")
    return passphrase
