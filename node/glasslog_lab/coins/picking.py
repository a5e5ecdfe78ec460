"""Labels and published data: a coin picks between two candidates, each of which would do (specs/coins.md, B8)."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from itertools import zip_longest
from pathlib import Path
from typing import NamedTuple

from glasslog.detection.coins import draw_coin
from glasslog_host.errors import refuse
from glasslog_host.files import write_whole
from glasslog_lab.coins.key import ServingKey
from glasslog_lab.coins.plan import FILE_BYTES_MAX, INPUTS, Choice, read_plan
from glasslog_lab.coins.rows import read_values
from glasslog_lab.datasets.canonical_json import Json, write
from glasslog_lab.datasets.options import Notes
from glasslog_lab.locations import Location


class Picked(NamedTuple):
    """What was picked: of how many records, and how many had two versions."""

    records: int
    chosen: int


def pick_candidate(key: ServingKey, number: int, candidates: tuple[str, str]) -> str:
    """Return the candidate that the coin of an input picks. Inputs are numbered from 0, in the order of the plan."""
    return candidates[0 if draw_coin(key.key, number) else 1]


def answer_inputs(key: ServingKey, folder: Path) -> Iterator[bytes]:
    """Yield a line of JSON for each input of a plan, with the answer to give.

    Raises:
        OperatingError: COINS-10, the plan cannot be read or has no inputs; COINS-13, the key is for another use.
    """
    key.require("labels")
    for number, one in enumerate(_read_choices(folder)):
        yield _spell({"input": one.input, "answer": pick_candidate(key, number, one.candidates)})


def list_choices(first: Path | Location, second: Path | Location, folder: Path, notes: Notes) -> Picked:
    """Write into a plan's folder between which versions of each record a coin will pick.

    Raises:
        OperatingError: COINS-11, the versions do not go together, or have more text than a plan holds; FILE-10, the
            plan has inputs already; those of reading a data set.
    """
    lines, size, records = dict[bytes, bytes](), 0, 0
    for one, other in _read_versions(first, second, notes):
        records += 1
        if (choice := tell_apart(one, other)) is None:
            continue
        if not all(choice.candidates):
            refuse("COINS-11", f"record {records} has text in one version where the other has none")
        line = _spell(choice._asdict())
        if lines.setdefault(choice.identify(), line) is line:
            size += len(line)
        if size > FILE_BYTES_MAX:
            step = "let coins pick in a part of the records, and publish the others as they are"
            refuse("COINS-11", f"the records differ in more than {FILE_BYTES_MAX >> 20} MiB of text", step)
    if not lines:
        refuse("COINS-11", f"{first} and {second} have the same text in every record", "name two different versions")
    if not folder.exists():
        folder.mkdir(parents=True)
    write_whole(folder / INPUTS, b"".join(lines.values()), replace=False)
    return Picked(records, len(lines))


def pick_versions(
    key: ServingKey, first: Path | Location, second: Path | Location, folder: Path, output: Path, notes: Notes
) -> Picked:
    """Write of each record the version that its coin picks, one a line: JSON, or plain text into a ``.txt`` file.

    Raises:
        OperatingError: COINS-11, the versions do not go together, or are not those of the plan; COINS-13, the key is
            for another use; FILE-08, it cannot be written; those of reading a plan and a data set.
    """
    key.require("dataset")
    numbers = {one.identify(): (number, one.candidates) for number, one in enumerate(_read_choices(folder))}
    records, chosen = 0, set[int]()

    def choose() -> Iterator[bytes]:
        nonlocal records
        for one, other in _read_versions(first, second, notes):
            records += 1
            kept = one
            if choice := tell_apart(one, other):
                found = numbers.get(choice.identify())
                if found is None:
                    refuse("COINS-11", f"record {records} of {first} and {second} is not in the plan {folder}")
                chosen.add(found[0])
                kept = one if choice.candidates[0] == pick_candidate(key, *found) else other
            yield _spell_record(kept, records, plain=output.suffix == ".txt")

    write_whole(output, choose())
    return Picked(records, len(chosen))


def tell_apart(first: Json, second: Json) -> Choice | None:
    """Return what two versions of a record have in common and in what text they differ; None where in none."""
    one, other = dict(_list_texts(first)), dict(_list_texts(second))
    shared = {place for place, text in one.items() if other.get(place) == text}
    candidates = _join(one, shared), _join(other, shared)
    if candidates[0] == candidates[1]:
        return None
    return Choice("\n".join(text for place, text in one.items() if place in shared), candidates)


def _read_choices(folder: Path) -> Sequence[Choice]:
    inputs = read_plan(folder).inputs
    if not inputs:
        refuse("COINS-10", f"{folder} has no {INPUTS}, between whose candidates coins pick")
    return inputs


def _read_versions(first: Path | Location, second: Path | Location, notes: Notes) -> Iterator[tuple[Json, Json]]:
    ended = object()
    for number, (one, other) in enumerate(
        zip_longest(read_values(first, notes), read_values(second, notes), fillvalue=ended)
    ):
        if one is ended or other is ended:
            shorter = first if one is ended else second
            refuse("COINS-11", f"{shorter} has {number} records, and the other version has more")
        yield one, other  # type: ignore[misc]  # neither is the mark of an end


def _list_texts(value: Json, place: tuple[str | int, ...] = ()) -> Iterator[tuple[tuple[str | int, ...], str]]:
    """Yield all texts in a record, each with where it stands."""
    if isinstance(value, str):
        yield place, value
    members = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for name, member in members:
        yield from _list_texts(member, (*place, name))


def _join(texts: Mapping[tuple[str | int, ...], str], without: set[tuple[str | int, ...]]) -> str:
    return "\n".join(text for place, text in texts.items() if place not in without)


def _spell(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False).encode() + b"\n"


def _spell_record(value: Json, number: int, *, plain: bool) -> bytes:
    if not plain:
        return write(value) + b"\n"
    if not isinstance(value, str) or "\n" in value:
        refuse("COINS-11", f"record {number} is no line of text", "name an output that ends in .jsonl")
    return value.encode() + b"\n"
