"""``model match`` names the closest logged model, and tells a family in one paragraph (fingerprint.md, F13)."""

import re
from pathlib import Path
from tempfile import mkdtemp

import numpy as np
import pytest

from glasslog.encoding.statement import from_json
from glasslog_lab.detection.fingerprint import matrix_search, shared_matrices
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.fingerprint_models import draw, make_model, save, tune
from support.publisher_log import PublisherLog
from support.weights_files import Given, make_safetensors

pytestmark = pytest.mark.extended

BASE = make_model(1, 6)
DISTILLED = tune(dict(list(BASE.items())[:4]), 2, 0.6)
MODELS = {
    "base": BASE,
    "distilled": DISTILLED,
    "tuned": tune(DISTILLED, 3, 0.05),
    "sibling": tune(DISTILLED, 4, 0.01),
    "wider": {"layers.0.weight": BASE["layers.0.weight"], **{str(at): draw(900 + at) for at in range(3)}},
    "stranger": {**make_model(5, 3), "odd": draw(1, 90, 70)},
}


@pytest.fixture(scope="module")
def logged(tmp_path_factory):
    """The fingerprint attestation of each model."""
    folder = tmp_path_factory.mktemp("models")
    return {
        name: from_json(run_cli("attest", "fingerprint", save(folder / "m.safetensors", one), "--name", name).stdout)
        for name, one in MODELS.items()
    }


class Search:
    """A log with these fingerprints by these members, in order."""

    def __init__(self, folder, logged, *entries):
        self.folder, self.log = folder, PublisherLog()
        for author, name in entries:
            self.log.add(author, logged[name])

    def run(self, suspect, *options):
        """Return the exit status, the verbose text after its first line, and the JSON object.

        The default text is kept in ``short``. Neither text has log indices.
        """
        site, policy = self.log.write(Path(mkdtemp(dir=self.folder)))
        path = save(self.folder / "suspect.safetensors", suspect) if isinstance(suspect, dict) else suspect
        words = "model", "match", path, "--log", site, "--policy", policy, *options
        done = run_cli(*words, "--verbose")
        headline, _, text = done.stderr.partition("\n")
        assert headline.startswith("MATCH: " if done.returncode == 0 else ("NO MATCH: ", "NO LEAD: "))
        self.short = re.sub(r" \(log index \d+\)", "", run_cli(*words).stderr)
        assert self.short.startswith(f"{headline}\n")
        for limit in ("Not compared: ", "--exhaustive", "Not shown: "):
            assert (limit in self.short) == (limit in text)
        return done.returncode, re.sub(r" \(log index \d+\)", "", text), run_cli(*words, "--json").json


def list_names(family):
    return {part: [model["name"] for model in models] for part, models in family.items() if models}


@pytest.mark.parametrize("order", [("base", "distilled"), ("distilled", "base")])
def test_the_closest_model_is_the_same_in_either_log_order(tmp_path, logged, order):
    search = Search(tmp_path, logged, *zip((LAB, OTHER_LAB), order, strict=True))
    status, text, value = search.run(MODELS["tuned"])
    (family,) = value["families"]
    assert (status, list_names(family)) == (0, {"closest": ["distilled"], "less_close": ["base"]})
    (closest,), (base,) = family["closest"], family["less_close"]
    for model, change in (
        (closest, 0.05 / np.hypot(1, 0.6)),
        (base, 0.6),
    ):  # SimHash: the angle as a share of 180 degrees
        assert model["share"] == pytest.approx(100 - 100 * np.arctan(change) / np.pi, abs=1.5)
    assert (base["tensors"], base["best_share"]) == (4, closest["share"])
    assert f"initialisation with {order[0]} by {LAB}\n" in search.short
    assert f"  closest    distilled by {closest['author']}, with {closest['share']:g} %" in search.short
    first, *rest = text.partition("\nOf the 4 readable")[0].splitlines()
    assert first.startswith(f"Closest logged model: distilled by {closest['author']}, with {closest['share']:g} %")
    assert all(line.startswith("  ") for line in rest)
    assert f"initialisation with {order[0]}.\n  That is a lead" in text
    assert f"  Matching, but not a separate lead: {order[1]} by {OTHER_LAB}." in text
    assert f"logged earlier: {order[0]} by {LAB}." in text
    assert not re.search("parent|older|inconclusive", text)
    findings = [statement["statement"]["predicate"] for statement in value["statements"]]
    assert [(one["reference"]["name"], one["outcome"] == "linked") for one in findings] == [(order[0], True)]
    assert not re.search("closest|parent|older", str(findings).lower())


def test_an_identical_model_comes_first_and_a_tie_names_no_winner(tmp_path, logged):
    entries = [(LAB, "base"), (OTHER_LAB, "sibling"), (OTHER_LAB, "distilled"), (OTHER_LAB, "tuned")]
    _, text, value = Search(tmp_path, logged, *entries).run(MODELS["tuned"])
    assert [list_names(family) for family in value["families"]] == [
        {"identical": ["tuned"], "closest": ["sibling", "distilled"], "less_close": ["base"]}
    ]
    lines = text.splitlines()
    assert lines[0] == f"Identical: these weights have the same content root as tuned by {OTHER_LAB}."
    assert lines[1].startswith("  Next closest logged model: a tie between 2 models")
    assert text.count("not a separate lead") == 1


def test_reordered_rows_are_linked_but_not_ranked(tmp_path):
    wide = {str(at): draw(at, 64, 1024) for at in range(3)}
    logged = {"wide": from_json(run_cli("attest", "fingerprint", save(tmp_path / "w.safetensors", wide)).stdout)}
    status, text, value = Search(tmp_path, logged, (LAB, "wide")).run({at: one[::-1] for at, one in wide.items()})
    assert (status, list_names(value["families"][0])) == (0, {"not_ranked": ["w.safetensors"]})
    assert "No closest logged model can be named" in text
    assert "%" not in text


def test_an_identical_model_is_not_followed_by_a_denial_of_a_closest_one(tmp_path):
    wide = {str(at): draw(at, 64, 1024) for at in range(3)}
    models = {"wide": wide, "turned": {at: one[::-1] for at, one in wide.items()}}
    paths = {name: save(tmp_path / f"{name}.safetensors", weights) for name, weights in models.items()}
    logged = {name: from_json(run_cli("attest", "fingerprint", path).stdout) for name, path in paths.items()}
    _, text, _ = Search(tmp_path, logged, (LAB, "wide"), (OTHER_LAB, "turned")).run(models["turned"])
    assert text.startswith("Identical: ")
    assert "No closest logged model" not in text


def test_two_families_are_two_paragraphs(tmp_path, logged):
    both = {**MODELS["tuned"], **{f"other.{name}": one for name, one in make_model(5, 3).items()}}
    _, text, value = Search(tmp_path, logged, (LAB, "distilled"), (OTHER_LAB, "stranger")).run(both)
    assert [list_names(family) for family in value["families"]] == [
        {"closest": ["distilled"]},
        {"closest": ["stranger"]},
    ]
    assert "\nOther tensors of these weights match other logged models.\n" in text
    assert f"Matrices of stranger by {OTHER_LAB}: 3 matched, 0 did not, and 1 had no comparable side." in text
    assert value["trace"][1]["matrices"] == {"matching": 3, "different": 0, "incomparable": 1}


def test_long_lists_are_cut_and_publishers_crowd_out_no_member(tmp_path, logged):
    search = Search(tmp_path, logged)
    for number in range(12):
        search.log.relay(search.log.admit(f"p{number}"), logged["distilled"])
    search.log.add(OTHER_LAB, logged["sibling"], *[logged["base"]] * 5)
    _, text, value = search.run(MODELS["tuned"])
    (family,) = value["families"]
    assert (len(family["closest"]), len(family["less_close"]), value["not_shown"]) == (13, 5, 2)
    assert text.splitlines()[1].startswith(f"  Tied: sibling by {OTHER_LAB},")
    assert "Further ranked models, not shown: 10 tied, 2 less close." in text
    assert "Further matching models, not shown: 15 (" in text
    assert text.count("excludes nothing without --trust") == 3 + 1 + 1
    assert "The option --json lists all matching models." in text


def test_without_a_match_the_counts_say_what_was_compared(tmp_path, logged):
    tensors = {
        name: Given("F32", one.shape, one.tobytes())
        for name, one in {**make_model(7, 3), "odd": draw(2, 50, 60)}.items()
    }
    (suspect := tmp_path / "odd.safetensors").write_bytes(
        make_safetensors({**tensors, "fp4": Given("F4", (64, 64), bytes(2_048))})
    )
    status, text, value = Search(tmp_path, logged, (LAB, "base"), (LAB, "stranger")).run(suspect)
    assert (status, value["families"], value["unreadable"]) == (4, [], 1)
    assert "Of the 4 readable matrices in these weights, 0 matched a fingerprint and 1 had no comparable side." in text
    assert value["matrices"] == {"readable": 4, "matched": 0, "incomparable": 1}
    assert value["not_compared"].startswith("Not compared: the tensor 'fp4' cannot be read")
    assert value["not_compared"] in text
    finding = value["statements"][0]["statement"]["predicate"]
    assert (finding["outcome"], finding["rules"][0]["state"]) == ("inconclusive", "unknown")
    assert finding["says"].endswith("could not be read, and might match: 1.")


def test_what_was_only_screened_is_said_until_the_search_is_exhaustive(tmp_path, logged, monkeypatch):
    """F10: the limits are lowered, so that six fingerprints are a large log."""
    monkeypatch.setattr(matrix_search, "EXHAUSTIVE", 1)
    monkeypatch.setattr(matrix_search, "WORK", 0)
    search = Search(tmp_path, logged, *[(LAB, "stranger")] * 5, (OTHER_LAB, "distilled"))
    for suspect, status, rule in ((make_model(7, 3), 4, "F5"), (MODELS["tuned"], 0, "F7")):
        for options, state in (((), "unknown"), (("--exhaustive",), "held")):
            found, text, value = search.run(suspect, *options)
            finding = value["statements"][0]["statement"]["predicate"]
            assert (found, {one["rule"]: one["state"] for one in finding["rules"]}[rule]) == (status, state)
            told = [value["screened"] > 0, *("--exhaustive compares them" in one for one in (text, finding["says"]))]
            assert told == [not options] * 3
            assert ("An exclusion may have been missed" in text) == (rule == "F7" and not options)


def test_a_link_that_the_limit_leaves_undecided_is_not_said_to_be_explained(tmp_path, logged, monkeypatch):
    """F10: there is no work left to compare the last fingerprint with the earlier one."""
    monkeypatch.setattr(shared_matrices, "EXHAUSTIVE", 0)
    monkeypatch.setattr(shared_matrices, "WORK", 1)
    search = Search(tmp_path, logged, (LAB, "stranger"), (LAB, "wider"), (OTHER_LAB, "base"))
    _, text, value = search.run({**BASE, **MODELS["wider"]})
    finding = value["statements"][-1]["statement"]["predicate"]
    assert (finding["outcome"], finding["rules"][1]["state"]) == ("inconclusive", "unknown")
    assert "the limit on the work was reached" in text
    assert "not a separate lead" not in text
