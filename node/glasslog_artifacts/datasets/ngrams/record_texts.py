"""Extract texts and n-grams from dataset records, and disclose records in a challenge (H3)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from glasslog.detection.overlap.challenge_file_formats import SEQUENCE_DOMAIN, DisclosedRecord, Part, sequence_digest
from glasslog.detection.overlap.ngrams import decode_texts, find_texts, largest_kept, list_texts
from glasslog.detection.overlap.text_sampling import URL_CHARACTERS_MAX, normalise_url, url_digest
from glasslog.records import Blinding
from glasslog.records.unicode import PINNED_READING
from glasslog_artifacts.datasets.canonical_json import write
from glasslog_artifacts.datasets.ngrams.ngram_hashing import Hasher, SampledNgrams, decode_packed, find_packed
from glasslog_artifacts.datasets.record_digests import Record, blind_digests

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray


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
        """Raise OperatingError EXTRA-01 if NumPy is not installed."""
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
        numbers = reader.hasher.find(texts).numbers.tolist()
        keys = blind_digests([sequence_digest(number, self.epoch) for number in numbers], self.blinding)
        return self._add_urls(keys, texts, reader.sequences, reader.without_text)

    def key_packed(self, texts: bytes, without_text: int) -> SequenceKeys:
        """Return the n-gram keys of texts that the native extension extracted from records."""
        from glasslog_kernel.key_sorting_and_merkle import key_sequences

        texts = decode_packed(texts, self.reading)
        found = find_packed(texts, self.epoch, largest_kept(self.one_in))
        secret = b"" if self.blinding is None else self.blinding.secret
        keys = key_sequences(found.numbers, SEQUENCE_DOMAIN + self.epoch, secret)
        return self._add_urls(keys, _unpack_possible_urls(texts), found.seen, without_text)

    def _add_urls(self, keys: bytes, texts: Iterable[str], seen: int, without_text: int) -> SequenceKeys:
        urls = [url for url in map(normalise_url, texts) if url] if self.answerable else []
        url_keys = blind_digests([url_digest(url, self.epoch) for url in urls], self.blinding)
        return SequenceKeys(keys + url_keys, seen, without_text, len(urls))


def _unpack_possible_urls(texts: bytes) -> Iterator[str]:
    """Yield the short texts with ``://`` among texts in the native extension's format."""
    at = 0
    while at < len(texts):
        start = at + 8
        at = start + int.from_bytes(texts[at:start], "little")
        if at - start <= 4 * URL_CHARACTERS_MAX and texts.find(b"://", start, at) >= 0:
            yield texts[start:at].decode()


class SequenceSet:
    """An in-memory set of sampled n-gram hashes, which takes 8 bytes per occurrence."""

    def __init__(self, epoch: bytes, one_in: int, reading: int) -> None:
        """Raise OperatingError EXTRA-01 if NumPy is not installed."""
        self.reader = SequenceReader(epoch, one_in, reading)
        self._found: list[NDArray[np.uint64]] = []

    def add(self, records: Sequence[Record]) -> None:
        """Add a batch of records."""
        self._found.append(self.reader.read(records)[0].numbers)

    def numbers(self) -> NDArray[np.uint64]:
        """Return the distinct hashes, sorted."""
        import numpy as np

        return np.unique(np.concatenate([np.zeros(0, np.uint64), *self._found]))
