"""What an answer shows of a text in a data set (specs/datasets.md, D22). The explorer says the same."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple, TypeAlias

from glasslog.predicates.dataset import Dataset
from glasslog.predicates.values import RECORDS
from glasslog.records import Exclusion, Inclusion
from glasslog.records.questions import Asked, TextAnswer
from glasslog.sentences import say
from glasslog_lab.datasets.asked_text import LINES_MAX, AskedText
from glasslog_lab.datasets.index import DatasetFile, MeasuredAs
from glasslog_lab.datasets.normal import NORMAL_FORM
from glasslog_lab.datasets.record import TEXT_BYTES_MAX

Unit: TypeAlias = Literal["file", "line", "field", "rows", "partly"]
_Proofs: TypeAlias = Mapping[Asked, Inclusion | Exclusion]

_FILES = {"file:bytes", "tar:bytes", "zip:bytes", "warc:bytes"}
_ROWS = {"jsonl:json", "csv:json", "tsv:json", "parquet:json", "arrow:json", "tar:sample"}
_OPAQUE = ("binary", "tokens", "structured", "document", "collection")  # in the order in which they are reported
# An attestation without `recordContents` tells only by its names what its records are.
_TEXT_FIELD = re.compile(r"text|txt|content|caption|body|sentence|paragraph|article|document", re.IGNORECASE | re.ASCII)
_TEXT_FILE = re.compile(r"\.(?:txt|text|md)\Z", re.IGNORECASE | re.ASCII)
_TEXT_LINES = re.compile(r"\.(?:txt|text|md)(?:\.gz|\.zst)?\Z", re.IGNORECASE | re.ASCII)
_MEDIA_FILE = re.compile(r"\.(?:png|jpe?g|gif|webp|bmp|tiff?|wav|flac|mp3|ogg|mp4|webm)\Z", re.IGNORECASE | re.ASCII)


@dataclass(frozen=True, slots=True)
class Reach:
    """What a text is compared with, and at which levels a text could be one of these.

    ``contents`` is what these contain (D29); ``is_inferred``: that was not measured, and follows from names.
    """

    unit: Unit
    field: str = ""
    exact: bool = False
    normal: bool = False
    contents: frozenset[str] = frozenset()
    is_inferred: bool = False

    @property
    def hindrance(self) -> str | None:
        """Why no answer shows that a text is missing."""
        return say(f"site.text.cannot.{self.unit}") if self.unit in {"rows", "partly"} else self.explain(is_text=True)

    def explain(self, *, is_text: bool) -> str | None:
        """Return why a text, or a file that is none, could be in the dataset without being a record of it."""
        others = self.contents - {"text", "media", "float32"}
        if not is_text:  # a picture or a document is not hidden in others, nor in the labels beside them
            has_files = not self.contents.isdisjoint({"media", "document"})
            others -= {"document", "collection", "structured"} if has_files else {"collection"}
        if others:
            return say(f"site.text.opaque.{next((kind for kind in _OPAQUE if kind in others), 'unknown')}")
        return say("site.text.opaque.media") if is_text and self.contents and "text" not in self.contents else None


class TextVerdict(NamedTuple):
    """``says`` has the level at which the outcome holds."""

    outcome: Literal["in", "not-in", "undecided"]
    says: str
    more: tuple[str, ...] = ()


def find_stated_reach(dataset: Dataset, normal_fields: tuple[str, ...] | None) -> Reach:
    """Return how far a dataset can answer, by its attestation; ``normal_fields`` as in ``_find_reach``."""
    files = [(file.name, file.bytes) for file in dataset.files]
    reach = _find_reach(dataset.record_form or "", normal_fields)
    return _add_contents(reach, dataset.record_contents, files, dataset.records)


def find_indexed_reach(about: MeasuredAs, files: Sequence[DatasetFile], records: int, *, normal: bool) -> Reach:
    """Return how far a dataset can answer, by its index; ``files`` are needed only where that has no contents."""
    reach = _find_reach(about.record_form, about.normal_fields if normal else None)
    return _add_contents(reach, about.contents, [(file.name, file.size) for file in files], records)


def _add_contents(
    reach: Reach, measured: Sequence[str], files: Sequence[tuple[str, int | None]], records: int | None
) -> Reach:
    if measured or records == 0:
        return replace(reach, contents=frozenset(measured))

    def infer(name: str, size: int | None) -> str:
        if reach.unit == "line":
            return "text" if _TEXT_LINES.search(name) else "unknown"
        if _TEXT_FILE.search(name):
            return "text" if records != 1 and size is not None and size <= TEXT_BYTES_MAX else "collection"
        return "media" if _MEDIA_FILE.search(name) else "unknown"

    if reach.unit == "field":
        kinds = {"text" if _TEXT_FIELD.fullmatch(reach.field) else "unknown"}
    else:
        kinds = {infer(*file) for file in files} or {"unknown"}
    return replace(reach, contents=frozenset(kinds), is_inferred=True)


def _find_reach(record_form: str, normal_fields: tuple[str, ...] | None) -> Reach:
    """Return how far a data set can answer; ``normal_fields`` is None where it has no normal forms of our version."""
    if normal_fields is not None and len(normal_fields) == 1:
        return Reach("field", normal_fields[0], normal=True)
    listed, has_field, field = record_form.partition(" field ")
    forms = set(listed.split("+"))
    if has_field or forms <= _FILES or forms == {"line:bytes"}:
        unit: Unit = "field" if has_field else "file" if forms <= _FILES else "line"
        return Reach(unit, field, exact=True, normal=normal_fields == ())
    return Reach("rows" if forms <= _ROWS else "partly")


def judge_answer(answer: TextAnswer, text: AskedText, dataset: Dataset) -> TextVerdict:
    """Return what an answer shows by this statement, whose records root is the answer's."""
    forms = dataset.normal_forms
    if forms is not None and (forms.version != NORMAL_FORM or RECORDS not in forms.root.digest):
        forms = None
    has_forms = forms is not None and forms.root.digest[RECORDS] == answer.normal_root
    proofs = {asked: proof for asked, proof in answer.proofs.items() if asked[0] == "exact" or has_forms}
    for proof in proofs.values():
        if dataset.records not in {None, proof.total}:
            said = say("site.text.open.count", stated=f"{dataset.records:,}", proved=f"{proof.total:,}")
            return TextVerdict("undecided", said)
    reach = find_stated_reach(dataset, None if forms is None else forms.fields)
    return _judge_presence(text, proofs) or _judge_absence(text, proofs, reach, textless=answer.textless)


def _judge_presence(text: AskedText, proofs: _Proofs) -> TextVerdict | None:
    def find_levels(digests: Iterable[Asked]) -> set[str]:
        return {one[0] for one in digests if isinstance(proofs.get(one), Inclusion)}

    means = (say("site.text.in.means"),)
    if levels := find_levels(text.whole):
        how = "file" if not text.is_text else "exact" if "exact" in levels else "normal"
        return TextVerdict("in", say(f"site.text.in.{how}"), means)
    found = [number for number, digests in text.lines.items() if find_levels(digests)]
    if not found:
        return None
    if len(found) == len(text.lines) and not text.is_cut:
        return TextVerdict("in", say("site.text.in.lines", count=len(found)), means)
    said = say("site.text.open.lines", found=len(found), lines=", ".join(f"{number:,}" for number in found))
    return TextVerdict("undecided", said, _tell_cut(text))


def _judge_absence(text: AskedText, proofs: _Proofs, reach: Reach, *, textless: bool) -> TextVerdict:
    doubts = () if text.doubt is None or not reach.normal else (say(f"site.text.exact.{text.doubt}"),)
    is_normal = reach.normal and text.doubt is None
    if (why := _find_hindrance(text, reach, textless=textless)) is not None:
        return TextVerdict("undecided", why)
    if not (is_normal or reach.exact):
        return TextVerdict("undecided", say("site.text.open.field", field=reach.field), doubts)
    needed = [one for one in text.digests if (reach.exact if one[0] == "exact" else reach.normal)]
    if missing := sum(one not in proofs for one in needed):
        return TextVerdict("undecided", say("site.text.open.unanswered", missing=missing, count=len(needed)))
    means = (*([say("site.text.out.inferred")] if reach.is_inferred else []), say("site.text.out.means"))
    if not text.is_text:
        return TextVerdict("not-in", say("site.text.out.file"), (say("site.text.binary"), *means))
    unit = say(f"site.text.unit.{reach.unit}", field=reach.field)
    lines = (say("site.text.out.lines", count=len(text.lines)),) if text.lines else ()
    said = say("site.text.out.normal" if is_normal else "site.text.out.exact", unit=unit)
    return TextVerdict("not-in", said, (*lines, *_tell_cut(text), *doubts, *means))


def _find_hindrance(text: AskedText, reach: Reach, *, textless: bool) -> str | None:
    """Return why the text could be in the data set, whatever exclusions there are (D1)."""
    if reach.unit in {"rows", "partly"}:
        return reach.hindrance
    if not text.is_text and reach.unit != "file":
        return say("site.text.binary")
    if (why := reach.explain(is_text=text.is_text)) is not None:
        return why
    if textless:
        return say("site.text.open.textless")
    if text.is_row and reach.unit == "field":
        return say("site.text.open.row", field=reach.field)
    return say("site.text.cut", count=LINES_MAX) if text.is_cut and reach.unit == "line" else None


def _tell_cut(text: AskedText) -> tuple[str, ...]:
    return (say("site.text.cut", count=LINES_MAX),) if text.is_cut else ()
