"""Parse a submission's body (JSON, NDJSON, CBOR or COSE) into a batch of attestations.

JSON is converted by ``glasslog.encoding.statement``. CBOR is only split into items here; the submission service
validates each item with the same code that validators use.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from hashlib import sha256

from glasslog.crypto.cose import parse_signed_statement
from glasslog.encoding.codec import encode_head, read_item
from glasslog.encoding.statement import decode_statement, encode_statement, from_json
from glasslog.errors import DecodeError, ProtocolError
from glasslog.gate.rejections_and_waivers import GateError
from glasslog.gate.submission_check import GATE
from glasslog.rule_versions import FIRST, Rules
from glasslog.sealing.commitments import decode_item
from glasslog_host.errors import RequestError

JSON, NDJSON, CBOR = "application/json", "application/x-ndjson", "application/cbor"
COSE = "application/cose"
SEALED = "application/vnd.glasslog.sealed+cbor"
BATCH_STATEMENTS_MAX = 65_536
# The first bytes of a canonical statement with four fields. Keys are sorted bytewise, so "_type" is always first.
_STATEMENT_PREFIX = b"\xa4\x65_type\x78\x1fhttps://in-toto.io/Statement/v1"
_SPACE = " \t\r\n"
_NOT_JSON = "STMT-02"
_MAP = 5  # the CBOR major type of a statement


class StatementRefusedError(RequestError):
    """An invalid attestation at ``position`` (from 0), for which the whole batch is rejected."""

    def __init__(self, position: int, cause: ProtocolError, *, status: int = 422) -> None:
        super().__init__(
            cause.code,
            f"attestation {position}: {cause.fact}",
            "correct it and send the whole batch again",
            status=status,
            members={"statement": position},
        )
        self.position = position


class PresubmissionError(StatementRefusedError):
    """A batch that the pre-submission check rejected as a whole (specs/protocol/attestations.md, V11)."""

    def __init__(self, cause: GateError) -> None:
        RequestError.__init__(
            self, cause.code, cause.fact, cause.next_step, status=422,
            members={"statement": cause.faults[0].statement, "faults": cause.describe()},
        )  # fmt: skip
        self.position = cause.faults[0].statement


@dataclass(frozen=True, slots=True)
class Batch:
    """A batch of CBOR-encoded attestations, with the digest of the request body.

    ``statements`` may come from a fast heuristic split, which is correct whenever all items validate, because no
    statement is a prefix of another. If one fails, ``exactly`` splits by decoding, so that the error names the right
    item. ``sealed`` allows sealed items (specs/protocol/secrecy.md, X2). ``as_is`` skips the pre-submission check, and
    ``waivers`` lists findings to ignore (statements.md, V14). ``is_charged`` applies ``http.bytes_per_day``.
    """

    statements: Sequence[bytes]
    digest: bytes
    exactly: Callable[[], Sequence[bytes]] = field(repr=False)
    sealed: bool = False
    as_is: bool = False
    waivers: frozenset[str] = frozenset()
    is_charged: bool = False


def batch_of(statements: Sequence[bytes], *, as_is: bool = False) -> Batch:
    """Return a batch of attestations that are already split and encoded."""
    return replace(_batch(statements, sha256(b"".join(statements)).digest(), lambda: statements), as_is=as_is)


def read_cbor_batch(body: bytes) -> Batch:
    """Split a CBOR body: a statement, an array of statements, or a sequence of either (RFC 8742).

    Raises:
        RequestError: HTTP-01, empty; HTTP-04, too many; CBOR-nn, not canonical.
    """
    digest = sha256(body).digest()
    parts = body.split(_STATEMENT_PREFIX)
    head = parts[0]
    if len(parts) > 1 and (not head or head == encode_head(4, len(parts) - 1)):
        statements: Sequence[bytes] = [_STATEMENT_PREFIX + part for part in parts[1:]]
        return _batch(statements, digest, lambda: split_items(body))
    statements = split_items(body)
    return _batch(statements, digest, lambda: statements)


def read_json_batch(body: bytes, rules: Rules = FIRST) -> Batch:
    """Convert a JSON statement, or an array of them, to CBOR under the log's ``rules``.

    Raises:
        RequestError: HTTP-01, not JSON; HTTP-04, too many statements.
        StatementRefusedError: an item is not a statement that can be encoded.
    """
    text = _text(body)
    start = _skip_space(text, 0)
    if not text.startswith("[", start):
        return _converted([text], body, rules)
    slices: list[str] = []
    at = _skip_space(text, start + 1)
    while not text.startswith("]", at):
        end = _value_end(text, at)
        slices.append(text[at:end])
        at = _skip_space(text, end)
        if text.startswith(",", at):
            at = _skip_space(text, at + 1)
            if text.startswith("]", at):
                raise _malformed("trailing comma in the array")
        elif not text.startswith("]", at):
            raise _malformed(f"expected a comma or the end of the array at character {at}")
    if _skip_space(text, at + 1) != len(text):
        raise _malformed(f"text after the array, at character {at + 1}")
    return _converted(slices, body, rules)


def read_ndjson_batch(body: bytes, rules: Rules = FIRST) -> Batch:
    """Convert newline-delimited JSON, one statement per line, ignoring blank lines.

    Raises:
        RequestError: HTTP-01, not text; HTTP-04, too many statements.
        StatementRefusedError: an item is not a statement that can be encoded.
    """
    return _converted([line for line in _text(body).split("\n") if line.strip(_SPACE)], body, rules)


def read_cose_batch(body: bytes) -> Batch:
    """Return a batch of one SCITT Signed Statement, unchanged (RFC 9943; specs/protocol/log.md, L2).

    Raises:
        StatementRefusedError: CBOR-nn or COSE-nn, it is invalid.
    """
    try:
        parse_signed_statement(body)
    except DecodeError as error:
        raise StatementRefusedError(0, error, status=400) from error
    return batch_of([body])


def read_sealed_batch(body: bytes) -> Batch:
    """Split a CBOR sequence (RFC 8742) of sealed items and statements. Arrays are not flattened.

    Raises:
        StatementRefusedError: CBOR-nn (400), not canonical; SEAL-01 (422), not a sealed item.
        RequestError: HTTP-01, empty; HTTP-04, too many items.
    """
    items: list[bytes] = []
    at = 0
    while at < len(body):
        if len(items) == BATCH_STATEMENTS_MAX:
            raise _too_many(len(items) + 1)
        try:
            _, end = read_item(body, at)
        except DecodeError as error:
            raise StatementRefusedError(len(items), error, status=400) from error
        items.append(body[at:end])
        at = end
        if items[-1][0] >> 5 != _MAP:
            try:
                decode_item(items[-1])
            except DecodeError as error:
                raise StatementRefusedError(len(items) - 1, error) from error
    batch = _batch(items, sha256(body).digest(), lambda: items)
    return replace(batch, sealed=True)


_CONVERTERS: Mapping[str, Callable[[bytes, Rules], Batch]] = {JSON: read_json_batch, NDJSON: read_ndjson_batch}
_SPLITTERS: Mapping[str, Callable[[bytes], Batch]] = {
    CBOR: read_cbor_batch,
    COSE: read_cose_batch,
    SEALED: read_sealed_batch,
}


def read_batch(body: bytes, media_type: str, rules: Rules = FIRST) -> Batch:
    """Parse a body with the reader for its media type, and raise that reader's errors."""
    convert = _CONVERTERS.get(media_type)
    return _SPLITTERS[media_type](body) if convert is None else convert(body, rules)


def list_items(body: bytes, media_type: str) -> Sequence[bytes]:
    """Return a body's items, validated as a node would validate them.

    Raises:
        RequestError: as ``read_batch``.
        StatementRefusedError: STMT-nn, an item is not a valid statement.
    """
    items = read_batch(body, media_type).exactly()
    for position, item in enumerate(items):
        if media_type in (CBOR, SEALED) and item[0] >> 5 == _MAP:
            try:
                decode_statement(item, FIRST)
            except DecodeError as error:
                raise StatementRefusedError(position, error) from error
    return items


def run_presubmission_check(items: Sequence[bytes], waivers: Collection[str] = ()) -> None:
    """Run the pre-submission check on valid items.

    Raises:
        HeldBackError: GATE-nn, the check failed.
    """
    try:
        GATE.check(items, waivers)
    except GateError as error:
        raise PresubmissionError(error) from error


def split_items(body: bytes) -> list[bytes]:
    """Split a CBOR sequence into items by decoding each, flattening arrays.

    Raises:
        StatementRefusedError: CBOR-nn (400), not canonical; HTTP-04 (413), too many items.
    """
    items: list[bytes] = []
    at = 0
    while at < len(body):
        count, at = _array_head(body, at) if body[at] >> 5 == 4 else (1, at)
        if len(items) + count > BATCH_STATEMENTS_MAX:
            raise _too_many(len(items) + count)
        for _ in range(count):
            try:
                _, end = read_item(body, at)
            except DecodeError as error:
                raise StatementRefusedError(len(items), error, status=400) from error
            items.append(body[at:end])
            at = end
    return items


def _array_head(body: bytes, at: int) -> tuple[int, int]:
    """Return an array's length and the offset of its first element (RFC 8949 section 3)."""
    info = body[at] & 0x1F
    if info < 24:
        return info, at + 1
    end = at + 1 + (1 << (info - 24))
    if info > 27 or end > len(body):
        raise _malformed(f"the array at byte {at} has an indefinite or truncated length")
    return int.from_bytes(body[at + 1 : end], "big"), end


def _batch(statements: Sequence[bytes], digest: bytes, exactly: Callable[[], Sequence[bytes]]) -> Batch:
    if not statements:
        raise _malformed("it contains no attestation")
    if len(statements) > BATCH_STATEMENTS_MAX:
        raise _too_many(len(statements))
    return Batch(statements, digest, exactly)


def _converted(slices: Sequence[str], body: bytes, rules: Rules) -> Batch:
    if len(slices) > BATCH_STATEMENTS_MAX:
        raise _too_many(len(slices))
    statements: list[bytes] = []
    for position, text in enumerate(slices):
        try:
            statements.append(encode_statement(from_json(text), rules))
        except ProtocolError as error:
            raise StatementRefusedError(position, error, status=400 if error.code == _NOT_JSON else 422) from error
    return _batch(statements, sha256(body).digest(), lambda: statements)


def _text(body: bytes) -> str:
    try:
        return body.decode("utf-8")
    except UnicodeDecodeError as error:
        raise _malformed(f"not UTF-8 at byte {error.start}") from None


def _skip_space(text: str, at: int) -> int:
    while at < len(text) and text[at] in _SPACE:
        at += 1
    return at


_DECODER = json.JSONDecoder()


def _value_end(text: str, at: int) -> int:
    """Return the end offset of the JSON value that starts at ``at``."""
    try:
        return _DECODER.raw_decode(text, at)[1]
    except json.JSONDecodeError as error:
        raise _malformed(f"{error.msg.lower()} at character {error.pos}") from None
    except (ValueError, RecursionError):
        raise _malformed(f"the value at character {at} has too long a number or is nested too deeply") from None


def _malformed(fact: str) -> RequestError:
    return RequestError("HTTP-01", f"the body is malformed: {fact}", status=400)


def _too_many(count: int) -> RequestError:
    fact = f"the batch has {count} attestations, but the limit is {BATCH_STATEMENTS_MAX}"
    return RequestError("HTTP-04", fact, status=413)
