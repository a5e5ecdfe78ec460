"""What an answer shows of a text in a data set (specs/datasets.md, D22). The explorer says the same."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Literal, NamedTuple, TypeAlias

from glasslog.predicates.dataset import Dataset
from glasslog.predicates.values import RECORDS
from glasslog.records import Exclusion, Inclusion
from glasslog.records.questions import Asked, TextAnswer
from glasslog.sentences import say
from glasslog_lab.datasets.asked_text import LINES_MAX, AskedText
from glasslog_lab.datasets.normal import NORMAL_FORM

Unit: TypeAlias = Literal["file", "line", "field", "rows", "partly"]
_Proofs: TypeAlias = Mapping[Asked, Inclusion | Exclusion]

_FILES = {"file:bytes", "tar:bytes", "zip:bytes"}
_ROWS = {"jsonl:json", "csv:json", "tsv:json", "parquet:json", "arrow:json", "tar:sample"}


@dataclass(frozen=True, slots=True)
class Reach:
    """What a text is compared with, and at which levels a text could be one of these."""

    unit: Unit
    field: str = ""
    exact: bool = False
    normal: bool = False

    @property
    def hindrance(self) -> str | None:
        """Why no answer shows that a text is missing."""
        return say(f"site.text.cannot.{self.unit}") if self.unit in {"rows", "partly"} else None


class TextVerdict(NamedTuple):
    """``says`` has the level at which the outcome holds."""

    outcome: Literal["in", "not-in", "undecided"]
    says: str
    more: tuple[str, ...] = ()


def find_reach(record_form: str, normal_fields: tuple[str, ...] | None) -> Reach:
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
    reach = find_reach(dataset.record_form or "", None if forms is None else forms.fields)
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
    means = say("site.text.out.means")
    if not text.is_text:
        return TextVerdict("not-in", say("site.text.out.file"), (say("site.text.binary"), means))
    unit = say(f"site.text.unit.{reach.unit}", field=reach.field)
    lines = (say("site.text.out.lines", count=len(text.lines)),) if text.lines else ()
    said = say("site.text.out.normal" if is_normal else "site.text.out.exact", unit=unit)
    return TextVerdict("not-in", said, (*lines, *_tell_cut(text), *doubts, means))


def _find_hindrance(text: AskedText, reach: Reach, *, textless: bool) -> str | None:
    """Return why the text could be in the data set, whatever exclusions there are (D1)."""
    if reach.hindrance is not None:
        return reach.hindrance
    if not text.is_text and reach.unit != "file":
        return say("site.text.binary")
    if textless:
        return say("site.text.open.textless")
    if text.is_row and reach.unit == "field":
        return say("site.text.open.row", field=reach.field)
    return say("site.text.cut", count=LINES_MAX) if text.is_cut and reach.unit == "line" else None


def _tell_cut(text: AskedText) -> tuple[str, ...]:
    return (say("site.text.cut", count=LINES_MAX),) if text.is_cut else ()
