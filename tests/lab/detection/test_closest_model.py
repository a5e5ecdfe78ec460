"""Ranking logged models by their shares of equal sign bits (specs/protocol/fingerprint.md, F13)."""

import json
from types import SimpleNamespace

import pytest

from glasslog_lab.detection.fingerprint.attestations import LoggedFingerprint
from glasslog_lab.detection.fingerprint.closest import Relative, Share, rank
from support.paths import ROOT

VECTORS = json.loads((ROOT / "tests/vectors/closest_models.json").read_text())


def rank_models(models):
    """Return the positions of the closest, less close and unranked models."""
    logged = [LoggedFingerprint(at, "lab", "model", b"logged", ()) for at in range(len(models))]
    members = [Relative(SimpleNamespace(fingerprint=one), placed) for one, placed in zip(logged, models, strict=True)]
    family = rank(members, b"suspect")
    return [[one.match.fingerprint.index for one in some] for some in (family.closest, family.behind, family.unranked)]


@pytest.mark.parametrize("vector", VECTORS["rankings"], ids=lambda vector: vector["name"])
def test_rankings_are_those_of_the_vectors_in_either_log_order(vector):
    models, wanted = vector["models"], [vector["closest"], vector["behind"], vector["unranked"]]
    assert rank_models(models) == wanted
    backwards = [{len(models) - 1 - at for at in some} for some in rank_models(models[::-1])]
    assert backwards == [set(some) for some in wanted]


def test_a_percentage_is_100_only_if_all_bits_are_equal():
    for equal, bits, percent in VECTORS["percentages"]:
        assert Share(equal, bits, 3).percent == percent


def test_thousands_of_relatives_need_a_few_comparisons_each(monkeypatch):
    lead, calls = Relative.lead, []
    monkeypatch.setattr(Relative, "lead", lambda model, other: calls.append(1) or lead(model, other))
    closest, behind, _ = rank_models([dict.fromkeys("abc", (7_000 + at, 10_000)) for at in range(3_000)])
    assert (closest, len(behind)) == (list(range(2_800, 3_000)), 2_800)
    assert len(calls) <= 7 * 3_000
