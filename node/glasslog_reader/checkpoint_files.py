"""Read a signed checkpoint that a user brings: alone, pasted into a message, or inside a proof."""

from __future__ import annotations

import codecs
from contextlib import suppress
from pathlib import Path

from glasslog.bundle.encoding import BUNDLE_BYTES_MAX, entry_bundle, is_bundle
from glasslog.bundle.model_proof import PROOF_HEADS, ModelProof
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.errors import MissingError, ProtocolError
from glasslog.trust.tlog_proof import FIRST_LINE, PROOF_BYTES_MAX, TlogProof
from glasslog_host.errors import StoreError
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import trimmed_lines

_DASH = "\u2014".encode()  # begins a signature line


def read_checkpoint(data: bytes, where: str) -> tuple[Note, Checkpoint]:
    """Parse a signed checkpoint into its signed note and its content; ``where`` names it in errors.

    Raises:
        MissingError: NOTE-nn or CHECKPOINT-nn, the data is not a signed checkpoint.
    """
    try:
        note = Note.parse(data)
        return note, Checkpoint.parse(note.text)
    except ProtocolError as error:
        raise MissingError(error.code, f"{where} is not a checkpoint: {error.fact}") from error


def restore_signed_text(data: bytes) -> bytes:
    """Return a checkpoint or tlog-proof as it was before it was pasted, or before Git converted its line ends.

    A file that already has a valid form is returned unchanged, because signed lines may end in spaces.
    """
    cleaned = trimmed_lines(data, PROOF_BYTES_MAX)
    for text in (data, data.replace(b"\r\n", b"\n"), cleaned, _join_signature_lines(cleaned)):
        with suppress(ProtocolError):
            check_signed_text(text)
            if not text.startswith(codecs.BOM_UTF8):  # it would pass as a part of the log's name
                return text
    return data


def check_signed_text(text: bytes) -> None:
    """Raise ``ProtocolError`` unless a text has the form of a checkpoint or tlog-proof. No signature is verified."""
    note = TlogProof.parse(text).checkpoint if text.startswith(FIRST_LINE.encode()) else text
    Checkpoint.parse(Note.parse(note).text)


def _join_signature_lines(text: bytes) -> bytes:
    """Undo the wrapping of a note's signature lines, which have thousands of characters if they are post-quantum."""
    body, *signatures = text.split(b"\n" + _DASH)
    words = (signature.split() or [b""] for signature in signatures)
    return body + b"".join(b"\n%s %s %s" % (_DASH, name, b"".join(parts)) for name, *parts in words) + b"\n"


def read_note_file(path: Path) -> bytes:
    """Return the unverified signed checkpoint in a file: bare, or in a bundle, model proof or C2SP tlog-proof.

    Raises:
        OperatingError: FILE-nn, the file cannot be read; SOURCE-04, the bundle or proof is malformed.
    """
    data = read_small(path, max(BUNDLE_BYTES_MAX, PROOF_BYTES_MAX))
    try:
        if is_bundle(data):
            return entry_bundle(data).checkpoint
        if data.startswith(PROOF_HEADS):
            return ModelProof.decode(data).bundles[0].checkpoint
        data = restore_signed_text(data)
        if data.startswith(FIRST_LINE.encode()):
            return TlogProof.parse(data).checkpoint
    except ProtocolError as error:
        fact = f"{path} has no readable checkpoint: {error}"
        raise StoreError("SOURCE-04", fact, "download or copy the file again") from error
    return data
