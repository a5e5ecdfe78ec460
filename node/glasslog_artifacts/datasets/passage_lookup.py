"""Look up a text's passages and URL in a dataset's answerable n-gram index (D33, D34).

The explorer reaches the same verdicts in TypeScript.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from itertools import groupby
from typing import NamedTuple

from glasslog.detection.overlap.challenge_file_formats import sequence_digest
from glasslog.detection.overlap.text_sampling import ANSWERABLE_ONE_IN_MAX, normalise_url, sample_text, url_digest
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS
from glasslog.records import Inclusion
from glasslog.records.digests import DIGEST_BYTES
from glasslog.records.text_lookup_messages import Asked, TextAnswer
from glasslog.text.sentences import say
from glasslog_artifacts.datasets.text_lookup import TextQuery, TextVerdict, digest_text, interpret_answer

_MATCHES_MIN = 4  # n-grams, which span at least 20 words
_RUN_MIN = 10  # consecutive n-grams, which span at least 44 words
_BARE_HOST = re.compile(r"[^/:]+\.")  # as in example.org/page


class AnswerableIndex(NamedTuple):
    """An attested n-gram index from which its owner agreed to answer questions (D31)."""

    root: bytes
    epoch: bytes
    one_in: int
    has_urls: bool


def find_answerable(dataset: Dataset) -> AnswerableIndex | None:
    """Return a dataset's answerable index, or None."""
    if (index := dataset.overlap) is None or not index.answerable or not 1 <= index.one_in <= ANSWERABLE_ONE_IN_MAX:
        return None
    root, epoch = index.root.digest.get(RECORDS), index.epoch.digest.get("sha256")
    if isinstance(root, bytes) and isinstance(epoch, bytes) and len(root) == len(epoch) == DIGEST_BYTES:
        return AnswerableIndex(root, epoch, index.one_in, bool(index.urls))
    return None


class _Keys(NamedTuple):
    ngrams: list[Asked]
    url: list[Asked]  # one or none
    is_sparse: bool


@dataclass(frozen=True, slots=True)
class Lookup:
    """What somebody asks about: a text and its normalised URL. ``is_url`` if the text is only that URL."""

    text: TextQuery
    url: bytes | None
    is_url: bool

    @classmethod
    def of(cls, content: bytes, url: str | None = None) -> Lookup | None:
        """Return the lookup of a text, a URL or both; None if both are blank, or ``url`` is not a URL."""
        if url is not None:
            url = url.strip(" \t\r\n")
            url = f"https://{url}" if _BARE_HOST.match(url) else url
            if normalise_url(url) is None:
                return None
        if (text := digest_text(content) or digest_text((url or "").encode())) is None:
            return None
        own = normalise_url(text.body)
        asked = own if url is None else normalise_url(url)
        return cls(text, asked, own is not None and own == asked)

    def list_digests(self, dataset: Dataset) -> set[Asked]:
        """Return all digests that a question to this dataset has."""
        if (index := find_answerable(dataset)) is None:
            return self.text.digests
        keys = self._list_keys(index)
        return {*self.text.digests, *keys.ngrams, *keys.url}

    def interpret(self, answer: TextAnswer, dataset: Dataset) -> TextVerdict:
        """Return what an answer proves, given the attestation with the same records root (D34)."""
        records, index = interpret_answer(answer, self.text, dataset), find_answerable(dataset)
        if records.basis == "count":
            return records
        if index is None:
            return _adding(records, *([] if self.url is None else [say("site.text.url.none")]))
        keys = self._list_keys(index)
        if answer.ngram_root != index.root and (keys.ngrams or keys.url):
            return records if records.outcome == "in" else _adding(records, say("site.text.phrases.unanswered"))
        return self._interpret_index(answer, index, keys, records)

    def _interpret_index(
        self, answer: TextAnswer, index: AnswerableIndex, keys: _Keys, records: TextVerdict
    ) -> TextVerdict:
        """Combine the proofs from the n-gram index with the verdict on complete ``records``."""
        hits, listed = ([isinstance(answer.proofs.get(key), Inclusion) for key in some] for some in keys[:2])
        asked = [*keys.ngrams, *keys.url]
        missing = sum(key not in answer.proofs for key in asked)
        url = "none" if not listed else "in" if listed[0] else "out" if keys.url[0] in answer.proofs else None
        urls = [say(f"site.text.url.{url}")] if url and self.url is not None else []
        if records.outcome == "in":
            return _adding(records, *urls)
        unanswered = [say("site.text.open.unanswered", missing=missing, count=len(asked))] if missing else []
        if (match := _find_match(hits)) is not None:
            says = say(f"site.text.phrases.{match}", found=sum(hits), count=len(hits))
            caveats = (*unanswered, *urls, say("site.text.phrases.means"))
            return TextVerdict("partly" if match == "part" else "in", says, caveats)
        notes = [] if self.is_url or not self.text.is_text or missing else _describe_miss(hits, keys, index)
        if url == "in":
            more = (*unanswered, *notes, say("site.text.url.means"))
            return TextVerdict("in" if self.is_url else "partly", urls[0], more, "url-in")
        if unanswered:
            return TextVerdict("undecided", unanswered[0])
        means = say("site.text.index.means")
        if self.is_url:
            return TextVerdict("not-in", urls[0], (means,), "url-out") if listed else TextVerdict("undecided", urls[0])
        if not notes or records.basis == "lines":
            return _adding(records, *notes, *urls)
        exact = () if records.basis == "rows" else (records.says, *records.more)
        title = "no-match" if records.outcome == "undecided" and len(hits) >= _MATCHES_MIN else ""
        return TextVerdict(records.outcome, notes[0], (*notes[1:], *urls, means, *exact), title)

    def _list_keys(self, index: AnswerableIndex) -> _Keys:
        sample = sample_text("" if self.is_url else self.text.body, index.epoch, index.one_in)
        ngrams: list[Asked] = [("ngram", sequence_digest(number, index.epoch)) for number in sample.numbers]
        url: list[Asked] = [("ngram", url_digest(self.url, index.epoch))] if self.url and index.has_urls else []
        return _Keys(ngrams, url, sample.is_sparse)


def _find_match(hits: list[bool]) -> str | None:
    """Return how much of a text its found n-grams show to be there; None for what unrelated texts can share."""
    found, count = sum(hits), len(hits)
    if found < _MATCHES_MIN:
        return None
    if 5 * found >= 4 * count:
        return "all" if found == count else "most"
    longest = max(len(list(run)) for is_hit, run in groupby(hits) if is_hit)
    return "part" if 2 * found >= count or longest >= _RUN_MIN else None


def _describe_miss(hits: list[bool], keys: _Keys, index: AnswerableIndex) -> list[str]:
    if len(hits) < _MATCHES_MIN:
        return [say("site.text.phrases.short", count=20 + 8 * (index.one_in - 1))]
    says = say(f"site.text.phrases.{'few' if any(hits) else 'none'}", found=sum(hits), count=len(hits))
    return [says, *([say("site.text.phrases.sparse")] if keys.is_sparse else [])]


def _adding(verdict: TextVerdict, *notes: str) -> TextVerdict:
    return verdict._replace(more=(*notes, *verdict.more))
