"""The explorer reads predicates as Python does (V2), and works findings out to the same grades and words (Z5)."""

from __future__ import annotations

import json
import random
import re
from collections.abc import Iterator
from dataclasses import replace
from importlib.resources import files
from typing import Any

from explorer.javascript import ask
from glasslog.codes import list_families
from glasslog.detection.finding_text import describe_finding, describe_grade
from glasslog.detection.grading import recompute_grade
from glasslog.encoding import codec
from glasslog.encoding.codec import Map, Value
from glasslog.errors import DecodeError
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import GradedFinding, Share, SuspectSource, Tries
from glasslog.predicates.registry import PREDICATES
from glasslog.predicates.schema import dump_record, load_record
from glasslog.text.sentences import say
from support.graded_findings import GRADED, LEAK, NEGATIVE, OF_DATA, OF_WEIGHTS, UNABLE, UNTESTED, rule, say_bound
from support.predicate_values import SPOILT, generate, leis, list_paths, spoil

LEI = leis("5493001KJTIIGC8Y1R")
NEARLY: tuple[Value, ...] = (
    *SPOILT,
    0,
    1.0,
    "1\n",
    "😀" * 255,
    "😀" * 256,
    "0000-02-29",
    "2100-02-29",
    "2026-04-31T00:00:00Z",
    "1e3",
    LEI,
    LEI[:-2] + "00",
    "constructor",
    {"": b"\x01"},
    {"sha256": ""},
    {"sha256": 1},
    [[]],
    {"start": "2026-01-02", "end": "2026-01-01"},
    {"start": "2026-01-01", "end": "2026-01-01"},
    {"mediaType": "x"},
)


def vary(value: Map, chance: random.Random) -> Iterator[Map]:
    """Yield a predicate, then with each member left out, and with other values at each place."""
    yield value
    yield {**value, "undeclared": [None], "__proto__": {"name": "x"}}
    yield from ({name: one for name, one in value.items() if name != gone} for gone in value)
    for path in [*list_paths(value)][1:]:
        yield from (spoil(value, path, new) for new in chance.sample(NEARLY, 4))


def list_edge_cases() -> Iterator[tuple[type[Predicate], Map]]:
    """What no pattern says: days, check digits, and members that go together."""
    kinds = {one.NAME: one for one in PREDICATES}
    party: Map = {"name": "x", "lei": LEI}
    terms: Map = {"kind": "offer", "assigner": party, "target": [{"name": "x"}], "valid": {"start": "2026-01-01"}}
    for path in (("assigner", "lei"), ("assigner", "name"), ("target", 0), ("valid",), ("valid", "start")):
        yield from ((kinds["rights"], spoil(terms, path, new)) for new in NEARLY)
    notice: Map = {"key": {"digest": {"a": "b"}}, "use": "votes", "since": "2026-01-01T00:00:00Z", "cause": "loss"}
    for path in (("key", "digest"), ("since",), ("lastTrustedEntry",)):
        yield from ((kinds["compromise-notice"], spoil(notice, path, new)) for new in NEARLY)
    yield from ((kinds["validator-rules"], spoil({}, ("times",), new)) for new in NEARLY)
    seal: Map = {"sealed": {"commitment": {"digest": {"a": "b"}}, "openBy": "2026-01-01"}}
    beside: list[Map] = [{}, {"note": "x"}, {"seed": "1"}, {"sampleSize": "1"}, {"metric": "x"}]
    yield from ((kinds["evaluation-bar"], {**one, **other}) for one in (seal, {}) for other in beside)


def is_readable(kind: type[Predicate], value: Map) -> bool:
    try:
        load_record(kind, value, "predicate")
    except DecodeError:
        return False
    return True


def test_both_take_and_refuse_the_same_predicates() -> None:
    chance = random.Random(1)
    cases = [(type(said), one) for said in generate() for one in vary(dump_record(said), chance)]
    cases += list_edge_cases()
    asked = [(f"{kind.NAME}:v{kind.VERSION}", codec.encode(value).hex()) for kind, value in cases]
    read = ask("claims", {"read": asked})["read"]
    assert [case for case, is_read in zip(cases, read, strict=True) if is_read != is_readable(*case)] == []
    assert min(read.count(True), read.count(False)) > 300


def make_finding(chance: random.Random) -> GradedFinding:
    """One of each test and outcome, with numbers near to where its grade changes."""
    z, asked = f"{chance.uniform(4, 9):.{chance.randrange(4)}f}", chance.choice((1, 40, 400, 10**6))
    found = chance.randint(0, asked)
    part, spread = found / asked, (found * (asked - found) / asked**3) ** 0.5
    low, high = (f"{min(1, max(0, part + side * spread * chance.uniform(1, 3))):.5f}" for side in (-1, 1))
    confidence = chance.choice(("0.95", "0.99", "0.9", "1"))
    share = Share(estimate=f"{part:.5f}", low=low, high=high, confidence=confidence, asked=asked, found=found)
    kinds: list[dict[str, Any]] = [{}, {}, OF_WEIGHTS, {**OF_DATA, "share": share}, NEGATIVE, UNTESTED, UNABLE]
    said = replace(GRADED, **chance.choice(kinds))
    broken = rule(*chance.choice((("COINS-02", "broken"), ("COINS-05", "unknown"), ("X", "broken", "So..."))))
    changes: list[dict[str, Any]] = [
        {},
        {"test": "draws"},
        {"grade": "evidence"},
        {"grade": "lead"},
        {"outcome": "inconclusive"},
        {"statistic": z},
        {"statistic": z, "log10_bound": say_bound(z)},
        {"log10_bound": None},
        {"threshold": z},
        {"rules": said.rules[1:]},
        {"rules": (*said.rules, broken, broken)},
        {"tries": ()},
        {"tries": (Tries(what="keys", count="9" * 41),) * 120, "statistic": chance.choice(("150", "1000"))},
        {"share": replace(share, asked=None, low="0.03125")},
    ]
    return replace(said, **{**chance.choice(changes), **chance.choice(changes)})


def test_both_work_findings_out_to_the_same_grades_and_words() -> None:
    chance = random.Random(2)
    findings = [make_finding(chance) for _ in range(600)]
    leaks: list[dict[str, Any]] = [
        {},
        NEGATIVE,
        UNTESTED,
        UNABLE,
        {"copy": None},
        {"source": None},
        {"rules": LEAK.rules[:-1]},
        {"tries": ()},
        {"source": SuspectSource(description="the owner", independent=False)},
        {"statistic": "5"},
    ]
    findings += [replace(LEAK, **changes) for changes in leaks]
    told = ask("claims", {"grade": [codec.encode(dump_record(one)).hex() for one in findings]})["grade"]
    for said, theirs in zip(findings, told, strict=True):
        borne = recompute_grade(said)
        ours = [borne.grade, describe_finding(said, "A", borne, "S", None), *describe_grade(said, borne)]
        assert ungroup(theirs["grade"], theirs["brief"], *theirs["facts"]) == ungroup(*ours), said
    lowered = {(said.grade, one["grade"]) for said, one in zip(findings, told, strict=True)}
    assert {("evidence", "evidence"), ("evidence", "lead"), ("evidence", "nothing"), ("lead", "lead")} <= lowered


def test_the_explorer_gives_a_leaks_caveats_in_every_language() -> None:
    folder = files("glasslog.text.sentences")
    catalogues = {
        file.name[:-5]: json.loads(file.read_text("utf-8")) for file in folder.iterdir() if file.name.endswith(".json")
    }
    asked = [(tag, codec.encode(dump_record(LEAK)).hex()) for tag in catalogues]
    caveats = [catalogue["finding.weights.caveats"] for catalogue in catalogues.values()]
    assert len(set(caveats)) == len(catalogues) >= 6
    for told, wanted in zip(ask("claims", {"translate": asked})["translate"], caveats, strict=True):
        assert wanted in told


def ungroup(*texts: str) -> list[str]:
    return [re.sub(r"(?<=\d),(?=\d)", "", text) for text in texts]


def test_watermark_rules_are_explained_as_their_codes_are() -> None:
    codes = list_families()["COINS"].codes
    assert all(say(f"site.claims.rule.{one.rule}") == codes[one.rule].meaning for one in GRADED.rules)
