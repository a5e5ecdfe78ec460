"""Imprints of weights: a changed copy is found, and no innocent is (specs/protocol/fingerprint.md)."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import numpy as np
import pytest

from glasslog.detection.finding_text import describe_grade
from glasslog.detection.grading import recompute_grade
from glasslog.encoding.statement import Statement, encode_statement
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.model_files import OpenFile
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.fingerprint.attestations import (
    LoggedFingerprint,
    LoggedFingerprints,
    make_fingerprint_attestation,
    read_logged,
)
from glasslog_lab.detection.fingerprint.extraction import (
    PUBLIC,
    SEALED,
    MatrixSigns,
    ModelFingerprint,
    compute_fingerprint,
)
from glasslog_lab.detection.fingerprint.findings import (
    SearchedLog,
    Suspect,
    describe_exclusions,
    describe_outcome,
    make_findings,
)
from glasslog_lab.detection.fingerprint.model_matching import ModelMatch, match_weights
from glasslog_lab.detection.fingerprint.significance import MATCH, compare_signs, sidak_correction
from glasslog_lab.detection.fingerprint.simhash import EPOCH, choose, count_signs, read_signs
from support.fingerprint_models import LAYERS, OTHER, OWNER, Weights, draw, make_model, quantise, save
from support.weights_files import (
    Given,
    make_gguf,
    make_hdf5,
    make_safetensors,
    make_state_dict,
    make_torch_zip,
    onnx_of,
    tensor_opcodes,
    torch_zip_of,
)


class Log:
    """The imprints of a log, in the order in which they are stated."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.entries = list[LoggedFingerprint]()

    def add(self, author: str, weights: Weights, *, first: Weights | None = None, dimensions: int = PUBLIC) -> None:
        made = compute_fingerprint(
            save(self.folder / f"model-{len(self.entries)}.safetensors", weights), dimensions=dimensions
        )
        self.state(author, make_fingerprint_attestation(made, made.measured.name))
        if first is not None:
            like = {one.name for one in made.matrices}
            begun = compute_fingerprint(save(self.folder / "first.safetensors", first), like=like)
            self.state(author, make_fingerprint_attestation(made, made.measured.name, begun))

    def add_by_hand(self, author: str, weights: Weights) -> None:
        """State an imprint as another program might: of every matrix, formulas among them."""
        path = save(self.folder / "by-hand.safetensors", weights)
        matrices = list[MatrixSigns]()
        for one in weights.values():
            rows, columns = one.shape
            sides = [side[choose(EPOCH, len(side))] for side in (one, one.T)]
            first, second = (read_signs(side, EPOCH, count_signs(side.shape[1], PUBLIC)) for side in sides)
            matrices.append(MatrixSigns(rows, columns, (first, second)))
        measured = measure(path)
        made = ModelFingerprint(measured, measured.content_root or b"", matrices, {}, PUBLIC)
        self.state(author, make_fingerprint_attestation(made, "by hand"))

    def state(self, author: str, statement: Statement) -> None:
        entry = read_logged(statement, 10 + len(self.entries), author)
        assert entry is not None
        self.entries.append(entry)

    def trace(self, weights: Weights | Path, **how: Any) -> list[ModelMatch]:
        """Return what a suspect has in common with each imprint, the owner's last."""
        path = weights if isinstance(weights, Path) else save(self.folder / "suspect.safetensors", weights)
        trained, initial = ([one for one in self.entries if (one.first is None) is known] for known in (True, False))
        imprints = LoggedFingerprints(trained, initial, 0)
        return match_weights(path, imprints, show=lambda _: nullcontext(lambda _: None), **how)[1]

    def tell(self, traced: ModelMatch) -> list[str]:
        authors = {one.index: one.author for one in self.entries}
        searched, suspect = (
            SearchedLog("log", 99, bytes(32), True, authors),
            Suspect("suspect", b"\1" * 32, "An Institute"),
        )
        (said,) = make_findings([traced], searched, suspect)
        assert not {"taken", "stolen", "distilled from"} & set(str(said).lower().split())
        assert GradedFinding.read(said).grade in ("lead", "nothing")
        return [describe_outcome(traced), *describe_exclusions(traced, searched, suspect)]


@pytest.fixture
def log(tmp_path: Path) -> Log:
    return Log(tmp_path)


# --- what is found ------------------------------------------------------------------------------------


CHANGES: dict[str, Callable[[Any], Any]] = {
    "none": lambda one: one,
    "int8": quantise(8),
    "int4": quantise(4),
    "int3": quantise(3),
    "pruned by 80 %": lambda one: np.where(np.abs(one) < np.quantile(np.abs(one), 0.8), 0, one),
    "noise as large as itself": lambda one: one + draw(1, *one.shape),
    "merged half and half": lambda one: (one + draw(2, *one.shape)) / 2,
    "turned over": lambda one: one.T,
    "another scale and sign of some rows": lambda one: one * np.linspace(0.5, 4, len(one))[:, None],
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_changed_copy_is_found(log: Log, change: str) -> None:
    """F4: all matrices match, and the words leave open what a common start would explain."""
    model = make_model(1)
    log.add(OWNER, model)
    (traced,) = log.trace({f"other.{name}": CHANGES[change](one) for name, one in model.items()})
    assert (traced.outcome, traced.hits, traced.left) == ("linked", LAYERS, LAYERS)
    assert log.tell(traced)[0].startswith(
        "8 of 8 matrices indicate a common origin or shared initialisation with model-0.safetensors"
    )


def test_shuffled_rows_are_found_with_the_signs_of_a_sealed_imprint(log: Log) -> None:
    model = make_model(1)
    log.add(OWNER, model, dimensions=SEALED)
    order = np.random.default_rng(5).permutation(256)
    (traced,) = log.trace({name: quantise(4)(one)[order] for name, one in model.items()})
    assert (traced.outcome, traced.hits) == ("linked", LAYERS)


def test_a_quarter_of_a_merge_is_found_with_the_signs_of_a_sealed_imprint(log: Log) -> None:
    model = make_model(1)
    log.add(OWNER, model, dimensions=SEALED)
    (traced,) = log.trace({name: one / 4 + 3 * draw(3) / 4 for name, one in model.items()})
    assert (traced.outcome, traced.hits) == ("linked", LAYERS)


@pytest.mark.parametrize(("suffix", "write"), [("gguf", make_gguf), ("onnx", onnx_of), ("pt", torch_zip_of)])
def test_another_format_with_other_names_is_found(log: Log, suffix: str, write: Callable[[Any], bytes]) -> None:
    model = make_model(1)
    log.add(OWNER, model)
    renamed = {f"blk.{9 - at}": one for at, one in enumerate(model.values())}
    (traced,) = log.trace(save(log.folder / f"again.{suffix}", renamed, write))
    assert (traced.outcome, traced.hits) == ("linked", LAYERS)


def test_what_lies_beside_a_model_for_another_framework_is_not_compared(log: Log, tmp_path: Path) -> None:
    """The finding names the content root of the model, and a copy that nobody brought up to date is none of it (K8)."""
    log.add(OWNER, make_model(1))
    (folder := tmp_path / "folder").mkdir()
    save(folder / "tf_model.h5", {f"old.{name}": one for name, one in make_model(1).items()}, make_hdf5)
    assert log.trace(folder)[0].outcome == "linked"
    save(folder / "weights.safetensors", make_model(2))
    assert log.trace(folder)[0].outcome == "not-linked"


@pytest.mark.parametrize("kind", ["Q8_0", "Q4_0"])
def test_a_copy_in_quantised_blocks_is_found(log: Log, kind: str) -> None:
    """As llama.cpp distributes models."""
    gguf = pytest.importorskip("gguf")
    model = make_model(1)
    log.add(OWNER, model)
    path, quantised = log.folder / "blocks.gguf", gguf.GGMLQuantizationType[kind]
    writer = gguf.GGUFWriter(path, "llama")
    for at, one in enumerate(model.values()):
        writer.add_tensor(f"blk.{at}.ffn_up.weight", gguf.quants.quantize(one, quantised), raw_dtype=quantised)
    for step in (writer.write_header_to_file, writer.write_kv_data_to_file, writer.write_tensors_to_file, writer.close):
        step()
    (traced,) = log.trace(path)
    assert (traced.outcome, traced.hits) == ("linked", LAYERS)
    assert len(compute_fingerprint(path).matrices) == LAYERS


def test_strangers_have_nothing_in_common(log: Log) -> None:
    log.add(OWNER, make_model(1), dimensions=SEALED)
    (traced,) = log.trace(make_model(2))
    assert (traced.outcome, traced.compared, traced.matching) == ("not-linked", LAYERS, 0)


# --- who is innocent ----------------------------------------------------------------------------------


def test_strangers_who_learned_the_same_words_match_no_better_than_others() -> None:
    """F4: rows mean the same in both, in other directions, and a few meanings weigh more than all others.

    Over the rows alone, z would have a deviation of 3 here, and every embedding would be a lottery ticket.
    """
    waves = np.arange(512)[:, None] * np.arange(1, 9) * np.pi / 512
    words = np.random.default_rng(1).standard_normal((512, 100)) * np.arange(1, 101) ** -1.5
    positions = np.hstack([np.sin(waves), np.cos(waves)]) / np.tile(np.arange(1, 9), 2)
    for meanings in (words, positions):
        chance, found = np.random.default_rng(2), list[float]()
        for _ in range(60):
            sides = (meanings @ chance.standard_normal((meanings.shape[1], 256)) for _ in range(2))
            found.append(compare_signs(*(read_signs(one[choose(EPOCH, 512)], EPOCH, 64) for one in sides)))
        assert np.std(found) < 1.5
        assert max(found) < 5


def test_short_rows_that_mean_the_same_are_no_common_origin(log: Log) -> None:
    """F4: rows of 16 to 31 numbers give one sign. Where one meaning outweighs all others, half of them would match."""

    def learn(seed: int) -> Weights:
        meanings = [draw(at, 512, 1) for at in range(12)]  # of the rows, as of the same words
        return {f"{at}": one @ draw(99 * seed + at, 1, 20) for at, one in enumerate(meanings)}

    log.add(OWNER, learn(1))
    (traced,) = log.trace(learn(2))
    assert (traced.outcome, traced.matching) == ("not-linked", 0)


def test_the_same_default_seed_is_a_common_start_and_no_more(log: Log) -> None:
    """F8: nobody who began from the same seed is said to be of common origin."""
    first = make_model(42)
    stranger = make_model(2, first=first)
    log.add(OWNER, make_model(1, first=first))
    (traced,) = log.trace(stranger)
    assert " common origin or shared initialisation " in log.tell(traced)[0]
    log.entries.clear()
    log.add(OWNER, make_model(1, first=first), first=first)
    (traced,) = log.trace(stranger)
    assert (traced.outcome, traced.matching, traced.left) == ("inconclusive", LAYERS, 0)
    assert "8 excluded: they share initial weights" in log.tell(traced)[1]


def test_how_seldom_strangers_are_linked_is_told_with_which_they_were(log: Log) -> None:
    """F10: these two are strangers, and such ones are linked every time. The rate is of others."""
    first = make_model(42)
    log.add(OWNER, make_model(1, first=first))
    searched, suspect = SearchedLog("log", 99, bytes(32), True, {}), Suspect("suspect", b"\1" * 32, "An Institute")
    (statement,) = make_findings(log.trace(make_model(2, first=first)), searched, suspect)
    said = GradedFinding.read(statement)
    (rate,) = [line for line in describe_grade(said, recompute_grade(said)) if "at most 1 %" in line]
    assert "small digit classifiers" in rate
    assert "any shared initialisation or shared part recorded in the log" in rate


def test_first_weights_rebuilt_from_random_bits_strike_nothing(log: Log) -> None:
    first = make_model(42)
    model = make_model(1, first=first)
    log.add(OWNER, model, first=first)
    begun = log.entries[1].first
    assert begun is not None
    quantised = {name: quantise(4)(one) for name, one in model.items()}
    assert log.trace(quantised)[0].outcome == "inconclusive"
    again = log.folder / "first.safetensors"
    (traced,) = log.trace(quantised, rebuilt=again, committed={(OWNER, begun)})
    assert log.tell(traced)[0].startswith("8 of 8 matrices indicate a common origin with model-0")
    assert log.trace(quantised, rebuilt=again, committed={(OTHER, begun)})[0].outcome == "inconclusive"


def test_first_weights_that_a_model_does_not_resemble_are_not_believed(log: Log) -> None:
    """Else an owner could name others, and strangers with its seed would be of common origin."""
    first = make_model(42)
    log.add(OWNER, make_model(1, first=first), first=make_model(7))
    (traced,) = log.trace(make_model(2, first=first))
    assert " common origin or shared initialisation " in log.tell(traced)[0]


def test_the_trained_weights_are_not_taken_for_the_first_ones(log: Log) -> None:
    """Else every copy would have its start in common with the model, for ever."""
    with pytest.raises(OperatingError, match=r"IMPRINT-05 .* are identical to its trained weights"):
        log.add(OWNER, make_model(1), first=make_model(1))


def test_first_weights_that_are_true_in_part_rule_out_no_common_start(log: Log) -> None:
    """F8: else an owner could hide the start that it shares with strangers, but for three matrices."""
    first = make_model(42)
    told = {**make_model(7), **{f"layers.{at}.weight": first[f"layers.{at}.weight"] for at in range(3)}}
    log.add(OWNER, make_model(1, first=first), first=told)
    (traced,) = log.trace(make_model(2, first=first))
    assert (traced.outcome, traced.left) == ("linked", LAYERS - 3)
    assert " common origin or shared initialisation " in log.tell(traced)[0]


def test_rebuilt_weights_have_to_be_those_that_the_model_began_from(log: Log) -> None:
    """F8: not only by the root that the owner stated beside the signs of others."""
    first, model = make_model(42), make_model(1, first=make_model(42))
    log.add(OWNER, model)
    made, begun = (compute_fingerprint(save(log.folder / "any.safetensors", one)) for one in (model, first))
    rebuilt = save(log.folder / "rebuilt.safetensors", make_model(7))
    root = measure(rebuilt).content_root or b""
    log.state(OWNER, make_fingerprint_attestation(made, "model", replace(begun, root=root)))
    (traced,) = log.trace(make_model(2, first=first), rebuilt=rebuilt, committed={(OWNER, root)})
    assert traced.outcome == "inconclusive"


def test_models_begun_at_the_identity_share_a_formula(log: Log) -> None:
    def begin(seed: int) -> Weights:
        return {f"{at}": np.eye(256, dtype="<f4") + 0.05 * draw(10 * seed + at, 256, 256) for at in range(LAYERS)}

    with pytest.raises(OperatingError, match="IMPRINT-01"):
        log.add(OWNER, begin(1))
    log.add_by_hand(OWNER, begin(1))
    (traced,) = log.trace(begin(2))
    assert (traced.outcome, traced.matching, traced.left) == ("inconclusive", LAYERS, 0)
    assert log.tell(traced)[1] == "8 excluded: unrelated models also share the identity"


def test_convolutions_begun_at_the_identity_share_a_formula(log: Log) -> None:
    """F6: as `torch.nn.init.dirac_` has them; each width of a network is another matrix."""

    def begin(seed: int) -> Weights:
        model = dict[str, Any]()
        for width in (32, 64, 128, 256):
            model[f"{width}"] = 0.02 * draw(seed + width, width, width * 9).reshape(width, width, 3, 3)
            model[f"{width}"][np.arange(width), np.arange(width), 1, 1] += 1
        return model

    log.add_by_hand(OWNER, {name: one.reshape(len(one), -1) for name, one in begin(1).items()})
    (traced,) = log.trace(begin(2))
    assert (traced.outcome, traced.left) == ("inconclusive", 0)
    assert "4 excluded: unrelated models also share the identity" in log.tell(traced)


def list_formulas() -> dict[str, Any]:
    row, column = np.indices((256, 128), float)
    angle = row * 1e4 ** (-(column // 2) / 64)
    frequency = 2 * np.pi * (row % 128) * column / 128
    position = np.arange(256)[:, None] * 5e5 ** (-(np.arange(128) % 64) / 64)
    hadamard = np.ones((1, 1))
    while len(hadamard) < 256:
        hadamard = np.block([[hadamard, hadamard], [hadamard, -hadamard]])
    return {
        "a triangle": np.triu(np.ones((256, 256))),
        "sinusoids": np.where(column % 2 == 0, np.sin(angle), np.cos(angle)),
        "a Fourier basis": np.where(row < 128, np.cos(frequency), -np.sin(frequency)) * np.hanning(129)[:-1],
        "a Hadamard matrix": hadamard,
        "sinusoids of Llama 3": np.cos(position),
        "a constant": np.full((256, 128), 0.02),
    }


@pytest.mark.extended
@pytest.mark.parametrize("formula", list_formulas())
def test_a_formula_saved_in_every_head_is_struck(log: Log, formula: str) -> None:
    """F6: as a tutorial saves a mask for each head."""
    made = list_formulas()[formula]
    saved = {f"heads.{at}": made for at in range(6)}
    log.add(OWNER, {**make_model(1), **saved})
    assert {one.rows * one.columns for one in log.entries[0].matrices} == {256 * 128}
    assert len(log.entries[0].matrices) == LAYERS  # no place was lost to it
    log.entries.clear()
    log.add_by_hand(OWNER, {**make_model(1), **saved})
    (traced,) = log.trace({**make_model(2), **saved})
    assert traced.outcome == "not-linked"
    if formula != "a constant":  # which matches nothing to begin with
        name = formula.partition(" of ")[0]
        assert f"6 excluded: unrelated models also share {name}" in log.tell(traced)


def test_spectrograms_saved_within_are_struck(log: Log) -> None:
    """F6: as libraries for sound keep them, cosines and sines apart, for several lengths of a window."""
    saved = dict[str, Any]()
    for length in (256, 512, 1024):
        angle = 2 * np.pi * np.arange(length // 2 + 1)[:, None] * np.arange(length) / length
        window = np.hanning(length + 1)[:-1]
        saved |= {f"real.{length}": np.cos(angle) * window, f"imag.{length}": -np.sin(angle) * window}
    log.add_by_hand(OWNER, {**make_model(1), **saved})
    (traced,) = log.trace({**make_model(2), **saved})
    assert (traced.outcome, traced.matching, traced.left) == ("not-linked", 6, LAYERS)


def test_a_public_encoder_saved_within_is_struck(log: Log) -> None:
    """F7: by its imprint where that is older, or by its weights at hand."""
    encoder = make_model(9)
    heads = [{f"head.{at}": draw(1000 * seed + at) for at in range(4)} for seed in (1, 2)]
    log.add(OTHER, encoder)
    log.add(OWNER, {**encoder, **heads[0]})
    suspect = {**encoder, **heads[1]}
    traced = log.trace(suspect)[1]
    assert (traced.outcome, traced.matching, traced.left, traced.hits) == ("not-linked", 8, 4, 0)
    assert (
        "8 excluded: model-0.safetensors (log index 10), logged earlier by lab-2.example, has them too"
        in log.tell(traced)[1]
    )
    del log.entries[0]
    assert log.trace(suspect)[0].outcome == "linked"
    (traced,) = log.trace(suspect, public=[save(log.folder / "public.safetensors", encoder)])
    assert (traced.outcome, traced.left) == ("not-linked", 4)
    assert log.trace({**encoder, **heads[0]}, public=[log.folder / "public.safetensors"])[0].outcome == "linked"


def test_who_shuffles_a_public_model_has_nothing_on_its_users(log: Log) -> None:
    """F7: its rows are then in other places than in the older imprint, but the suspect has them all the same."""
    public = make_model(9)
    log.add(OTHER, public, dimensions=SEALED)
    order = np.random.default_rng(5).permutation(256)
    log.add(OWNER, {name: one[order] for name, one in public.items()}, dimensions=SEALED)
    traced = log.trace({name: quantise(4)(one) for name, one in public.items()})
    assert [(one.outcome, one.matching) for one in traced] == [("linked", LAYERS), ("inconclusive", LAYERS)]
    assert "8 excluded: model-0.safetensors (log index 10), logged earlier" in log.tell(traced[1])[1]


def test_what_an_older_imprint_has_no_room_for_is_struck_too(log: Log) -> None:
    """F7: sisters of a base with 36 matrices, of which its imprint shows 24."""
    base = make_model(9, 36)
    log.add(OTHER, base)
    log.add(OWNER, {name: one for at, (name, one) in enumerate(base.items()) if at % 3})
    traced = log.trace({name: quantise(4)(one) for name, one in base.items()})[1]
    assert (traced.outcome, traced.left) == ("inconclusive", 0)
    assert any("may have them too" in line for line in log.tell(traced))


def test_two_fine_tunes_of_one_base_name_the_base(log: Log) -> None:
    base = make_model(9)
    log.add(OTHER, base)
    log.add(OWNER, make_model(1, first=base))
    traced = log.trace(make_model(2, first=base))
    assert [one.outcome for one in traced] == ["linked", "inconclusive"]
    assert "common origin or shared initialisation with model-0" in log.tell(traced[0])[0]
    assert "may derive from it" in log.tell(traced[1])[1]


def test_a_younger_third_is_named_and_not_struck(log: Log) -> None:
    """It may be a copy itself, logged to spoil the proof."""
    model = make_model(1)
    log.add(OWNER, model)
    log.add(OTHER, {name: quantise(4)(one) for name, one in model.items()})
    traced = log.trace({name: quantise(3)(one) for name, one in model.items()})[0]
    assert (traced.outcome, traced.hits) == ("linked", LAYERS)
    assert "model-1.safetensors (log index 11) by lab-2.example also matches the fingerprint" in log.tell(traced)[1]


def test_an_older_model_of_the_same_author_is_named(log: Log) -> None:
    """Who built on the owner's public base has nothing of the private model that the owner made of it."""
    base = make_model(9)
    log.add(OWNER, base)
    log.add(OWNER, make_model(1, first=base))
    traced = log.trace(make_model(2, first=base))[1]
    assert traced.outcome == "linked"
    assert "model-0.safetensors (log index 10), logged earlier by the same author, also matches" in log.tell(traced)[1]


def test_a_matrix_counts_once(log: Log) -> None:
    shared = draw(5)
    log.add_by_hand(OWNER, {f"{at}": shared for at in range(6)} | {"x": draw(6), "y": draw(7)})
    (traced,) = log.trace({"only": shared, "a": draw(8), "b": draw(9)})
    assert (traced.outcome, traced.matching, traced.left, traced.hits) == ("not-linked", 6, 3, 1)


# --- the fingerprint ----------------------------------------------------------------------------------


def test_content_root_and_imprint_are_of_one_reading(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """F2."""
    path = save(tmp_path / "model.safetensors", make_model(1, 40))
    read = [0]

    def count(name: str, length: Callable[[Any], int]) -> None:
        whole = getattr(OpenFile, name)

        def reading(self: OpenFile, *arguments: Any) -> Any:
            found = whole(self, *arguments)
            read[0] += length(found)
            return found

        monkeypatch.setattr(OpenFile, name, reading)

    count("read_at", len)
    count("read_into", int)
    made = compute_fingerprint(path)
    assert path.stat().st_size <= read[0] < 1.1 * path.stat().st_size
    assert made.root == measure(path).content_root
    assert len(made.matrices) == 24


@pytest.mark.parametrize("dimensions", [PUBLIC, SEALED])
def test_a_statement_holds_it(tmp_path: Path, dimensions: int) -> None:
    model = {
        f"{at}.{kind}": draw(at, *shape) for at in range(12) for kind, shape in enumerate([(1024, 100), (64, 1040)])
    }
    made = compute_fingerprint(save(tmp_path / "model.safetensors", model), dimensions=dimensions)
    statement = make_fingerprint_attestation(made, "model")
    assert len(encode_statement(statement)) < 60_000
    entry = read_logged(statement, 1, OWNER)
    assert entry is not None
    for one, other in zip(entry.matrices, made.matrices, strict=True):
        assert all((a == b).all() for a, b in zip(one.signs, other.signs, strict=True))
        assert max(side.shape[1] for side in one.signs) <= 64
        if dimensions == PUBLIC:  # F2: a row of fewer than 1,024 numbers shows a sixteenth as many signs
            assert [side.shape[1] for side in one.signs] == [min(64, one.columns // 16), min(64, one.rows // 16)]


def test_what_strangers_log_as_an_imprint_stops_nobody(log: Log) -> None:
    log.add(OWNER, make_model(1))
    made = compute_fingerprint(log.folder / "model-0.safetensors")
    said = make_fingerprint_attestation(made, "model")
    wrong = {"signs": "AAAA", "matrices": [{"rows": 1 << 40, "columns": 7}], "dimensions": 0, "method": "matrices-v9"}
    for member, value in wrong.items():
        changed: Any = {**said, "predicate": {**cast("dict[str, Any]", said["predicate"]), member: value}}
        WeightFingerprint.read(changed)
        assert read_logged(changed, 1, OTHER) is None


def test_one_memory_under_two_names_and_shapes_counts_once(log: Log) -> None:
    model = make_model(1)
    opcodes, storages = make_state_dict({name: Given("F32", (256, 128), one.tobytes()) for name, one in model.items()})
    opcodes["tied"] = tensor_opcodes("F32", "0", 256 * 128, 0, (128, 256), (256, 1))
    (log.folder / "tied.pt").write_bytes(make_torch_zip(opcodes, storages))
    made = compute_fingerprint(log.folder / "tied.pt")
    assert {(one.rows, one.columns) for one in made.matrices} <= {(256, 128), (128, 256)}
    log.state(OWNER, make_fingerprint_attestation(made, "tied"))
    (traced,) = log.trace(log.folder / "tied.pt")
    assert (traced.hits, traced.left) == (LAYERS, LAYERS)


def test_numbers_that_are_none_stop_nobody(log: Log) -> None:
    model = make_model(1)
    log.add(OWNER, model)
    odd = {name: one.copy() for name, one in model.items()}
    for at, one in enumerate(odd.values()):
        one[at, at] = (np.nan, np.inf, -np.inf, 3e38)[at % 4]
    (traced,) = log.trace(odd)
    assert traced.outcome == "linked"
    assert log.trace({name: np.full_like(one, np.nan) for name, one in model.items()})[0].matching == 0


def test_a_name_of_many_digits_stops_nobody(log: Log) -> None:
    model = {f"{name}.{'9' * 5000}": one for name, one in make_model(1).items()}
    log.add(OWNER, model)
    assert log.trace(model)[0].outcome == "linked"


def test_too_few_matrices_are_refused(tmp_path: Path) -> None:
    path = save(tmp_path / "small.safetensors", {"a": draw(1), "b": draw(2), "c": draw(3, 8, 8)})
    with pytest.raises(OperatingError, match=r"IMPRINT-01 .* has 2 matrices suitable for a fingerprint, but 3 are"):
        compute_fingerprint(path)
    packed = {f"{at}.qweight": Given("I32", (256, 128), draw(at).tobytes()) for at in range(8)}
    (tmp_path / "packed.safetensors").write_bytes(make_safetensors(packed))
    with pytest.raises(OperatingError, match="its tensors have the types I32"):
        compute_fingerprint(tmp_path / "packed.safetensors")


def test_the_best_of_many_is_worth_less() -> None:
    assert sidak_correction(6.5, 1) == 6.5
    assert 5.5 < sidak_correction(6.5, 100) < 6.0
    assert sidak_correction(40, 1000) > 39
    assert abs(sidak_correction(1.0, 50)) > 1  # the best of fifty is as a rule higher
    signs = np.random.default_rng(1).random((48, 64)) > 0.5
    assert compare_signs(signs, signs) > 5 * MATCH
