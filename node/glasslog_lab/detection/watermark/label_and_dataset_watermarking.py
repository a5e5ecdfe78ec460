"""Watermark labels or a dataset: the key picks one of two equally good candidates (specs/protocol/watermark.md, B8)."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from itertools import batched, zip_longest
from pathlib import Path
from typing import NamedTuple

from glasslog.text.plurals import count_of
from glasslog_artifacts.datasets.canonical_json import JsonColumn
from glasslog_artifacts.datasets.json_scalars import Json
from glasslog_artifacts.datasets.options import ReaderNotes
from glasslog_artifacts.files.locations import Location
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import write_atomically
from glasslog_host.files.output_files import write_output
from glasslog_lab.detection.watermark.input_files import read_values
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.measurement_plan import FILE_BYTES_MAX, INPUTS, Choice, read_plan
from glasslog_lab.watermark.classifier_labels import pick_candidate


class PickCounts(NamedTuple):
    """The number of records, and the number of distinct choices between two versions."""

    records: int
    chosen: int


def answer_inputs(key: ServingKey, folder: Path) -> Iterator[bytes]:
    """Yield one JSON line per input of a plan, with the label to serve.

    Raises:
        OperatingError: COINS-10 if the plan is unreadable or has no inputs; COINS-13 if the key has another use.
    """
    key.require("labels")
    for number, choice in enumerate(_read_choices(folder)):
        yield _encode_line({"input": choice.input, "answer": pick_candidate(key, number, choice.candidates)})


def list_choices(first: Path | Location, second: Path | Location, folder: Path, notes: ReaderNotes) -> PickCounts:
    """Write the differing text of two dataset versions into a plan's folder, as its candidates.

    Raises:
        OperatingError: COINS-11 if the versions do not correspond or differ in too much text; FILE-10 if the plan
            already has inputs; errors of reading a dataset.
    """
    lines, size, records = dict[bytes, bytes](), 0, 0
    for version, other in _read_versions(first, second, notes):
        records += 1
        if (choice := find_difference(version, other)) is None:
            continue
        if not all(choice.candidates):
            refuse("COINS-11", f"record {records} has text in one dataset version where the other has none")
        line = _encode_line(choice._asdict())
        if lines.setdefault(choice.identify(), line) is line:
            size += len(line)
        if size > FILE_BYTES_MAX:
            step = "watermark only some of the records, and publish the others unchanged"
            refuse("COINS-11", f"the records differ in more than {FILE_BYTES_MAX >> 20} MiB of text", step)
    if not lines:
        refuse("COINS-11", f"{first} and {second} have the same text in every record", "name two different versions")
    if not folder.exists():
        folder.mkdir(parents=True)
    write_atomically(folder / INPUTS, b"".join(lines.values()), replace=False)
    return PickCounts(records, len(lines))


def pick_versions(
    key: ServingKey, first: Path | Location, second: Path | Location, folder: Path, output: Path, notes: ReaderNotes
) -> PickCounts:
    """Write the version of each record that the key picks, as JSON Lines or, for a ``.txt`` file, as plain lines.

    Raises:
        OperatingError: COINS-11 if the versions do not correspond to each other or to the plan; COINS-13 if the key has
            another use; FILE-08; errors of reading a plan or a dataset.
    """
    key.require("dataset")
    numbers = {choice.identify(): (number, choice.candidates) for number, choice in enumerate(_read_choices(folder))}
    records, chosen = 0, set[int]()

    def choose() -> Iterator[Json]:
        nonlocal records
        for version, other in _read_versions(first, second, notes):
            records += 1
            kept = version
            if choice := find_difference(version, other):
                found = numbers.get(choice.identify())
                if found is None:
                    refuse("COINS-11", f"record {records} of {first} and {second} is not in the plan {folder}")
                chosen.add(found[0])
                kept = version if choice.candidates[0] == pick_candidate(key, *found) else other
            yield kept

    encode = _encode_texts if output.suffix == ".txt" else _encode_records
    write_output(output, encode(choose()))
    return PickCounts(records, len(chosen))


def find_difference(first: Json, second: Json) -> Choice | None:
    """Split two versions of a record into shared text and two candidates. Return None if their text is equal."""
    texts, other_texts = dict(_list_texts(first)), dict(_list_texts(second))
    shared = {place for place, text in texts.items() if other_texts.get(place) == text}
    candidates = _join(texts, shared), _join(other_texts, shared)
    if candidates[0] == candidates[1]:
        return None
    return Choice("\n".join(text for place, text in texts.items() if place in shared), candidates)


def _read_choices(folder: Path) -> Sequence[Choice]:
    inputs = read_plan(folder).inputs
    if not inputs:
        refuse("COINS-10", f"{folder} has no {INPUTS} with candidates to pick from")
    return inputs


def _read_versions(first: Path | Location, second: Path | Location, notes: ReaderNotes) -> Iterator[tuple[Json, Json]]:
    ended = object()
    for number, (version, other) in enumerate(
        zip_longest(read_values(first, notes), read_values(second, notes), fillvalue=ended)
    ):
        if version is ended or other is ended:
            shorter = first if version is ended else second
            refuse(
                "COINS-11",
                f"the dataset versions differ in length: {shorter} has {count_of(number, 'record')}, and the other "
                "version has more",
            )
        yield version, other  # type: ignore[misc]  # neither is the sentinel


def _list_texts(value: Json, place: tuple[str | int, ...] = ()) -> Iterator[tuple[tuple[str | int, ...], str]]:
    """Yield every string in a record with its path."""
    if isinstance(value, str):
        yield place, value
    children = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for name, child in children:
        yield from _list_texts(child, (*place, name))


def _join(texts: Mapping[tuple[str | int, ...], str], without: set[tuple[str | int, ...]]) -> str:
    return "\n".join(text for place, text in texts.items() if place not in without)


def _encode_line(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False).encode() + b"\n"


def _encode_records(values: Iterator[Json]) -> Iterator[bytes]:
    for some in batched(values, 64, strict=False):  # writing each alone is several times slower
        yield b"\n".join(JsonColumn(some).write()) + b"\n"


def _encode_texts(values: Iterator[Json]) -> Iterator[bytes]:
    for number, value in enumerate(values, 1):
        if not isinstance(value, str) or "\n" in value:
            step = "name an output that ends in .jsonl"
            refuse("COINS-11", f"record {number} is not a single line of text", step)
        yield value.encode() + b"\n"
