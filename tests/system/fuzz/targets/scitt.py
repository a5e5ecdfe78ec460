"""What SCITT clients and those who hand out receipts send: statements, receipts, keys files, entry ids."""

from __future__ import annotations

from functools import cache
from io import BytesIO

import cbor2

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.cose import parse_signed_statement
from glasslog.crypto.merkle import hash_leaf
from glasslog.encoding import codec
from glasslog.encoding.lenient_cbor import decode_wellformed
from glasslog.encoding.statement import decode_statement, encode_statement
from glasslog.errors import DecodeError
from glasslog.scitt.receipt import CONSISTENCY, CoseReceipt, sign_root, with_proof
from glasslog.scitt.receipt_keys import (
    EdDsaSigner,
    Es256Signer,
    declare,
    format_keyring,
    parse_keyring,
    read_declaration,
)
from glasslog.scitt.transparent_statement import TransparentStatement
from glasslog_host.errors import RequestError
from glasslog_node.api.scitt_routes import locate_pending, read_entry_id
from system.fuzz import specimens
from system.fuzz.mutators import make_line_mutator, mutate_cbor
from system.fuzz.target import Target, accepted

SIGNERS = (Es256Signer(b"\x01" * 32), EdDsaSigner(b"\x02" * 32))
ORIGIN = "log.example/fuzz"


def run_wellformed(data: bytes) -> None:
    """Whatever is accepted another library reads whole, and what is canonical is read as the judge of that reads it."""
    value = decode_wellformed(data)
    if "Tagged(" not in repr(value):  # cbor2 asks of a tag's content what it means
        with accepted():
            stream = BytesIO(data)
            cbor2.CBORDecoder(stream).decode()
            assert not stream.read(), "another library sees something behind it"
    try:
        canonical = codec.decode(data, size_max=len(data))
    except DecodeError:
        return
    assert canonical == value, "canonical, and read otherwise"


def run_transparent(data: bytes) -> None:
    """What enters the log is what was signed, to the byte, and the same however often it is taken apart."""
    statement = TransparentStatement.parse(data)
    signed = parse_signed_statement(statement.leaf)
    with accepted():
        for part in (signed.protected, signed.payload or b"", signed.signature, *statement.receipts):
            assert part in data, "bytes that nobody sent"
        assert TransparentStatement.parse(statement.leaf) == TransparentStatement(statement.leaf, ())
        assert TransparentStatement.parse(statement.encode()) == statement


@cache
def _receipts() -> list[bytes]:
    checkpoint = Checkpoint(ORIGIN, 2, hash_leaf(b"root"))
    signed = [sign_root(checkpoint, "institute-0", signer) for signer in SIGNERS]
    return [with_proof(signed[0], CONSISTENCY, (1, 2), [b"\x03" * 32]).encode(), *[each.encode() for each in signed]]


def run_receipt(data: bytes) -> None:
    assert CoseReceipt.parse(data).encode() == data, "accepted, and written otherwise"


def run_keyring(data: bytes) -> None:
    keys = parse_keyring(data)
    with accepted():
        assert parse_keyring(format_keyring(keys)) == keys, "written, and read otherwise"
        owners = [key.kid for held in keys.values() for key in held]
        assert len(set(owners)) == len(owners), "one key of two validators"


def run_declaration(data: bytes) -> None:
    key = read_declaration(decode_statement(data), ORIGIN, "a")
    assert key in {signer.public for signer in SIGNERS}, "a key that signed no such thing"


def run_entry_id(data: bytes) -> None:
    text = data.decode("utf-8", "replace")
    wanted = read_entry_id(text)
    spellings = [str(wanted)] if isinstance(wanted, int) else [wanted.hex(), locate_pending(wanted)[len("/entries/") :]]
    assert text in spellings, "a third spelling"


def _statements() -> list[bytes]:
    plain = list(specimens.signed_statements())
    return [*plain, TransparentStatement(plain[0], tuple(_receipts())).encode()]


def _keyrings() -> list[bytes]:
    return [format_keyring({"a": [SIGNERS[0].public], "institute-de.example": [SIGNERS[1].public]})]


TARGETS = (
    Target(
        "wellformed",
        run_wellformed,
        lambda: [*specimens.signed_statements(), b"\xa2\x0f\xa1\x02\x61s\x01\x26", b"\x9b" + bytes(7) + b"\x01\x05"],
        mutators=(mutate_cbor,),
        tokens=(b"\xf9\x7e\x00", b"\xc0", b"\x5f", b"\xff"),
    ),
    Target("transparent", run_transparent, _statements, mutators=(mutate_cbor,)),
    Target("receipt", run_receipt, _receipts, mutators=(mutate_cbor,)),
    Target("keyring", run_keyring, _keyrings, mutators=(make_line_mutator(("a", "b", "#")),)),
    Target(
        "receipt-declaration",
        run_declaration,
        lambda: [encode_statement(declare(signer, ORIGIN, "a")) for signer in SIGNERS],
        mutators=(mutate_cbor,),
    ),
    Target(
        "entry-id",
        run_entry_id,
        lambda: [b"0", b"17", b"ab" * 32, locate_pending(b"\x07" * 32)[len("/entries/") :].encode()],
        allowed=(RequestError,),
        size_max=96,
        tokens=("٣".encode(), b"+1", b"1_0", b"00", b".", b"0x"),
    ),
)
