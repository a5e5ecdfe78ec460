"""The passphrase that a secret file is encrypted with: where it comes from, and what it encrypts. And a token's PIN.

Argon2id makes a key of it, and XChaCha20-Poly1305 encrypts with that; both are libsodium's. What stands in the clear
beside the secret is authenticated with it. All files with one salt take one derivation in a process.
"""

from __future__ import annotations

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
from glasslog_host.files import read_small
from glasslog_host.texts import plain_lines

FILE_VARIABLE = "GLASSLOG_PASSPHRASE_FILE"
CREDENTIAL = "glasslog-passphrase"
PIN_CREDENTIAL = "glasslog-pin"
_CREDENTIALS = "CREDENTIALS_DIRECTORY"  # set by systemd for a service that is given any
_PASSPHRASE_BYTES_MAX = 1_024
_SETTING = re.compile(r"argon2id ([0-9]{1,2}) ([0-9]{1,4}) ([0-9a-f]{32})")
_MEMORY_MIB_MAX = 1_024
_typed = list[bytes]()  # so that nobody is asked for the same one twice


@dataclass(frozen=True, slots=True)
class Stretching:
    """How a key is made of a passphrase: salt, passes over memory, and how much memory."""

    salt: bytes
    passes: int = pwhash.argon2id.OPSLIMIT_MODERATE
    memory_mib: int = pwhash.argon2id.MEMLIMIT_MODERATE >> 20

    @classmethod
    def new(cls) -> Stretching:
        """Return one with a salt of its own."""
        return cls(secrets.token_bytes(pwhash.argon2id.SALTBYTES))

    @classmethod
    def parse(cls, line: str) -> Stretching | None:
        """Return what a line says; None if it is none, or asks for more memory than any of ours."""
        found = _SETTING.fullmatch(line)
        if found is None or not 1 <= int(found[2]) <= _MEMORY_MIB_MAX or int(found[1]) < 1:
            return None
        return cls(bytes.fromhex(found[3]), int(found[1]), int(found[2]))

    def format(self) -> str:
        """Return the line."""
        return f"argon2id {self.passes} {self.memory_mib} {self.salt.hex()}"


def encrypt(secret: bytes, passphrase: bytes, how: Stretching, beside: str) -> bytes:
    """Return the secret encrypted: it can be read only with the passphrase, and only beside the same text."""
    nonce = secrets.token_bytes(bindings.crypto_aead_xchacha20poly1305_ietf_NPUBBYTES)
    key = _stretch(passphrase, how)
    return nonce + bindings.crypto_aead_xchacha20poly1305_ietf_encrypt(secret, beside.encode(), nonce, key)


def decrypt(data: bytes, passphrase: bytes, how: Stretching, beside: str) -> bytes | None:
    """Return the secret; None if the passphrase is another, or something was altered."""
    cut = bindings.crypto_aead_xchacha20poly1305_ietf_NPUBBYTES
    key = _stretch(passphrase, how)
    try:
        return bindings.crypto_aead_xchacha20poly1305_ietf_decrypt(data[cut:], beside.encode(), data[:cut], key)
    except CryptoError:
        return None


@lru_cache(maxsize=16)
def _stretch(passphrase: bytes, how: Stretching) -> bytes:
    size = bindings.crypto_aead_xchacha20poly1305_ietf_KEYBYTES
    return pwhash.argon2id.kdf(size, passphrase, how.salt, how.passes, how.memory_mib << 20)


def find_passphrases(path: Path, *others: bytes) -> Iterator[bytes]:
    """Yield what may open a file, *others* too: from the file that is named, from systemd, or from the terminal.

    A person is asked once more where nothing opens it that was typed before: each folder may have its own passphrase.

    Raises:
        OperatingError: PASS-01 nobody gives one, PASS-03 it is empty or too long, FILE-nn its file cannot be read.
    """
    if given := os.environ.get(FILE_VARIABLE) or _find_credential(CREDENTIAL):
        yield from (read_passphrase(Path(given)), *others)
        return
    if not _has_terminal():
        raise OperatingError("PASS-01", f"{path} is encrypted, and nothing here gives the passphrase")
    yield from (*_typed, *others)
    _typed.append(_check(getpass(f"passphrase of the keys in {path.parent}: ").encode(), "what was typed"))
    yield _typed[-1]


def find_pin(source: Path | None, what: str) -> str | None:
    """Return the PIN of *what*: from the file that is named, from systemd, or from the terminal; else None.

    Raises:
        OperatingError: PKCS11-04. It does not name the file: somebody may have put the PIN in the place of its name.
    """
    path = source or _find_credential(PIN_CREDENTIAL)
    if path is None:
        typed = getpass(f"PIN of {what}: ") if _has_terminal() else None
        if typed == "":
            raise OperatingError("PKCS11-04", "no PIN was typed, and none was tried", "run this again")
        return typed
    try:
        return read_passphrase(path).decode()
    except (OperatingError, UnicodeDecodeError):
        file = "the file that pin-source names" if source else f"the credential {PIN_CREDENTIAL}"
        step = "name a file that you can read, with the PIN on its first line"
        raise OperatingError("PKCS11-04", f"{file} cannot be read, or holds no PIN", step) from None


def _find_credential(name: str) -> Path | None:
    given = os.environ.get(_CREDENTIALS)
    return path if given and (path := Path(given, name)).exists() else None


def _has_terminal() -> bool:
    return sys.stdin is not None and sys.stdin.isatty()


def read_passphrase(path: Path) -> bytes:
    """Return the passphrase in a file: its first line, without the line's end.

    Raises:
        OperatingError: PASS-03 it is empty, FILE-01 the file cannot be read, FILE-09 it is too large.
    """
    # Its mode is not judged: systemd lets the service's user in by an access list, which shows as the group's bits.
    lines = plain_lines(read_small(path, _PASSPHRASE_BYTES_MAX), _PASSPHRASE_BYTES_MAX).split(b"\n")
    return _check(lines[0], str(path))


def ask_new_passphrase() -> bytes:
    """Ask a person for a passphrase twice.

    Raises:
        OperatingError: PASS-01 there is no terminal, PASS-03 it is empty, or the two differ.
    """
    if not _has_terminal():
        raise OperatingError("PASS-01", "there is no terminal to ask for a new passphrase")
    first = getpass("new passphrase: ")
    if getpass("once more: ") != first:
        raise OperatingError("PASS-03", "the two passphrases differ")
    return _check(first.encode(), "what was typed")


def _check(passphrase: bytes, where: str) -> bytes:
    if not passphrase:
        raise OperatingError("PASS-03", f"{where} holds no passphrase")
    return passphrase
