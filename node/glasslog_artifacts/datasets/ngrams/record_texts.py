"""Extract texts and n-grams from dataset records, and disclose records in a challenge (H3)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from glasslog.detection.overlap.challenge_file_formats import DisclosedRecord, Part, digest_sequences
from glasslog.detection.overlap.ngrams import decode_texts, find_texts, list_texts
from glasslog.detection.overlap.text_sampling import normalise_url, url_digest
from glasslog.records import Blinding
from glasslog.records.unicode import PINNED_READING
from glasslog_artifacts.datasets.canonical_json import write
from glasslog_artifacts.datasets.ngrams.ngram_hashing import Hasher, SampledNgrams
from glasslog_artifacts.datasets.record_digests import Record, blind_digests

if TYPE_CHECKING:
    from numpy.typing import NDArray

lazy import numpy as np

_KEYS_AT_ONCE = 1_024  # their Python objects then stay in the processor's cache


def list_record_texts(record: Record) -> list[str]:
    """Return a record's texts, exactly as a verifier finds them in the disclosed record."""
    if record.kind in {"json", "typed"}:
        value = record.meaning if record.row is None else record.row
        return list(find_texts(value, typed=record.kind == "typed"))
    if isinstance(record.content, Mapping):
        return [text for _, part in _sort_parts(record.content) for text in list_record_texts(part)]
    if isinstance(record.meaning, str):
        return [record.meaning]
    return [] if record.content is None else list_texts("bytes", record.content)


def disclose_record(record: Record, proof: bytes) -> DisclosedRecord:
    """Return a record's content and inclusion proof, for disclosure in an overlap challenge."""
    if isinstance(record.content, Mapping):
        parts = [_show_part(name, part) for name, part in _sort_parts(record.content)]
        return DisclosedRecord(record.kind, None, tuple(parts), proof)
    return DisclosedRecord(record.kind, _find_content(record), (), proof)


def _show_part(name: str, part: Record) -> Part:
    content = _find_content(part)
    return Part(name, content, part.digest if content is None else None)


def _find_content(record: Record) -> bytes | None:
    """Return the bytes that a record's digest covers, or None if they are not text."""
    if record.kind in {"json", "typed"}:
        value = record.meaning if record.row is None else record.row
        return None if isinstance(value, bytes) else write(value)
    if isinstance(record.content, bytes):
        return record.content
    return record.meaning.encode() if isinstance(record.meaning, str) else None


def _sort_parts(parts: Mapping[str, Record]) -> list[tuple[str, Record]]:
    return sorted(parts.items(), key=lambda part: part[0].encode())


@dataclass(frozen=True, slots=True)
class NgramPosition:
    """The position of an n-gram: its record, text index and first word."""

    record: Record
    text: int
    word: int


class SequenceReader:
    """An extractor of the sampled n-grams of records. ``without_text`` counts records that have no text."""

    def __init__(self, epoch: bytes, one_in: int, reading: int) -> None:
        self.hasher, self._reading = Hasher(epoch, one_in), reading
        self.without_text = 0

    @property
    def sequences(self) -> int:
        """The number of n-grams seen, including repeats."""
        return self.hasher.sequences

    def read(self, records: Sequence[Record]) -> tuple[SampledNgrams, Sequence[tuple[Record, int]]]:
        """Return the sampled n-grams, and the record and text index of each text that they refer to."""
        texts, places = self.list_texts(records)
        return self.hasher.find(texts), places

    def list_texts(self, records: Sequence[Record]) -> tuple[list[str], list[tuple[Record, int]]]:
        """Return the records' decoded texts, and the record and text index of each."""
        texts, places = list[str](), list[tuple[Record, int]]()
        for record in records:
            found = list_record_texts(record)
            self.without_text += not found
            found = decode_texts(found, self._reading)
            texts += found
            places += [(record, at) for at in range(len(found))]
        return texts, places


@dataclass(frozen=True, slots=True)
class SequenceKeys:
    """The 32-byte index keys of a batch's sampled n-grams, in reading order.

    ``seen`` counts all n-grams, ``without_text`` the records that have no text, and ``urls`` the keys of URLs.
    """

    keys: bytes
    seen: int
    without_text: int
    urls: int = 0


@dataclass(frozen=True, slots=True)
class SequenceKeying:
    """The parameters that turn n-grams into index keys: hash key (epoch), sampling rate and blinding secret (H4).

    An ``answerable`` index also has a key for each text that is a URL (D32).
    """

    epoch: bytes
    one_in: int
    blinding: Blinding | None
    reading: int = PINNED_READING
    answerable: bool = False

    def key_records(self, records: Sequence[Record]) -> SequenceKeys:
        """Return the n-gram keys of records that were read with ``ReadOptions.texts``."""
        reader = SequenceReader(self.epoch, self.one_in, self.reading)
        texts, _ = reader.list_texts(records)
        hashes = reader.hasher.find(texts).numbers.astype(">u8").view("V8")
        keys = list[bytes]()
        for start in range(0, len(hashes), _KEYS_AT_ONCE):
            digests = digest_sequences(hashes[start : start + _KEYS_AT_ONCE].tolist(), self.epoch)
            keys.append(blind_digests(digests, self.blinding))
        urls = [url for url in map(normalise_url, texts) if url] if self.answerable else []
        keys.append(blind_digests([url_digest(url, self.epoch) for url in urls], self.blinding))
        return SequenceKeys(b"".join(keys), reader.sequences, reader.without_text, len(urls))


class SequenceSet:
    """An in-memory set of sampled n-gram hashes, which takes 8 bytes per occurrence."""

    def __init__(self, epoch: bytes, one_in: int, reading: int) -> None:
        self.reader = SequenceReader(epoch, one_in, reading)
        self._found: list[NDArray[np.uint64]] = []

    def add(self, records: Sequence[Record]) -> None:
        """Add a batch of records."""
        self._found.append(self.reader.read(records)[0].numbers)

    def numbers(self) -> NDArray[np.uint64]:
        """Return the distinct hashes, sorted."""
        return np.unique(np.concatenate([np.zeros(0, np.uint64), *self._found]))
