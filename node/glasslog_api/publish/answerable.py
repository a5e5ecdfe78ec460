"""Make a published training dataset answerable for "Is my text in it?", if its owner agrees (datasets.md, D31)."""

from __future__ import annotations

import json

from glasslog.detection.overlap.text_sampling import ANSWERABLE_ONE_IN
from glasslog.encoding.statement import Statement, to_json
from glasslog_api.arguments import OnNote, OnProgress
from glasslog_api.attest.dataset import index_dataset, plan_answerable
from glasslog_artifacts.datasets.attestation import build_statement
from glasslog_artifacts.datasets.facts import MEASURED, Facts
from glasslog_artifacts.datasets.index.index_file import IndexMetadata, RecordsIndex, find_answerable_index
from glasslog_artifacts.datasets.index.kept_index import OtherIndexError
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.datasets.text_lookup import TEXT_FIELD
from glasslog_host.errors import OperatingError
from glasslog_lab.dataset_input import DatasetInput

DISCLOSURE = (
    "People can ask whether their text is in {}, if you make it answerable. The log then also shows the root of a "
    "keyed index of its 8-word phrases and URLs, how many there are, and the name of its text field, but no text. "
    "You choose which questions to answer. An answer shows the asker whether, and how often, each phrase or URL in the "
    "question is in the data, so many answers could reveal a text. The index stays here, and takes about three times "
    "the size of the text."
)

_TEXT_CONTENTS = {"text", "structured", "document", "collection"}
_TEXT_VALUES = {"text", "a list", "an object"}
_BYTES_PER_STEP = 1 << 28  # a larger dataset gets a sparser index
_ONE_IN_MAX = 16
_LEAVE_OUT = "or publish with --no-answerable"


def may_have_text(dataset: DatasetInput) -> bool:
    """Return whether a dataset's records can contain prose, as far as its index shows."""
    about = _read_metadata(dataset)
    if about is None or _TEXT_CONTENTS.isdisjoint(about.contents):
        return False
    rows = [members for kind, members in about.shapes.seen if kind == "json"]
    return not rows or any(members is None or _TEXT_VALUES & {word for _, word in members} for members in rows)


def add_answerable_index(
    dataset: DatasetInput, statement: Statement, on_progress: OnProgress, on_note: OnNote, *, dry_run: bool = False
) -> Statement | None:
    """Read a dataset again, and return its attestation with an answerable index; None if it has no text.

    A dry run leaves no new index, because questions would be answered from it.

    Raises:
        OperatingError: PUBLISH-07 the data has changed or is gone; DATA-nn.
    """
    about = _read_metadata(dataset)
    assert about is not None, "`may_have_text` has read it"
    assert dataset.index is not None, "as above"
    predicate: Facts = json.loads(to_json(statement))["predicate"]
    one_in = min(_ONE_IN_MAX, max(ANSWERABLE_ONE_IN, predicate.get("bytes", 0) // _BYTES_PER_STEP))
    index = dataset.index.with_name(f"{dataset.root.hex()[:16]}-text.records")
    discarded = [path for path in (find_answerable_index(index), index) if dry_run and not path.exists()]
    try:
        indexed = index_dataset(
            dataset.location,
            index=index,
            secret=dataset.secret,
            ngrams=plan_answerable(one_in),
            on_progress=on_progress,
            options=ReadOptions(reading=about.reading, normal_fields=_choose_text_field(about)),
        )
    except OtherIndexError as error:
        raise _describe_change(dataset) from error
    except OperatingError as error:
        if error.code == "OVERLAP-07":
            on_note(f"{about.name} is not made answerable: {error.fact}.")
            return None
        fact = f"{about.name} cannot be made answerable: {error.fact}"
        raise OperatingError(error.code, fact, f"{error.next_step}, {_LEAVE_OUT}") from error
    finally:
        for path in discarded:
            path.unlink(missing_ok=True)
    if indexed.records_root != dataset.root or indexed.overlap is None:
        for path in (find_answerable_index(index), index):  # they are of the changed data, which nothing attests
            path.unlink(missing_ok=True)
        raise _describe_change(dataset)
    step = f"To answer a question, run `glasslog dataset prove --question FILE` in {index.absolute().parents[2]}."
    on_note(f"{about.name} would be answerable." if dry_run else f"{about.name} is answerable. {step}")
    facts = {name: value for name, value in predicate.items() if name not in MEASURED}
    return build_statement(indexed.measured, facts, overlap=indexed.overlap.describe())


def _describe_change(dataset: DatasetInput) -> OperatingError:
    fact = f"{dataset.location} changed after the run was recorded, so its passages cannot be indexed"
    return OperatingError("PUBLISH-07", fact, f"restore it as it was during training, {_LEAVE_OUT}")


def _read_metadata(dataset: DatasetInput) -> IndexMetadata | None:
    if dataset.index is None or dataset.secret is None:
        return None
    with RecordsIndex(dataset.index) as opened:
        return opened.about


def _choose_text_field(about: IndexMetadata) -> tuple[str, ...]:
    """Return the one field that is named like a text and that every row has, so that exact copies can be proved."""
    rows = [dict(members or ()) for kind, members in about.shapes.seen if kind != "normal"]
    named = {name for row in rows for name, word in row.items() if word == "text" and TEXT_FIELD.fullmatch(name)}
    common = [name for name in named if all(name in row for row in rows)]
    return tuple(common) if len(common) == len(named) == 1 else ()
