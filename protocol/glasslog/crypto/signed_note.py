"""The C2SP signed-note format: a text followed by signature lines.

``Note.parse`` accepts only what ``format`` writes. By default, ``verify_note`` ignores signatures by unknown keys, as
C2SP requires. Bundles use its strict mode, in which every line must be by a known key, valid and in canonical order, so
that no byte can change unnoticed. Type 0x01 signs the text itself; ``glasslog.crypto.checkpoint`` defines the other
types.
"""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from glasslog.crypto.identity import TYPE_ED25519, VerifierKey, decode_base64, is_key_name, verify_ed25519
from glasslog.errors import DecodeError, SignatureError

NOTE_BYTES_MAX = 1_000_000  # the bounds of the Go and Rust clients
NOTE_LINES_MAX = 100
_DASH = "\N{EM DASH} "
_KEY_ID_BYTES = 4
TIME_BYTES = 8  # before the signature of a cosignature
_CONTROL = bytes([*range(0x0A), *range(0x0B, 0x20)])

type SignatureCheck = Callable[[VerifierKey, str, bytes], bool]
"""A function from ``(key, text, signature)`` to whether the signature, without its key id, is valid."""


@dataclass(frozen=True, slots=True)
class NoteLine:
    """A signature line: the key's name, its 4-byte id, and the signature, after its timestamp if it has one."""

    name: str
    key_id: bytes
    signature: bytes

    @property
    def time(self) -> int:
        """The time that a cosignature states, in seconds since 1970; a log's own signature has none."""
        return int.from_bytes(self.signature[:TIME_BYTES], "big")

    def format(self) -> str:
        """Return the line with its final newline."""
        return f"{_DASH}{self.name} {b64encode(self.key_id + self.signature).decode()}\n"

    @classmethod
    def parse(cls, line: str) -> NoteLine:
        """Parse a signature line without its newline; raise ``DecodeError`` NOTE-03 if it is malformed."""
        if not line.startswith(_DASH):
            raise DecodeError("NOTE-03", "a signature line does not begin with an em dash and a space")
        name, _, encoded = line.removeprefix(_DASH).partition(" ")
        if not is_key_name(name):
            raise DecodeError("NOTE-03", "a signature line has no key name")
        blob = decode_base64(encoded)
        if blob is None or len(blob) <= _KEY_ID_BYTES:
            raise DecodeError(
                "NOTE-03", f"the signature line of {name} is not canonical base64 of a key id and a signature"
            )
        return cls(name, blob[:_KEY_ID_BYTES], blob[_KEY_ID_BYTES:])


@dataclass(frozen=True, slots=True)
class Note:
    """A signed note: a text that ends in a newline, and at least one signature line."""

    text: str
    lines: tuple[NoteLine, ...]

    def format(self) -> bytes:
        """Return the note's bytes (C2SP signed-note, "Format")."""
        return (self.text + "\n" + "".join([line.format() for line in self.lines])).encode()

    @classmethod
    def parse(cls, data: bytes) -> Note:
        """Parse a signed note, without verifying its signatures.

        Raises ``DecodeError``: NOTE-01 invalid size or characters; NOTE-02 no text or no signatures; NOTE-03 a bad
        line.
        """
        if len(data) > NOTE_BYTES_MAX:
            raise DecodeError("NOTE-01", f"the signed note has {len(data)} bytes, at most {NOTE_BYTES_MAX} allowed")
        try:
            whole = data.decode()
        except UnicodeDecodeError as error:
            raise DecodeError("NOTE-01", f"not UTF-8 at byte {error.start}") from error
        if len(data.translate(None, _CONTROL)) < len(data):  # a pattern would take longer than all the rest
            raise DecodeError("NOTE-01", "the signed note contains a control character")
        # The last blank line divides: the text may have blank lines of its own.
        text, blank, block = whole.rpartition("\n\n")
        if not blank or not block.endswith("\n"):
            raise DecodeError("NOTE-02", "the signed note has no blank line followed by a complete signature line")
        # Not str.splitlines, which also splits at other characters.
        lines = block[:-1].split("\n")
        if len(lines) > NOTE_LINES_MAX:
            raise DecodeError("NOTE-02", f"{len(lines)} signature lines, at most {NOTE_LINES_MAX} allowed")
        return cls(text + "\n", tuple([NoteLine.parse(line) for line in lines]))


def check_ed25519(key: VerifierKey, text: str, signature: bytes) -> bool:
    """Return whether a type 0x01 signature over the text is valid; False for every other type."""
    return key.type == TYPE_ED25519 and verify_ed25519(key.key, text.encode(), signature)


def verify_note(
    note: Note, keys: Sequence[VerifierKey], *, check: SignatureCheck = check_ed25519, strict: bool = False
) -> tuple[VerifierKey, ...]:
    """Return the known keys whose signatures verify, each once, in line order. The result may be empty.

    Raises:
        SignatureError: NOTE-05 if a known key's signature is invalid. If ``strict``, also NOTE-04 for an unknown key,
            and NOTE-06 if lines repeat or are not in the order of ``keys``.
    """
    known = {(key.name, key.key_id): place for place, key in enumerate(keys)}
    if len(known) != len(keys):
        raise ValueError("two keys have the same name and key id")
    verified: dict[VerifierKey, None] = {}
    last = -1
    for line in note.lines:
        place = known.get((line.name, line.key_id))
        if place is None:
            if strict:
                raise SignatureError(
                    "NOTE-04", f"the signature by {line.name} uses key {line.key_id.hex()}, which is not known"
                )
            continue
        if strict and place <= last:
            raise SignatureError(
                "NOTE-06", f"the line of {line.name}, key {line.key_id.hex()}, is repeated or out of order"
            )
        last = place
        if not check(keys[place], note.text, line.signature):
            raise SignatureError("NOTE-05", f"the signature of {line.name}, key {line.key_id.hex()}, does not verify")
        verified[keys[place]] = None
    return tuple(verified)
