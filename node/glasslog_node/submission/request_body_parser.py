"""Parse a submission's body (JSON, NDJSON, CBOR or COSE) into a batch of attestations.

JSON is converted by ``glasslog_host.submission_reader``. CBOR is only split into items, which ``batch_items``
later validates with the same code that validators use.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256

from glasslog.encoding.codec import encode_head
from glasslog.gate.rejections_and_waivers import GateError
from glasslog.gate.submission_check import GATE
from glasslog.rule_versions import NEWEST, Rules
from glasslog_host.errors import RequestError
from glasslog_host.submission_reader import (
    BATCH_STATEMENTS_MAX,
    CBOR,
    COSE,
    JSON,
    NDJSON,
    SEALED,
    StatementRefusedError,
    check_count,
    check_signed,
    encode_json,
    split_items,
    split_json,
    split_lines,
    split_sealed,
)
from glasslog_node.submission.batch_items import BatchItems

__all__ = [
    "BATCH_STATEMENTS_MAX",
    "CBOR",
    "COSE",
    "JSON",
    "NDJSON",
    "SEALED",
    "Batch",
    "PresubmissionError",
    "StatementRefusedError",
    "batch_of",
    "read_batch",
    "read_cbor_batch",
    "read_cose_batch",
    "read_json_batch",
    "read_ndjson_batch",
    "read_sealed_batch",
    "run_presubmission_check",
    "split_items",
]

# The first bytes of a canonical statement with four fields. Keys are sorted bytewise, so "_type" is always first.
_STATEMENT_PREFIX = b"\xa4\x65_type\x78\x1fhttps://in-toto.io/Statement/v1"


class PresubmissionError(StatementRefusedError):
    """A batch that the pre-submission check rejected as a whole (specs/protocol/attestations.md, V11)."""

    def __init__(self, cause: GateError) -> None:
        RequestError.__init__(
            self,
            cause.code,
            cause.fact,
            cause.next_step,
            status=422,
            members={"statement": cause.faults[0].statement, "faults": cause.describe()},
        )
        self.position = cause.faults[0].statement


@dataclass(frozen=True, slots=True)
class Batch:
    """A batch of CBOR-encoded attestations, with the digest of the request body.

    ``sealed`` allows sealed items (specs/protocol/secrecy.md, X2). ``as_is`` skips the pre-submission check, and
    ``waivers`` lists findings to ignore (statements.md, V14). ``is_charged`` applies ``http.bytes_per_day``.
    """

    items: BatchItems
    digest: bytes
    sealed: bool = False
    as_is: bool = False
    waivers: frozenset[str] = frozenset()
    is_charged: bool = False

    @property
    def statements(self) -> Sequence[bytes]:
        """The encoded items. Until they are decoded, a few may be cut in the wrong place; see ``BatchItems``."""
        return self.items.encoded


def batch_of(statements: Sequence[bytes], *, as_is: bool = False) -> Batch:
    """Return a batch of attestations that are already split and encoded."""
    return replace(_batch(statements, sha256(b"".join(statements)).digest()), as_is=as_is)


def read_cbor_batch(body: bytes) -> Batch:
    """Split a CBOR body: a statement, an array of statements, or a sequence of either (RFC 8742).

    Raises:
        RequestError: HTTP-01, empty; HTTP-04, too many; CBOR-nn, not canonical.
    """
    digest = sha256(body).digest()
    parts = body.split(_STATEMENT_PREFIX)
    head = parts[0]
    count = len(parts) - 1  # too high if a statement quotes another, so only ``split_items`` may refuse a batch for it
    if 0 < count <= BATCH_STATEMENTS_MAX and (not head or head == encode_head(4, count)):
        return _batch([_STATEMENT_PREFIX + part for part in parts[1:]], digest, partial(split_items, body))
    return _batch(split_items(body), digest)


def read_json_batch(body: bytes, rules: Rules = NEWEST) -> Batch:
    """Convert a JSON statement, or an array of them, to CBOR under the log's ``rules``.

    Raises:
        RequestError: HTTP-01, not JSON; HTTP-04, too many statements.
        StatementRefusedError: an item is not a statement that can be encoded.
    """
    return _converted(split_json(body), body, rules)


def read_ndjson_batch(body: bytes, rules: Rules = NEWEST) -> Batch:
    """Convert newline-delimited JSON, one statement per line, ignoring blank lines.

    Raises:
        RequestError: HTTP-01, not text; HTTP-04, too many statements.
        StatementRefusedError: an item is not a statement that can be encoded.
    """
    return _converted(split_lines(body), body, rules)


def read_cose_batch(body: bytes) -> Batch:
    """Return a batch of one SCITT Signed Statement, unchanged (RFC 9943; specs/protocol/log.md, L2).

    Raises:
        StatementRefusedError: CBOR-nn or COSE-nn, it is invalid.
    """
    check_signed(body)
    return batch_of([body])


def read_sealed_batch(body: bytes) -> Batch:
    """Split a CBOR sequence (RFC 8742) of sealed items and statements. Arrays are not flattened.

    Raises:
        StatementRefusedError: CBOR-nn (400), not canonical; SEAL-01 (422), not a sealed item.
        RequestError: HTTP-01, empty; HTTP-04, too many items.
    """
    items = split_sealed(body)
    batch = _batch(items, sha256(body).digest())
    return replace(batch, sealed=True)


_CONVERTERS: Mapping[str, Callable[[bytes, Rules], Batch]] = {JSON: read_json_batch, NDJSON: read_ndjson_batch}
_SPLITTERS: Mapping[str, Callable[[bytes], Batch]] = {
    CBOR: read_cbor_batch,
    COSE: read_cose_batch,
    SEALED: read_sealed_batch,
}


def read_batch(body: bytes, media_type: str, rules: Rules = NEWEST) -> Batch:
    """Parse a body with the reader for its media type, and raise that reader's errors."""
    convert = _CONVERTERS.get(media_type)
    return _SPLITTERS[media_type](body) if convert is None else convert(body, rules)


def run_presubmission_check(items: Sequence[bytes], waivers: Collection[str] = ()) -> None:
    """Run the pre-submission check on valid items.

    Raises:
        HeldBackError: GATE-nn, the check failed.
    """
    try:
        GATE.check(items, waivers)
    except GateError as error:
        raise PresubmissionError(error) from error


def _batch(statements: Sequence[bytes], digest: bytes, split: Callable[[], Sequence[bytes]] | None = None) -> Batch:
    check_count(len(statements))
    return Batch(BatchItems(statements, split), digest)


def _converted(slices: Sequence[str], body: bytes, rules: Rules) -> Batch:
    check_count(len(slices))
    statements = encode_json(slices, rules)
    return _batch(statements, sha256(body).digest())
