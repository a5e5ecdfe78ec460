"""Split submitted JSON, JSON Lines, CBOR or COSE into items.

The node, the preview, files, standard input and the spool all use this reader, so that they accept the same input.
Malformed input raises ``RequestError``, with the code and status that a node answers.
"""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress

from glasslog.crypto.cose import SIGNED_START, parse_signed_statement
from glasslog.encoding.codec import read_item
from glasslog.encoding.statement import decode_statement, encode_statement, from_json
from glasslog.errors import DecodeError, OlderRulesError, ProtocolError
from glasslog.limits import STATEMENT_BYTES_MAX
from glasslog.rule_versions import NEWEST, Rules
from glasslog.sealing.commitments import SEALED_ITEM, decode_item
from glasslog_host.errors import RequestError
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import in_utf8

JSON, NDJSON, CBOR = "application/json", "application/x-ndjson", "application/cbor"
COSE = "application/cose"
SEALED = "application/vnd.glasslog.sealed+cbor"
BATCH_STATEMENTS_MAX = 65_536
SUFFIXES: Mapping[str, str] = {
    ".json": JSON,
    ".jsonl": NDJSON,
    ".ndjson": NDJSON,
    ".cbor": CBOR,
    ".sealed": SEALED,
    ".cose": COSE,
}
# By its distinctive field: a kind of document that wraps a statement, and the path to that statement for jq.
_ENVELOPES = {
    "payloadType": ("a DSSE envelope", ".payload"),
    "dsseEnvelope": ("a Sigstore bundle", ".dsseEnvelope.payload"),
}
_SPACE = " \t\r\n"
_NOT_JSON = "STMT-02"
_ARRAY, _MAP = 4, 5  # CBOR major types; a statement is a map


class StatementRefusedError(RequestError):
    """An invalid attestation at ``position`` (from 0), for which the whole batch is rejected."""

    def __init__(self, position: int, cause: ProtocolError, *, status: int = 422) -> None:
        step = "correct it and send the whole batch again"
        if isinstance(cause, OlderRulesError):
            step = f"{cause.next_step}. Then send the whole batch again"
        super().__init__(
            cause.code,
            f"attestation {position}: {cause.fact}",
            step,
            status=status,
            members={"statement": position},
        )
        self.position = position


def detect_format(data: bytes, suffix: str) -> tuple[bytes, str]:
    """Return a file's bytes as a request body, and its media type. The content decides what the suffix leaves open."""
    named = SUFFIXES.get(suffix.lower())
    if named is not None and named not in (JSON, NDJSON):
        return data, named
    if data.startswith(SEALED_ITEM):
        return data, SEALED
    if data.startswith(SIGNED_START):
        return data, COSE
    if data and data[0] >> 5 in (_ARRAY, _MAP):  # no text begins with such a byte
        return data, CBOR
    body = in_utf8(data)
    first, _, rest = body.strip().partition(b"\n")
    if first.startswith(b"["):
        return body, JSON
    if rest and _is_json(first):
        return body, NDJSON
    return body, JSON if named is None or (rest and _is_json(body)) else named


def _is_json(data: bytes) -> bool:
    try:
        json.loads(data)
    except ValueError, RecursionError:
        return False
    return True


def list_items(body: bytes, media_type: str, rules: Rules = NEWEST) -> list[bytes]:
    """Return all of a body's items, validated under the log's ``rules``. ``check_count`` applies a batch's limits."""
    if media_type == COSE:
        check_signed(body)
        return [body]
    if media_type in (JSON, NDJSON):
        return encode_json(split_json(body) if media_type == JSON else split_lines(body), rules)
    items = (split_sealed if media_type == SEALED else split_items)(body, sys.maxsize)
    for position, item in enumerate(items):
        if media_type == CBOR or item[0] >> 5 == _MAP:
            try:
                decode_statement(item, rules)
            except DecodeError as error:
                raise StatementRefusedError(position, error) from error
    return items


def explain_envelope(body: bytes, file: str) -> tuple[str, str] | None:
    """Return a description and a next step if the input is a signed envelope around a statement."""
    value: object = None
    with suppress(ValueError, RecursionError):
        value = _DECODER.raw_decode(body.decode().lstrip(_SPACE + "["))[0]
    for field, (kind, path) in _ENVELOPES.items():
        if isinstance(value, dict) and field in value and "_type" not in value:
            each = ".[] | " if body.lstrip().startswith(b"[") else ""
            source = "FILE" if file == "-" else file
            record = format_command("attest", "import", source, "-o", "imported.jsonl")
            extract = shlex.join(["jq", "-c", f"{each}{path} | @base64d | fromjson", source])
            step = (
                f"submit the file that `{record}` writes; or, to log your own statement without its signature, "
                f"submit the output of `{extract}`"
            )
            return f"it is {kind}, which wraps an in-toto statement", step
    return None


def check_count(count: int) -> None:
    """Raise HTTP-01 for an empty batch, and HTTP-04 for one with too many items."""
    if not count:
        raise _malformed("it contains no attestation")
    if count > BATCH_STATEMENTS_MAX:
        raise _too_many(count)


def split_json(body: bytes) -> list[str]:
    """Return the source text of a JSON value, or of each element if it is an array."""
    text = _text(body)
    start = _skip_space(text, 0)
    if not text.startswith("[", start):
        return [text]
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
    return slices


def split_lines(body: bytes) -> list[str]:
    """Return the lines that are not blank."""
    return [line for line in _text(body).split("\n") if line.strip(_SPACE)]


def encode_json(slices: Sequence[str], rules: Rules) -> list[bytes]:
    """Convert JSON statements to canonical CBOR under the log's ``rules``."""
    statements: list[bytes] = []
    for position, text in enumerate(slices):
        try:
            statements.append(encode_statement(from_json(text), rules))
        except ProtocolError as error:
            raise StatementRefusedError(position, error, status=400 if error.code == _NOT_JSON else 422) from error
    return statements


def check_signed(body: bytes) -> None:
    """Raise CBOR-nn or COSE-nn unless the body is one SCITT Signed Statement."""
    try:
        parse_signed_statement(body)
    except DecodeError as error:
        raise StatementRefusedError(0, error, status=400) from error


def split_sealed(body: bytes, count_max: int = BATCH_STATEMENTS_MAX) -> list[bytes]:
    """Split a CBOR sequence of sealed items and statements. Arrays are not flattened."""
    items: list[bytes] = []
    at = 0
    while at < len(body):
        if len(items) == count_max:
            raise _too_many(len(items) + 1)
        end = _item_end(body, at, len(items))
        items.append(body[at:end])
        at = end
        if items[-1][0] >> 5 != _MAP:
            try:
                decode_item(items[-1])
            except DecodeError as error:
                raise StatementRefusedError(len(items) - 1, error) from error
    return items


def split_items(body: bytes, count_max: int = BATCH_STATEMENTS_MAX) -> list[bytes]:
    """Split a CBOR sequence into items by decoding each, flattening arrays.

    Raises:
        StatementRefusedError: CBOR-nn (400), not canonical; HTTP-04 (413), too many items.
    """
    items: list[bytes] = []
    at = 0
    while at < len(body):
        count, at = _array_head(body, at) if body[at] >> 5 == _ARRAY else (1, at)
        if len(items) + count > count_max:
            raise _too_many(len(items) + count)
        for _ in range(count):
            end = _item_end(body, at, len(items))
            items.append(body[at:end])
            at = end
    return items


def _item_end(body: bytes, at: int, position: int) -> int:
    """Return the end offset of the CBOR item that starts at ``at``, and has this position in its batch."""
    try:
        return read_item(body, at, items_max=STATEMENT_BYTES_MAX)[1]  # each item takes a byte, and much more memory
    except DecodeError as error:
        if error.code == "CBOR-16" and len(body) - at > STATEMENT_BYTES_MAX:
            cause = DecodeError("CBOR-01", f"it has more items than fit into {STATEMENT_BYTES_MAX} bytes")
            raise StatementRefusedError(position, cause) from error
        raise StatementRefusedError(position, error, status=400) from error


def _array_head(body: bytes, at: int) -> tuple[int, int]:
    """Return an array's length and the offset of its first element (RFC 8949 section 3)."""
    info = body[at] & 0x1F
    if info < 24:
        return info, at + 1
    end = at + 1 + (1 << (info - 24))
    if info > 27 or end > len(body):
        raise _malformed(f"the array at byte {at} has an indefinite or truncated length")
    return int.from_bytes(body[at + 1 : end], "big"), end


def _text(body: bytes) -> str:
    try:
        return body.decode("utf-8").removeprefix("\ufeff")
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
        raise _malformed(f"{error.msg.lower().removesuffix(' at')} at character {error.pos}") from None
    except ValueError, RecursionError:
        raise _malformed(f"the value at character {at} has too long a number or is nested too deeply") from None


def _malformed(fact: str) -> RequestError:
    return RequestError("HTTP-01", f"the body is malformed: {fact}", status=400)


def _too_many(count: int) -> RequestError:
    fact = f"the batch has {count} attestations, but the limit is {BATCH_STATEMENTS_MAX}"
    return RequestError("HTTP-04", fact, status=413)
