"""The record that a proof is about, and the result of looking it up. Making and verifying a proof share them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any
from unicodedata import normalize

from glasslog.predicates.dataset import Dataset
from glasslog.records import (
    Inclusion,
    Placement,
    RecordProof,
    unicode,
)
from glasslog.text.plurals import count_of
from glasslog_artifacts.datasets.index.index_file import IndexMetadata
from glasslog_artifacts.datasets.json_scalars import JsonError
from glasslog_artifacts.datasets.readers.content_kinds import choose_field, classify_lines, classify_values
from glasslog_artifacts.datasets.record_digests import Record, digest_asked
from glasslog_artifacts.datasets.single_record import (
    KINDS_BY_HAND,
    classify_record_file,
    list_roundings,
    parse_digest,
    read_files,
    read_text,
)
from glasslog_artifacts.datasets.text_lookup import (
    LookupScope,
)
from glasslog_cli.output import EXIT_UNCONFIRMED, print_json, print_line
from glasslog_host.errors import OperatingError, refuse

_WITH_TYPES = ("parquet:", "arrow:")
_AS_STORED = ", with its numbers rounded to the 32- or 16-bit floats that the dataset stores"
_NEWER = "The record has characters newer than Unicode 14, which this index may have composed. Leave --normal out."
_ROUNDED = (
    "The dataset may store numbers as float32 or float16, which would round a number in this record. Give the number "
    "as it is stored, such as 0.10000000149011612 for 0.1."
)


@dataclass(frozen=True, slots=True)
class RecordQuery:
    """The record or digest to look up, with its source files and the dataset's normalisation settings."""

    record: Record | bytes
    files: Sequence[str]
    normal: bool
    fields: tuple[str, ...] = ()

    @property
    def digest(self) -> bytes:
        """The digest of the exact record, or of its normalised form."""
        return self.record if isinstance(self.record, bytes) else self._digest(self.record)

    def list_own_digests(self) -> list[bytes]:
        """Return the record's digest, then any other that an earlier release gave it under a later Unicode (D16)."""
        if isinstance(self.record, bytes):
            return [self.record]
        by_later_unicode = self._digest(self.record, partial(normalize, "NFC"))
        return list(dict.fromkeys([self.digest, by_later_unicode]))

    def list_rounded_digests(self) -> Iterator[bytes]:
        """Yield the record's other digests with numbers rounded to 32- and 16-bit floats."""
        if isinstance(self.record, Record):
            own = self.digest
            rounded = map(self._digest, list_roundings(self.record, in_strings=self.normal))
            yield from (digest for digest in rounded if digest != own)

    def explain_exclusion(self, reach: LookupScope, *, may_round: bool) -> str | None:
        """Return why an exclusion proof would not show that the content is absent, or None (D1, D29)."""
        if isinstance(self.record, bytes):
            return None
        if len(self.list_own_digests()) > 1:
            return _NEWER
        if may_round and next(self.list_rounded_digests(), None) is not None:
            return _ROUNDED
        if reach.unit in {"rows", "partly"}:
            return None
        value = choose_field(self.record.meaning, self.fields if self.normal else ())
        is_file = isinstance(value, bytes) and len(self.files) == 1
        kinds = classify_record_file(self.files[0]) if is_file else classify_values([value])
        if reach.unit == "line" and not is_file:
            kinds = classify_lines("", [value] * 2)  # classify it as a file of such lines
        if self.record.kind != "bytes" and reach.unit != "field" and not (self.normal and isinstance(value, str)):
            return f"The dataset treats each {reach.unit} as raw bytes, but this record was read as {self.record.kind}."
        if kinds <= {"text", "media"}:
            return reach.explain(is_text="media" not in kinds) if kinds else None
        is_alike = reach.is_inferred or not kinds.isdisjoint(
            reach.contents
        )  # for example, a shard looked up among shards
        return None if is_alike else reach.explain(is_text=not is_file)

    def _digest(self, record: Record, compose: Callable[[str], str] = unicode.compose) -> bytes:
        try:
            return digest_asked(record.meaning, self.fields, compose) if self.normal else record.digest
        except JsonError as error:
            raise OperatingError(error.code, f"the record {error.fact}") from error


def stores_short_floats(about: IndexMetadata | Dataset | None) -> bool:
    """Return whether a dataset has 32- or 16-bit float columns, or may have them without declaring it."""
    if about is None:
        return False
    contents = about.contents if isinstance(about, IndexMetadata) else about.record_contents
    return "float32" in contents if contents else any(form in (about.record_form or "") for form in _WITH_TYPES)


def read_record(record: list[str] | None, kind: str, value: str | None, digest: str | None) -> Record | bytes:
    """Return the record given by a file or ``--value``, or the digest given by ``--digest``."""
    if sum((bool(record), value is not None, digest is not None)) != 1:
        refuse("DATA-31", "give exactly one of a file, --value and --digest")
    if kind not in KINDS_BY_HAND:
        refuse("DATA-31", f"unknown record kind {kind}; choose from {', '.join(KINDS_BY_HAND)}")
    if digest is not None:
        return parse_digest(digest)
    return read_text(value, kind) if value is not None else read_files(record or [], kind)


def print_proof_result(
    proof: RecordProof, digest: bytes, root: bytes, query: RecordQuery, *, why: str | None = None, json: bool
) -> None:
    """Print a proof's result. An exclusion says if it covers the exact or the normalised record (D1).

    ``why`` is the reason, if any, that an exclusion is inconclusive.
    """
    normal, is_rounded = query.normal, digest not in query.list_own_digests()
    what = "by its normal form" if normal else "as exactly this record"
    match proof:
        case Inclusion():
            times, records = count_of(proof.count, "time"), count_of(proof.total, "record")
            word, line = "in", f"in the dataset, {times}, among {records}"
        case Placement():
            word, line = "at", f"record {proof.place} of {proof.total} in order"
        case _ if why is not None:
            word, line = (
                "undecided",
                f"UNDECIDED: it is none of the {count_of(proof.total, 'record')}, but may be inside one. {why}",
            )
        case _:
            word, line = "not-in", f"not in the dataset of {count_of(proof.total, 'record')}, {what}"
    if json:
        facts: dict[str, Any] = {
            "verified": True,
            "status": 0 if why is None else EXIT_UNCONFIRMED,
            "record": digest.hex(),
            "verdict": word,
            "root": root.hex(),
            "total": proof.total,
        }
        facts["level"] = "normal" if normal else "exact"
        if isinstance(proof, Inclusion):
            facts["count"] = proof.count
        if isinstance(proof, Placement):
            facts["place"] = proof.place
        print_json(facts | ({"rounded": True} if is_rounded else {}) | ({"says": why} if why else {}))
    else:
        print_line(f"record {digest.hex()[:16]}… is {line}" + (_AS_STORED if is_rounded else ""))
