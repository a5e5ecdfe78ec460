"""Look up a text in a dataset: compute the digests to ask for, and interpret the answer's proofs (D19, D22).

The explorer computes the same digests and verdicts in TypeScript.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS
from glasslog.records import Exclusion, Inclusion, record_digest
from glasslog.records.text_lookup_messages import Asked, TextAnswer
from glasslog.records.unicode import is_newer
from glasslog.text.sentences import say
from glasslog_artifacts.datasets.index.index_file import DatasetFile, IndexMetadata
from glasslog_artifacts.datasets.record_digests import NORMAL_FORM, TEXT_BYTES_MAX, digest_normal

LINES_MAX = 256
_LONG_BYTES = TEXT_BYTES_MAX // 2  # a file of twice this size has no normal form, and another copy may add white space

type Doubt = Literal["number", "newer", "long"]

_NUMBER = re.compile(r"[-+., ]*[0-9][-+., 0-9eE]*")
_ROW = re.compile(r'\{ ?".*\}')
type Unit = Literal["file", "line", "field", "rows", "partly"]
type _Proofs = Mapping[Asked, Inclusion | Exclusion]

_FILES = {"file:bytes", "tar:bytes", "zip:bytes", "warc:bytes"}
_ROWS = {"jsonl:json", "csv:json", "tsv:json", "parquet:json", "arrow:json", "tar:sample"}
_OPAQUE = ("binary", "tokens", "structured", "document", "collection")  # in the order in which they are reported
# For an attestation without `recordContents`, the content is inferred from names.
TEXT_FIELD = re.compile(r"text|txt|content|caption|body|sentence|paragraph|article|document", re.IGNORECASE | re.ASCII)
_TEXT_FILE = re.compile(r"\.(?:txt|text|md)\Z", re.IGNORECASE | re.ASCII)
_TEXT_LINES = re.compile(r"\.(?:txt|text|md)(?:\.gz|\.zst)?\Z", re.IGNORECASE | re.ASCII)
_MEDIA_FILE = re.compile(r"\.(?:png|jpe?g|gif|webp|bmp|tiff?|wav|flac|mp3|ogg|mp4|webm)\Z", re.IGNORECASE | re.ASCII)


@dataclass(frozen=True, slots=True)
class TextQuery:
    """The digests to look up for a text: ``whole`` for all of it, ``lines`` for each distinct line by its number.

    ``is_cut`` marks a text with more lines than are looked up, and ``is_row`` a text that looks like JSON. ``doubt`` is
    the reason why an absent normal form may be inconclusive. ``body`` is the decoded text.
    """

    whole: tuple[Asked, ...]
    lines: dict[int, tuple[Asked, ...]]
    is_text: bool = True
    is_cut: bool = False
    is_row: bool = False
    doubt: Doubt | None = None
    body: str = ""

    @property
    def digests(self) -> set[Asked]:
        """All digests to look up for this text."""
        return {*self.whole, *(digest for line in self.lines.values() for digest in line)}


def digest_text(data: bytes) -> TextQuery | None:
    """Return the digests to look up for a text or other file (D19); None if it is blank."""
    if (text := _decode(data)) is None:
        return TextQuery((_exact(data),), {}, is_text=False)
    body = text.removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n").rstrip("\n")
    if not (plain := _plain(body)):
        return None
    saved = [(body + last).replace("\n", end).encode() for end in ("\n", "\r\n") for last in ("", "\n")]
    whole = [_exact(variant) for variant in dict.fromkeys([data, *saved])]
    doubt: Doubt | None = "long" if len(body.encode()) > _LONG_BYTES else None
    if _NUMBER.fullmatch(plain):
        doubt = "number"
    else:
        whole.append(("normal", digest_normal(body)))
        doubt = "newer" if any(map(is_newer, map(ord, set(body)))) else doubt
    lines = _list_lines(body)
    asked = {number: _digest_line(line) for line, number in lines[:LINES_MAX]}
    is_cut, is_row = len(lines) > LINES_MAX, bool(_ROW.fullmatch(plain))
    return TextQuery(tuple(whole), asked if "\n" in body else {}, is_cut=is_cut, is_row=is_row, doubt=doubt, body=body)


def _digest_line(line: str) -> tuple[Asked, ...]:
    return _exact(line.encode()), ("normal", digest_normal(line))


def _exact(data: bytes) -> Asked:
    return "exact", record_digest("bytes", data)


def _plain(text: str) -> str:
    return " ".join(text.replace("\ufeff", "").split())


def _decode(data: bytes) -> str | None:
    encoding = {codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}.get(data[:2], "utf-8")
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError:
        return None
    return None if "\0" in text else text


def _list_lines(body: str) -> list[tuple[str, int]]:
    """Return the distinct non-blank lines with their first line numbers, at most ``LINES_MAX`` + 1."""
    found = dict[str, int]()
    for number, line in enumerate(body.split("\n"), 1):
        if len(found) > LINES_MAX:
            break
        if line not in found and _plain(line):
            found[line] = number
    return list(found.items())


@dataclass(frozen=True, slots=True)
class LookupScope:
    """The limits of a text lookup: the ``unit`` that a text is compared with, and the levels at which it can match.

    ``contents`` are the content kinds of those units (D29); ``is_inferred`` if they come from names, not measurement.
    """

    unit: Unit
    field: str = ""
    exact: bool = False
    normal: bool = False
    contents: frozenset[str] = frozenset()
    is_inferred: bool = False

    @property
    def hindrance(self) -> str | None:
        """The reason why no exclusion proof can show that a text is absent from the dataset, or None."""
        return say(f"site.text.cannot.{self.unit}") if self.unit in {"rows", "partly"} else self.explain(is_text=True)

    def explain(self, *, is_text: bool) -> str | None:
        """Return why a text, or a non-text file, could be in the dataset without being one of its records."""
        others = self.contents - {"text", "media", "float32"}
        if not is_text:  # an image or a document cannot be hidden in others of its kind, or in their labels
            has_files = not self.contents.isdisjoint({"media", "document"})
            others -= {"document", "collection", "structured"} if has_files else {"collection"}
        if others:
            return say(f"site.text.opaque.{next((kind for kind in _OPAQUE if kind in others), 'unknown')}")
        return say("site.text.opaque.media") if is_text and self.contents and "text" not in self.contents else None


class TextVerdict(NamedTuple):
    """The outcome of a text lookup; ``says`` is the main sentence, which names the level of the match.

    ``title`` names another headline than the outcome's. ``basis`` marks the undecided cases that D34 treats apart.
    """

    outcome: Literal["in", "partly", "not-in", "undecided"]
    says: str
    more: tuple[str, ...] = ()
    title: str = ""
    basis: Literal["count", "lines", "rows"] | None = None

    @property
    def headline(self) -> str:
        """The verdict in a few words, which claim no more than ``says``."""
        return say(f"site.text.title.{self.title or self.outcome}")


def find_attested_scope(dataset: Dataset, normal_fields: tuple[str, ...] | None) -> LookupScope:
    """Return what a text lookup can prove, from a dataset's attestation; ``normal_fields`` as in ``_find_scope``."""
    files = [(file.name, file.bytes) for file in dataset.files]
    reach = _find_scope(dataset.record_form or "", normal_fields)
    return _add_contents(reach, dataset.record_contents, files, dataset.records)


def find_indexed_scope(
    about: IndexMetadata, files: Sequence[DatasetFile], records: int, *, normal: bool
) -> LookupScope:
    """Return what a text lookup can prove, from a dataset's index; ``files`` are used if it lists no content kinds."""
    reach = _find_scope(about.record_form, about.normal_fields if normal else None)
    return _add_contents(reach, about.contents, [(file.name, file.size) for file in files], records)


def _add_contents(
    reach: LookupScope, measured: Sequence[str], files: Sequence[tuple[str, int | None]], records: int | None
) -> LookupScope:
    if measured or records == 0:
        return replace(reach, contents=frozenset(measured))

    def infer(name: str, size: int | None) -> str:
        if reach.unit == "line":
            return "text" if _TEXT_LINES.search(name) else "unknown"
        if _TEXT_FILE.search(name):
            return "text" if records != 1 and size is not None and size <= TEXT_BYTES_MAX else "collection"
        return "media" if _MEDIA_FILE.search(name) else "unknown"

    if reach.unit == "field":
        kinds = {"text" if TEXT_FIELD.fullmatch(reach.field) else "unknown"}
    else:
        kinds = {infer(*file) for file in files} or {"unknown"}
    return replace(reach, contents=frozenset(kinds), is_inferred=True)


def _find_scope(record_form: str, normal_fields: tuple[str, ...] | None) -> LookupScope:
    """Return what a text lookup can prove; ``normal_fields`` is None if the dataset has no compatible normal forms."""
    if normal_fields is not None and len(normal_fields) == 1:
        return LookupScope("field", normal_fields[0], normal=True)
    listed, has_field, field = record_form.partition(" field ")
    forms = set(listed.split("+"))
    if has_field or forms <= _FILES or forms == {"line:bytes"}:
        unit: Unit = "field" if has_field else "file" if forms <= _FILES else "line"
        return LookupScope(unit, field, exact=True, normal=normal_fields == ())
    return LookupScope("rows" if forms <= _ROWS else "partly")


def interpret_answer(answer: TextAnswer, text: TextQuery, dataset: Dataset) -> TextVerdict:
    """Interpret the proofs returned for a text lookup, given the attestation with the same records root."""
    forms = dataset.normal_forms
    if forms is not None and (forms.version != NORMAL_FORM or RECORDS not in forms.root.digest):
        forms = None
    has_forms = forms is not None and forms.root.digest[RECORDS] == answer.normal_root
    levels = {"exact", "normal"} if has_forms else {"exact"}
    proofs = {asked: proof for asked, proof in answer.proofs.items() if asked[0] in levels}
    for proof in proofs.values():
        if dataset.records not in {None, proof.total}:
            sentence = say("site.text.open.count", stated=f"{dataset.records:,}", proved=f"{proof.total:,}")
            return TextVerdict("undecided", sentence, basis="count")
    reach = find_attested_scope(dataset, None if forms is None else forms.fields)
    return _check_presence(text, proofs) or _check_absence(text, proofs, reach, textless=answer.textless)


def _check_presence(text: TextQuery, proofs: _Proofs) -> TextVerdict | None:
    def find_levels(digests: Iterable[Asked]) -> set[str]:
        return {digest[0] for digest in digests if isinstance(proofs.get(digest), Inclusion)}

    means = (say("site.text.in.means"),)
    if levels := find_levels(text.whole):
        how = "file" if not text.is_text else "exact" if "exact" in levels else "normal"
        return TextVerdict("in", say(f"site.text.in.{how}"), means)
    found = [number for number, digests in text.lines.items() if find_levels(digests)]
    if not found:
        return None
    if len(found) == len(text.lines) and not text.is_cut:
        return TextVerdict("in", say("site.text.in.lines", count=len(found)), means)
    sentence = say("site.text.open.lines", found=len(found), lines=", ".join(f"{number:,}" for number in found))
    return TextVerdict("undecided", sentence, _describe_cut(text), basis="lines")


def _check_absence(text: TextQuery, proofs: _Proofs, reach: LookupScope, *, textless: bool) -> TextVerdict:
    doubts = () if text.doubt is None or not reach.normal else (say(f"site.text.exact.{text.doubt}"),)
    is_normal = reach.normal and text.doubt is None
    if (why := _find_hindrance(text, reach, textless=textless)) is not None:
        return TextVerdict("undecided", why, basis="rows" if reach.unit == "rows" else None)
    if not (is_normal or reach.exact):
        return TextVerdict("undecided", say("site.text.open.field", field=reach.field), doubts)
    needed = [digest for digest in text.digests if (reach.exact if digest[0] == "exact" else reach.normal)]
    if missing := sum(digest not in proofs for digest in needed):
        return TextVerdict("undecided", say("site.text.open.unanswered", missing=missing, count=len(needed)))
    means = (*([say("site.text.out.inferred")] if reach.is_inferred else []), say("site.text.out.means"))
    if not text.is_text:
        return TextVerdict("not-in", say("site.text.out.file"), (say("site.text.binary"), *means))
    unit = say(f"site.text.unit.{reach.unit}", field=reach.field)
    lines = (say("site.text.out.lines", count=len(text.lines)),) if text.lines else ()
    sentence = say("site.text.out.normal" if is_normal else "site.text.out.exact", unit=unit)
    return TextVerdict("not-in", sentence, (*lines, *_describe_cut(text), *doubts, *means))


def _find_hindrance(text: TextQuery, reach: LookupScope, *, textless: bool) -> str | None:
    """Return why the text could be in the dataset despite exclusion proofs (D1)."""
    if not text.is_text and reach.unit != "file":
        return say("site.text.binary")
    if reach.unit in {"rows", "partly"}:
        return reach.hindrance
    if (why := reach.explain(is_text=text.is_text)) is not None:
        return why
    if textless:
        return say("site.text.open.textless")
    if text.is_row and reach.unit == "field":
        return say("site.text.open.row", field=reach.field)
    return say("site.text.cut", count=LINES_MAX) if text.is_cut and reach.unit == "line" else None


def _describe_cut(text: TextQuery) -> tuple[str, ...]:
    return (say("site.text.cut", count=LINES_MAX),) if text.is_cut else ()
