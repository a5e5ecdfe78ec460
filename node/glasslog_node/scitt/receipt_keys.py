"""Read and replace the keys with which a node signs SCITT receipts (receipts.md, R4; scrapi.md, E9)."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from pathlib import Path

from glasslog.scitt.receipt_keys import EdDsaSigner, Es256Signer, ReceiptSigner
from glasslog_host.files.file_io import write_atomically
from glasslog_host.keys.key_files import (
    SEED_BYTES,
    Purpose,
    SecretKey,
    create_keys_folder,
    encode_key,
    find_encryption,
    key_path,
    read_key,
)

# In order of preference: pyscitt supports only ECDSA keys.
_KINDS: dict[Purpose, Callable[[bytes], ReceiptSigner]] = {
    Purpose.RECEIPT_ES256: Es256Signer,
    Purpose.RECEIPT_ED25519: EdDsaSigner,
}


def read_signers(folder: Path, owner: str) -> tuple[ReceiptSigner, ...]:
    """Return a signer for each receipt key in the folder, the active one first. There may be none.

    Raises:
        OperatingError: KEY-nn, a key file is unusable.
    """
    present = [purpose for purpose in _KINDS if key_path(folder, purpose).exists()]
    return tuple(_KINDS[purpose](read_key(folder, purpose, owner).seed) for purpose in present)


def make_signer(owner: str, purpose: Purpose = Purpose.RECEIPT_ES256) -> tuple[SecretKey, ReceiptSigner]:
    """Generate a receipt key in memory; return it with its signer."""
    key = SecretKey(purpose, owner, secrets.token_bytes(SEED_BYTES))
    return key, _KINDS[purpose](key.seed)


def replace_key(folder: Path, key: SecretKey) -> None:
    """Atomically write a receipt key, and delete the previous key of either type.

    The file is encrypted if the folder's other keys are.

    Raises:
        OperatingError: KEY-03 others can access the folder, PASS-nn the passphrase is missing, FILE-08 not writable.
    """
    create_keys_folder(folder)
    write_atomically(
        key_path(folder, key.purpose), encode_key(key, find_encryption(folder)).encode("ascii"), mode=0o600
    )
    for other in _KINDS.keys() - {key.purpose}:
        key_path(folder, other).unlink(missing_ok=True)
