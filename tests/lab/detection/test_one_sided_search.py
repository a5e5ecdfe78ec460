"""Resized copies are found and frame nobody, in small logs and in screened ones (fingerprint.md, F4, F5, F7)."""

from contextlib import nullcontext
from dataclasses import replace

import numpy as np
import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.detection.fingerprint import matrix_comparison, matrix_search, row_screening, shared_matrices
from glasslog_lab.detection.fingerprint.attestations import (
    LoggedFingerprint,
    LoggedFingerprints,
    make_fingerprint_attestation,
    read_logged,
)
from glasslog_lab.detection.fingerprint.extraction import MatrixSigns, compute_fingerprint
from glasslog_lab.detection.fingerprint.findings import SearchedLog, describe_reasons
from glasslog_lab.detection.fingerprint.model_matching import match_weights
from glasslog_lab.detection.fingerprint.watched_fingerprint import WatchedFingerprint
from support.fingerprint_models import OTHER, OWNER, draw, quantise, save, tune

ROWS, COLUMNS, COUNT = 128, 576, 6


def make(seed, count=COUNT, rows=ROWS, columns=COLUMNS):
    return {f"layers.{at}": draw(100 * seed + at, rows, columns) for at in range(count)}


def change(weights, how):
    return {name: how(matrix) for name, matrix in weights.items()}


def pad(matrix):
    return np.vstack([matrix, np.zeros_like(matrix[:1])])


def prune(matrix):
    return np.delete(matrix, slice(None, None, 24), axis=0)


def shuffle(matrix):
    return np.random.default_rng(1).permutation(matrix)


class Log:
    def __init__(self, folder):
        self.folder, self.entries = folder, []

    def add(self, author, weights):
        statement = make_fingerprint_attestation(compute_fingerprint(save(self.folder / "m.safetensors", weights)), "m")
        self.entries.append(read_logged(statement, len(self.entries), author))
        return len(self.entries) - 1

    def add_strangers(self, count):
        random = np.random.default_rng(len(self.entries))
        for index in range(len(self.entries), len(self.entries) + count):
            signs = [(random.random((48, 36)) < 0.5, random.random((48, 8)) < 0.5) for _ in range(COUNT)]
            matrices = [MatrixSigns(ROWS, COLUMNS, sides) for sides in signs]
            self.entries.append(LoggedFingerprint(index, "stranger.example", "other", index.to_bytes(32), matrices))

    def match(self, weights, **options):
        path, logged = save(self.folder / "suspect.safetensors", weights), LoggedFingerprints(self.entries, [], 0)
        return match_weights(path, logged, show=lambda _: nullcontext(lambda _: None), **options)[1:]


@pytest.fixture
def log(tmp_path):
    return Log(tmp_path)


@pytest.fixture
def little_work(monkeypatch):
    """Allow the work for 16 fingerprints only, as a large suspect has, and put few vectors in each index."""
    monkeypatch.setattr(matrix_search, "WORK", 0)
    monkeypatch.setattr(row_screening, "VECTORS_MAX", 4 * ROWS)


@pytest.mark.parametrize("how", [pad, prune, lambda matrix: quantise(4)(shuffle(prune(matrix))).T])
def test_padded_and_pruned_copies_link(log, how):
    log.add(OWNER, make(1))
    (found,), _ = log.match(change(make(1), how))
    assert (found.outcome, found.hits) == ("linked", COUNT)
    assert {(match.tries, match.is_resized, match.placed) for match in found.matches} == {(COUNT, True, None)}


def test_families_link_and_no_matrix_matches_across_them(log):
    families = [make(1), make(2), make(3, rows=200)]
    for family in families:
        log.add(OWNER, family)
    for at, family in enumerate(families):
        found, _ = log.match(tune(family, 9, 0.15))
        assert [(one.compared, one.matching) for one in found] == [(COUNT, COUNT * (at == it)) for it in range(3)]


@pytest.mark.extended
@pytest.mark.parametrize(("how", "suspect"), [(pad, np.copy), (pad, pad), (pad, prune), (prune, prune)])
def test_a_resized_copy_logged_later_yields_no_lead(log, how, suspect):
    base = make(1, 30)
    log.add(OTHER, base)
    log.add(OWNER, change(base, how))
    (original, copy), _ = log.match(change(tune(base, 9, 0.15), suspect))
    assert (original.outcome, copy.outcome, copy.matching, copy.left) == ("linked", "inconclusive", 24, 0)


@pytest.mark.extended
def test_padding_only_what_the_older_fingerprint_omits_yields_no_lead(log):
    base = make(1, 48)
    shown = {matrix.name for matrix in compute_fingerprint(save(log.folder / "base.safetensors", base)).matrices}
    log.add(OTHER, base)
    log.add(OWNER, {name: matrix if name in shown else pad(matrix) for name, matrix in base.items()})
    (_, copy), _ = log.match(tune(base, 9, 0.15))
    assert (copy.outcome, copy.matching, {why.reason for why in copy.excluded}) == ("inconclusive", 24, {"unseen"})


def test_adding_a_public_models_matrices_does_not_hide_a_copy(log):
    log.add(OTHER, make(1, 30))
    log.add(OWNER, make(2))
    (_, found), _ = log.match(make(2) | {f"decoy.{name}": matrix for name, matrix in make(1, 30).items()})
    assert (found.outcome, found.hits) == ("linked", COUNT)


def test_matrices_are_counted_and_so_are_equal_bits(log):
    log.add(OWNER, make(1) | {"narrow": draw(7, 64, 64)})
    (found,), summary = log.match(change(make(1), np.transpose) | {"new": draw(8, 90, COLUMNS), "odd": draw(9, 70, 70)})
    assert (summary.matrices, summary.matched, summary.incomparable, summary.screened) == (COUNT + 2, COUNT, 1, 0)
    assert [match.placed for match in found.matches] == [*((name, 48 * 44, 48 * 44) for name in make(1)), None]
    assert found.compared == COUNT


@pytest.mark.usefixtures("little_work")
def test_screening_finds_the_relatives_that_a_full_search_finds_and_says_what_it_skipped(log):
    log.add_strangers(100)
    base = log.add(OTHER, change(make(1), shuffle))
    log.add_strangers(100)
    copy = log.add(OWNER, change(make(1), pad))
    suspect = change(tune(make(1), 9, 0.15), pad)
    (screened, summary), (full, whole) = log.match(suspect), log.match(suspect, exhaustive=True)
    for found in (screened, full):
        assert [(at, one.outcome) for at, one in enumerate(found) if one.matching] == [
            (base, "linked"),
            (copy, "inconclusive"),
        ]
    assert screened[base].z == pytest.approx(full[base].z)
    assert {match.tries for one in screened[:100] for match in one.matches} == {COUNT}
    assert (summary.screened > 100, screened[base].unsearched > 50) == (True, True)
    assert (whole.screened, full[base].unsearched) == (0, 0)


@pytest.mark.usefixtures("little_work")
def test_an_older_model_that_the_screen_misses_still_excludes(log, monkeypatch):
    monkeypatch.setattr(matrix_search, "screen", lambda _sides, chosen, _suspect: (0.0 * chosen, 0 * chosen))
    log.add_strangers(60)
    log.add(OTHER, make(1))
    copy = log.add(OWNER, change(make(1), pad))
    found, summary = log.match(change(make(1) | {f"more.{at}": draw(at, ROWS, COLUMNS) for at in range(30)}, pad))
    assert summary.screened
    assert (found[copy].matching, found[copy].outcome) == (COUNT, "inconclusive")
    assert {why.reason for why in found[copy].excluded} == {"older"}


@pytest.mark.usefixtures("little_work")
@pytest.mark.extended
@pytest.mark.parametrize("is_late", [False, True])
def test_decoys_that_resemble_the_suspect_do_not_displace_the_model_that_excludes(log, is_late):
    log.add_strangers(30 * is_late)
    base = log.add(OTHER, change(make(1), pad))
    decoy = log.entries[log.add(OWNER, make(3) | change(make(1, 2), prune))]
    log.entries += [replace(decoy, index=decoy.index + 1 + number) for number in range(60)]
    copy = log.add(OWNER, change(make(1), prune))
    found, summary = log.match(change(tune(make(1), 9, 0.15), prune))
    assert summary.screened
    assert [(at, one.hits) for at, one in enumerate(found) if one.outcome == "linked"] == [(base, COUNT)]
    assert [(why.reason, why.index) for why in found[copy].excluded] == [("older", base)] * COUNT


@pytest.mark.usefixtures("little_work")
@pytest.mark.extended
def test_a_link_is_withheld_if_the_work_ran_out_before_an_older_match_was_complete(log):
    decoy = log.entries[log.add(OTHER, make(3) | change(make(2, 1), pad))]
    log.entries += [replace(decoy, index=1 + number) for number in range(40)]
    log.add(OWNER, make(1))
    suspect = make(1) | {"decoy": make(2, 1)["layers.0"]}
    found, whole = log.match(suspect)[0][-1], log.match(suspect, exhaustive=True)[0][-1]
    assert (found.outcome, [why.reason for why in found.excluded]) == ("inconclusive", ["screened"] * COUNT)
    assert "--exhaustive" in next(describe_reasons(found, SearchedLog("log", 42, b"", is_confirmed=True, authors={})))
    assert whole.outcome == "linked"


def test_a_link_is_withheld_if_its_sign_bits_were_not_compared_with_older_ones(log, monkeypatch):
    monkeypatch.setattr(shared_matrices, "WORK", 1)
    log.add(OTHER, make(2))
    log.add_strangers(20)
    log.add(OWNER, make(1))
    suspect = make(1) | {f"more.{name}": matrix for name, matrix in make(2).items()}
    found, whole = log.match(suspect)[0], log.match(suspect, exhaustive=True)[0]
    assert (found[0].outcome, found[-1].outcome, whole[-1].outcome) == ("linked", "inconclusive", "linked")


@pytest.mark.usefixtures("little_work")
def test_a_public_model_is_searched_in_full_in_a_screened_log(log):
    log.add_strangers(100)
    copy = log.add(OWNER, change(make(1), prune))
    found, _ = log.match(tune(make(1), 9, 0.15), public=[save(log.folder / "public.safetensors", make(1))])
    assert [why.reason for why in found[copy].excluded] == ["public"] * COUNT


@pytest.mark.extended
def test_many_relatives_are_excluded_without_comparing_every_pair(log, monkeypatch):
    monkeypatch.setattr(shared_matrices, "WORK", 1e-9)
    log.add(OTHER, make(1))
    for number in range(20):
        log.add(f"lab-{number}.test", tune(make(1), number + 1, 0.15))
    found, _ = log.match(make(1))
    assert [one.outcome for one in found] == ["linked"] + ["inconclusive"] * 20
    assert {why.index for one in found for why in one.excluded} == {0}
    assert (len(found[0].named), max(len(one.named) for one in found[1:])) == (20, 2)


def test_projections_go_to_a_temporary_file_and_a_failure_to_write_it_is_told(log, monkeypatch):
    monkeypatch.setattr(matrix_comparison, "SPOOLED_BYTES", 1)
    log.add(OWNER, make(1))
    assert log.match(change(make(1), prune))[0][0].hits == COUNT
    monkeypatch.setattr("tempfile.tempdir", str(log.folder / "absent"))
    with pytest.raises(OperatingError, match="IMPRINT-06"):
        log.match(make(1))


def test_a_watched_fingerprint_notices_fine_tunes_and_padded_copies(log):
    for weights in (make(1), tune(make(1), 9, 0.15), change(make(1), pad), make(2), make(1, rows=64, columns=64)):
        log.add(OWNER, weights)
    watched = WatchedFingerprint([*log.entries[0].matrices, *log.entries[0].matrices[:2]])
    assert [watched.compare(entry.matrices) for entry in log.entries[1:]] == [(6, 6), (6, 6), (0, 6), (0, 0)]


def test_the_matches_are_the_same_however_the_suspects_sides_are_grouped(log, monkeypatch):
    log.add(OWNER, make(1))
    suspect = change(tune(make(1), 9, 0.15), shuffle)
    (together,), _ = log.match(suspect)
    monkeypatch.setattr(matrix_search, "_PROJECTED", 4 * ROWS)
    (grouped,), _ = log.match(suspect)
    assert (grouped.hits, grouped.matches) == (COUNT, together.matches)
