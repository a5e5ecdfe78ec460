"""In-toto Statement v1 as canonical CBOR, with lossless conversion to and from JSON (specs/protocol/log.md, L4).

In memory a statement is a map with the fields ``_type``, ``subject``, ``predicateType`` and, optionally, ``predicate``.
It differs from the JSON in one way: in a map named ``digest``, values that are non-empty, even-length, lowercase
hexadecimal are byte strings. Bytes appear nowhere else, so either form determines the other.

``read_statement`` is the one validator of encoded statements, so it decides consensus. The newest rules, which accept
the most, are the default everywhere.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from math import isfinite
from typing import Any, NoReturn, cast

lazy import cbor2  # the recorder imports this module in training environments that lack it

from glasslog.encoding import codec
from glasslog.encoding.codec import INT_MIN, Map, Value
from glasslog.errors import DecodeError, OlderRulesError
from glasslog.limits import CBOR_DEPTH_MAX, STATEMENT_BYTES_MAX, SUBJECTS_MAX
from glasslog.rule_versions import NEWEST, Rules

type Statement = Map

STATEMENT_TYPE = "https://in-toto.io/Statement/v1"
ENVELOPE_TYPE = "urn:glasslog:predicate:relayed:v1"  # here, so that recognising one needs no publishers' modules
# A statement is one array deep inside its entry, and the whole leaf keeps CBOR_DEPTH_MAX.
STATEMENT_DEPTH_MAX = CBOR_DEPTH_MAX - 1
# Hexadecimal doubles a digest and "\u0001" takes six bytes: no statement within its limit needs more JSON than this.
JSON_BYTES_MAX = 8 * STATEMENT_BYTES_MAX

_FIELDS = {"_type", "subject", "predicateType", "predicate"}
_PLAIN = {str, int, bool}  # most values, which are the same in JSON
_TOO_DEEP = f"nested deeper than {STATEMENT_DEPTH_MAX} at {{}}"
_LOCATED_ITEMS_MAX = 8_192  # in a larger statement, finding the byte of a fault would take longer than validation
_ADOPT = (
    "or ask the log's operators to adopt the newest rules, which accept it; they begin with "
    "`glasslog network change propose -o rules.change`"
)
_HEX = re.compile(r"(?:[0-9a-f]{2})+")
_URI = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:[!-~]+")  # RFC 3986: a scheme, then no space and nothing beyond ASCII


def encode_statement(statement: Statement, rules: Rules = NEWEST) -> bytes:
    """Return the canonical CBOR of a statement, for a log that has these rules.

    Raises:
        DecodeError: STMT-nn, it is not a statement or over a limit.
    """
    check_statement(statement, rules)
    try:
        data = codec.encode(statement)
    except ValueError as error:
        raise DecodeError("STMT-04", f"the statement holds a value that has no encoding: {error}") from error
    if len(data) > STATEMENT_BYTES_MAX:
        raise DecodeError("STMT-01", f"the statement has {len(data)} bytes, at most {STATEMENT_BYTES_MAX} allowed")
    return data


def decode_statement(data: bytes, rules: Rules = NEWEST) -> Statement:
    """Return the statement these canonical bytes encode.

    Raises:
        DecodeError: CBOR-nn not canonical, STMT-nn not a statement.
    """
    return read_statement(data, rules)[0]


def read_statement(data: bytes, rules: Rules) -> tuple[Statement, int]:
    """Validate an encoded statement. Return it, and its number of fields and list items, which determines the cost.

    cbor2 reads more than the log allows. Bytes are therefore accepted only if their value is within the data model,
    and they are that value's one encoding, so a lax decoder cannot let anything in.

    Raises:
        DecodeError: CBOR-nn not canonical, STMT-nn not a statement.
    """
    if len(data) > STATEMENT_BYTES_MAX:
        raise DecodeError("CBOR-01", f"{len(data)} bytes, at most {STATEMENT_BYTES_MAX} allowed")
    try:
        return _decode_canonical(data, rules)
    except (cbor2.CBORDecodeError, DecodeError) as refusal:
        raise _explain(data, refusal) from None


def _decode_canonical(data: bytes, rules: Rules) -> tuple[Statement, int]:
    # 1. Decode. Tags, and keys that are not strings, are refused at once, because reading them can be expensive.
    value = cbor2.loads(data, semantic_decoders=_NO_TAGS, strict_hashable_types=True, max_depth=CBOR_DEPTH_MAX)

    # 2. Check the value.
    statement = check_fields(value, rules)
    survey = _check_values(statement)
    if survey.has_foreign:
        raise DecodeError("CBOR-13", "a value is not true, false, null, a finite float or an integer from -2^63")
    if not survey.is_sorted:
        raise DecodeError("CBOR-03", "map keys out of order")

    # 3. Encode it again. With sorted keys, the canonical mode changes only floats, and it is several times slower.
    if cbor2.dumps(statement, canonical=survey.has_floats) != data:
        raise DecodeError("CBOR-08", "the bytes are not the canonical encoding of their value")
    return statement, survey.items


class _NoTags(dict[int, Any]):
    """A table of tag decoders that refuses every tag, so that none of cbor2's own decoders runs."""

    def __missing__(self, tag: int) -> NoReturn:
        raise ValueError(f"tag {tag} is not allowed")


_NO_TAGS = _NoTags()


def _explain(data: bytes, refusal: cbor2.CBORDecodeError | DecodeError) -> DecodeError:
    """Return the error for a statement that is already refused: the first fault of its encoding, if it has one.

    The codes of such faults are frozen, and cbor2 has neither codes nor offsets, so the log's general decoder names it.
    """
    try:
        codec.decode(
            data,
            size_max=STATEMENT_BYTES_MAX,
            text_keys_only=True,
            depth_max=STATEMENT_DEPTH_MAX,
            items_max=min(len(data), _LOCATED_ITEMS_MAX),
        )
    except DecodeError as fault:
        has_given_up = fault.code == "CBOR-16" and len(data) > _LOCATED_ITEMS_MAX
        if not has_given_up:
            return fault
    if isinstance(refusal, DecodeError):
        return refusal
    code = "CBOR-02" if isinstance(refusal, cbor2.CBORDecodeEOF) else "STMT-07"
    return DecodeError(code, f"the statement cannot be decoded: {refusal.__cause__ or refusal}")


def check_statement(value: Value, rules: Rules = NEWEST) -> None:
    """Validate a statement in memory. Its size, and values that have no encoding, are left to ``encode_statement``.

    Raises:
        DecodeError: STMT-05 to STMT-13.
    """
    _check_values(check_fields(value, rules))


def check_fields(value: Value, rules: Rules) -> Statement:
    """Check a statement's own fields and its subjects, and return it. No other check depends on ``rules``."""
    if not isinstance(value, dict):
        raise DecodeError("STMT-07", "the statement is not an object")
    if value.get("_type") != STATEMENT_TYPE:
        raise DecodeError("STMT-08", f"_type is not {STATEMENT_TYPE}")
    if not rules.any_statement and (unknown := value.keys() - _FIELDS):
        fact = f"unknown field {min(map(repr, unknown))}, which rules version {rules.version} refuses"
        raise OlderRulesError("STMT-07", fact, f"move it into the predicate, {_ADOPT}")
    predicate_type = value.get("predicateType")
    if not isinstance(predicate_type, str) or not _URI.fullmatch(predicate_type):
        raise DecodeError("STMT-12", "predicateType is missing or not a URI such as https://slsa.dev/provenance/v1")
    if "predicate" in value and not isinstance(value["predicate"], dict):
        raise DecodeError("STMT-07", "predicate is not an object")
    _check_subjects(value.get("subject"), rules)
    return value


def _check_subjects(subjects: Value, rules: Rules) -> None:
    if not isinstance(subjects, list) or not subjects:
        raise DecodeError("STMT-09", "subject is missing or not a list with at least one subject")
    if len(subjects) > SUBJECTS_MAX:
        raise DecodeError("STMT-09", f"{len(subjects)} subjects, at most {SUBJECTS_MAX}: split the statement")
    for index, subject in enumerate(subjects):
        if not isinstance(subject, dict):
            raise DecodeError("STMT-10", f"subject[{index}] is not an object")
        name = subject.get("name", "")
        if not isinstance(name, str):
            raise DecodeError("STMT-10", f"subject[{index}].name is not text")
        if not name and not rules.any_statement:
            fact = f"subject[{index}].name is missing or empty, which rules version {rules.version} refuses"
            raise OlderRulesError("STMT-10", fact, f"name the subject, {_ADOPT}")
        digest = subject.get("digest")
        if not isinstance(digest, dict) or not digest:
            raise DecodeError("STMT-11", f"subject[{index}].digest is missing or has no digest, such as sha256")
        for algorithm, value in digest.items():
            if not (algorithm and value and isinstance(value, (bytes, str))):
                raise DecodeError("STMT-11", f"subject[{index}].digest has an empty name or a value that is no digest")


@dataclass(slots=True)
class _Survey:
    """What a check of a statement's values notes for the check of its encoding."""

    items: int = 0  # fields and list items
    is_sorted: bool = True
    has_floats: bool = False
    has_foreign: bool = False  # a value that has no encoding in the log


class _MisplacedError(Exception):
    """A value that is not allowed where it is. Its path is collected on the way out, so valid values need none."""

    def __init__(self, code: str, template: str) -> None:
        super().__init__()
        self.code = code
        self.template = template  # of the message, with ``{}`` for the path
        self.path = ""


def _check_values(statement: Statement) -> _Survey:
    """Check the nesting, that names are text, and that bytes are exactly where JSON has a hexadecimal digest."""
    survey = _Survey()
    try:
        _check_map(statement, False, 1, survey)
    except _MisplacedError as error:
        place = error.path.removeprefix(".") or "the statement"
        raise DecodeError(error.code, error.template.format(place)) from None
    return survey


def _check_map(fields: dict[Any, Any], is_digest: bool, depth: int, survey: _Survey) -> None:
    if depth > STATEMENT_DEPTH_MAX:
        raise _MisplacedError("STMT-05", _TOO_DEEP)
    survey.items += len(fields)
    last_name, last_size = "", -1
    for name in fields:  # noqa: PLC0206 - ``items`` is slower for the small maps that most are
        if type(name) is not str:
            raise _MisplacedError("STMT-07", "{} has a field whose name is not text")

        # Canonical keys are sorted by size, and then by their UTF-8, whose order is that of code points.
        size = len(name) if name.isascii() else len(name.encode(errors="surrogatepass"))
        if size <= last_size and (size < last_size or name < last_name):
            survey.is_sorted = False
        last_name = name
        last_size = size

        # The commonest kinds are handled here, because a call for each would double the time.
        item = fields[name]
        kind = type(item)
        try:
            if kind is dict:
                _check_map(item, name == "digest", depth + 1, survey)
            elif kind is str:
                if is_digest and _HEX.fullmatch(item):
                    _refuse_digest("is hexadecimal text, but must be encoded as bytes")
            elif kind is bytes and is_digest:
                if not item:
                    _refuse_digest("is empty bytes where JSON can only have empty text")
            elif kind is list:
                _check_list(item, depth + 1, survey)
            elif kind is not int or item < INT_MIN:
                _check_scalar(item, survey)
        except _MisplacedError as error:
            error.path = f".{name}{error.path}"
            raise


def _check_list(items: list[Any], depth: int, survey: _Survey) -> None:
    if depth > STATEMENT_DEPTH_MAX:
        raise _MisplacedError("STMT-05", _TOO_DEEP)
    survey.items += len(items)
    index = 0
    try:
        for item in items:
            kind = type(item)
            if kind is dict:
                _check_map(item, False, depth + 1, survey)
            elif kind is list:
                _check_list(item, depth + 1, survey)
            else:
                _check_scalar(item, survey)
            index += 1
    except _MisplacedError as error:
        error.path = f"[{index}]{error.path}"
        raise


def _refuse_digest(fact: str) -> NoReturn:
    raise _MisplacedError("STMT-13", "{} " + fact)


def _check_scalar(item: object, survey: _Survey) -> None:
    """Check a value that is neither a map, a list nor a digest."""
    if item is None or type(item) is str or type(item) is bool or (type(item) is int and item >= INT_MIN):
        return
    if type(item) is float and isfinite(item):
        survey.has_floats = True
    elif isinstance(item, bytes | codec.Tagged):
        raise _MisplacedError("STMT-13", "{} holds bytes outside a digest")
    else:
        survey.has_foreign = True


def from_json(text: str | bytes) -> Statement:
    """Parse an in-toto statement from JSON.

    Strict: UTF-8, no duplicate field, no NaN, no lone surrogate, numbers that 64 bits hold without loss.

    Raises:
        DecodeError: STMT-01 to STMT-13, with what to change.
    """
    from glasslog.encoding.strict_json import parse_json  # lazy: verifying a model's proof reads no JSON statement

    if len(text) > JSON_BYTES_MAX:
        raise DecodeError("STMT-01", f"{len(text)} bytes of JSON, at most {JSON_BYTES_MAX} allowed")
    statement = parse_json(text, _read_digest)
    check_statement(statement)
    return cast("Statement", statement)


def _read_digest(text: str) -> Value:
    return bytes.fromhex(text) if _HEX.fullmatch(text) else text


def to_json(statement: Statement) -> str:
    """Return the statement as in-toto JSON on one line, fields in the map's order; the inverse of ``from_json``.

    Raises:
        DecodeError: STMT-nn, it is not a statement.
    """
    check_statement(statement)
    return json.dumps(to_json_value(statement), ensure_ascii=False, separators=(",", ":"), allow_nan=False)


def to_json_value(statement: Statement) -> dict[str, Any]:
    """Return a copy of a statement that is already validated, as the values of its JSON."""
    return {cast("str", key): item if type(item) in _PLAIN else _to_json_item(item) for key, item in statement.items()}


def _to_json_item(value: Value) -> object:
    if isinstance(value, dict):
        return to_json_value(value)
    if isinstance(value, list):
        return [_to_json_item(item) for item in value]
    return value.hex() if isinstance(value, bytes) else value
