"""`glasslog model diff` pairs weight matrices by content, and pairs none of unrelated models (K12)."""

import json
from collections import Counter
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from glasslog_artifacts.weights.logical_tensors import LogicalTensor
from glasslog_lab.detection.comparison import counterparts
from support.command_line import run_cli
from support.disguises import (
    DOWN,
    HEAD,
    KEY,
    QUERY,
    TABLE,
    UP,
    VALUE,
    Weights,
    disguise,
    load_weights,
    make_llama,
    save_llama,
    save_weights,
)
from support.quantized_vectors import load_layer, write_model
from support.weights_files import Given

BASE, OTHER = make_llama(), make_llama(1)
MATRICES = [name for name, values in BASE.items() if values.ndim == 2]
LAYERS = [name for name in MATRICES if name != TABLE]


class Models:
    """Writes models with a tokenizer, and compares them with the command."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.count = folder, 0

    def save(self, weights: Weights) -> Path:
        self.count += 1
        folder = save_llama(self.folder / str(self.count), BASE)
        save_weights(folder / "model.safetensors", weights)
        return folder

    def diff(self, first: Weights | Path, second: Weights | Path, *options: str) -> Any:
        paths = (model if isinstance(model, Path) else self.save(model) for model in (first, second))
        done = run_cli("model", "diff", *paths, "--no-cache", *options)
        assert (done.returncode, done.stderr) == (1, "")
        return done

    def pair(self, first: Weights | Path, second: Weights | Path) -> Any:
        text = self.diff(first, second, "--json").stdout
        return json.loads(text, parse_constant=pytest.fail)["pairing"]


@pytest.fixture
def models(tmp_path: Path) -> Models:
    return Models(tmp_path)


def hide(name: str) -> str:
    """Return a name that has nothing in common with the original."""
    return name.encode().hex()


def rename(weights: Weights) -> Weights:
    return {hide(name): values for name, values in weights.items()}


def tune(weights: Weights, noise: float = 0.02) -> Weights:
    random = np.random.default_rng(9)
    return {name: one + noise * random.standard_normal(one.shape, "f4") for name, one in weights.items()}


def list_names(found: Any) -> set[tuple[str, str]]:
    return {(pair["first"], pair["second"]) for pair in found["pairs"]}


@pytest.mark.extended
@pytest.mark.parametrize(
    ("names", "changes", "expected"),
    [
        ((), set(), MATRICES),
        (("permute-neurons",), {"reordered"}, MATRICES),
        (("pad",), {"resized"}, MATRICES),
        (("prune",), {"resized"}, MATRICES),
        (("permute",), {"reordered", "in another basis"}, MATRICES),
        (("permute", "rotate", "pad", "int4"), {"reordered", "in another basis", "resized"}, LAYERS),
    ],
)
def test_a_renamed_and_disguised_copy_pairs_in_either_order(
    models: Models, names: tuple[str, ...], changes: set[str], expected: list[str]
) -> None:
    copy = rename(disguise(tune(BASE), *names))
    found = models.pair(BASE, copy)
    assert list_names(found) == {(name, hide(name)) for name in expected}
    assert list_names(models.pair(copy, BASE)) == {(hide(name), name) for name in expected}
    assert {change for pair in found["pairs"] for change in pair["changes"]} == {"renamed", *changes}
    assert all(pair["cosine"] > 0.9 and pair["chance"] < 0.5 for pair in found["pairs"])


def test_transposed_and_fused_matrices_pair(models: Models) -> None:
    parts = [f"model.layers.0.{part}" for part in (QUERY, KEY, VALUE)]
    found = models.pair({"fused": np.concatenate([BASE[name] for name in parts]).T}, BASE)
    assert list_names(found) == {("fused", name) for name in parts}
    assert all(pair["changes"] == ["renamed", "transposed", "resized"] for pair in found["pairs"])
    assert (found["first"]["paired"], found["second"]["paired"], found["second"]["matrices"]) == (1, 3, 22)


def test_the_text_names_the_kept_layers_and_says_what_a_cosine_shows(models: Models) -> None:
    kept = {name.replace(".2.", ".1."): one for name, one in tune(BASE).items() if ".1." not in name}
    told = models.diff(BASE, kept).stdout
    assert "  first model: 15 of 22 paired, with 73.6 % of the matrices' parameters\n" in told
    assert "  second model: 15 of 15 paired, with 100.0 %" in told
    assert "  15 pairs: 7 renamed\n  cosines: median 0.98" in told
    assert "  layers: 0 -> 0, 2 -> 1\n" in told
    assert "It does not show who copied whom" in told


def test_a_repeated_layer_pairs_with_its_original(models: Models) -> None:
    deeper = BASE | {name.replace(".1.", ".3."): one for name, one in tune(BASE).items() if ".1." in name}
    assert ["model.layers.1", "model.layers.3"] in models.pair(BASE, deeper)["layers"]


@pytest.mark.extended
def test_unrelated_models_with_alike_token_tables_do_not_pair(models: Models) -> None:
    """One tokenizer makes trained tables nearly linear images of each other, and vectors share a few directions."""
    random = np.random.default_rng(2)
    spectrum = (0.9 ** np.arange(64)).astype("f4")
    first, second = (
        {name: one * spectrum if one.shape[-1] == 64 else one for name, one in model.items()} for model in (BASE, OTHER)
    )
    turn = np.linalg.qr(random.standard_normal((64, 64)))[0].astype("f4")
    first |= {TABLE: BASE[TABLE], HEAD: tune(BASE)[TABLE]}
    second = {name: one @ turn if one.shape[-1] == 64 else one for name, one in (second | {TABLE: BASE[TABLE]}).items()}
    found = models.pair(first, second)
    assert (found["pairs"], found["unaligned"], found["first"]["share"]) == ([], None, 0)
    assert found["rejected"]["cosine"] > 0.5  # a limit on the cosine alone would pair them
    told = models.diff(first, second).stdout
    assert "0 of 23 paired\n" in told
    assert "where chance gives" in told
    assert "This does not show that the models are unrelated" in told


def test_formulas_and_padding_that_unrelated_models_share_do_not_pair(models: Models) -> None:
    shared = {"zero": np.zeros((64, 64)), "eye": np.eye(64), "causal": np.tri(128)}
    first, second = (
        disguise(model, "pad") | shared | {f"near.{at}": np.eye(96) + 0.03 * random.standard_normal((96, 96))}
        for at, (model, random) in enumerate([(BASE, np.random.default_rng(3)), (OTHER, np.random.default_rng(4))])
    )
    found = models.pair(first, second)
    assert (found["pairs"], found["first"]["formulas"]) == ([], ["causal", "eye", "near.0", "zero"])


def test_a_fine_tune_with_a_new_head_is_not_read_again(models: Models, monkeypatch: pytest.MonkeyPatch) -> None:
    reads, read_rows, tuned = Counter[str](), LogicalTensor.read_rows, tune(BASE)

    def count(tensor: LogicalTensor, *arguments: Any) -> Any:
        reads[tensor.name] += 1
        return read_rows(tensor, *arguments)

    monkeypatch.setattr(LogicalTensor, "read_rows", count)
    found = models.pair(BASE | {"old": OTHER[TABLE][:40]}, tuned | {"new": OTHER[TABLE][40:80]})
    assert set(reads) == {"old", "new"}
    assert list_names(found) == {(name, name) for name in MATRICES}
    one, other = BASE[TABLE].ravel(), tuned[TABLE].ravel()
    cosine = pytest.approx(one @ other / np.linalg.norm(one) / np.linalg.norm(other), rel=1e-5)
    assert found["pairs"][0] == {
        "first": TABLE,
        "second": TABLE,
        "cosine": cosine,
        "changes": [],
        "chance": None,
        "lead": None,
    }


def test_tokens_pair_by_text_and_a_missing_map_is_reported(models: Models) -> None:
    turned = disguise(BASE, "rotate")
    folder = models.save(turned | {name: turned[name][::-1] for name in (TABLE, HEAD)})
    tokenizer = json.loads((folder / "tokenizer.json").read_text())
    tokenizer["model"]["vocab"] = {token: 599 - row for token, row in tokenizer["model"]["vocab"].items()}
    (folder / "tokenizer.json").write_text(json.dumps(tokenizer))
    assert list_names(models.pair(BASE, folder)) == {(name, name) for name in LAYERS}
    told = models.diff(BASE, {name: turned[name] for name in LAYERS}).stdout
    assert "can be missed: no token table was found" in told


def test_limits_are_reported(models: Models, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(counterparts, "SEARCHED_MAX", 10)
    monkeypatch.setattr(counterparts, "WIDTH_MAX", 63)
    found = models.pair(BASE, OTHER)
    assert len(found["first"]["unsearched"]) == 12
    assert all("self_attn" in name for name in found["first"]["unsearched"])
    assert found["unaligned"] == "a token table is more than 63 wide"


@pytest.mark.extended
@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("value", [np.nan, np.inf, 3e38, 1e-44])
def test_extreme_values_hide_no_other_matrix(models: Models, value: float) -> None:
    copy = disguise(BASE, "rotate")
    odd = [f"model.layers.0.{part}" for part in (UP, DOWN)]
    copy |= {name: np.sign(OTHER[name]) * np.float32(value) for name in odd}
    for found in (models.pair(BASE, copy), models.pair(copy, BASE)):
        assert list_names(found) == {(name, name) for name in LAYERS if name not in odd}


def test_a_packed_layer_pairs_with_its_values_or_is_reported_as_unreadable(models: Models) -> None:
    tensors, config = load_layer("gptq-4")
    packed = write_model(models.folder / "packed", tensors, config)
    plain = rename(load_weights(packed))
    assert list_names(models.pair(packed, plain)) == {("fc.weight", hide("fc.weight"))}
    (packed / "config.json").write_text("{")
    assert "0 of 0 paired; the tensor 'fc.weight' cannot be read" in models.diff(packed, plain).stdout


def test_pairing_can_be_turned_off(models: Models) -> None:
    for option in ("--no-pairing", "--no-distances"):
        found = models.diff(BASE, OTHER, option, "--json").json
        assert (found["pairing"], found["near"] is None) == (None, option == "--no-distances")


@pytest.mark.parametrize("suffix", ["", "_quantized"])
def test_unsigned_bytes_pair_without_their_zero_point(models: Models, suffix: str) -> None:
    """ONNX Runtime stores token tables in this way."""
    codes = {name + suffix: np.round(200 * BASE[name] + 110).astype("u1") for name in MATRICES}
    tensors = {name: Given("U8", one.shape, one.tobytes()) for name, one in codes.items()}
    found = models.pair(BASE, write_model(models.folder / "bytes", tensors, None))
    assert list_names(found) == {(name, name + suffix) for name in MATRICES}
    assert min(pair["cosine"] for pair in found["pairs"]) > 0.99


@pytest.mark.parametrize("layer", ["mlx-4", "nf4", "int8"])
def test_the_cosine_of_quantized_layers_is_that_of_their_values(models: Models, layer: str) -> None:
    tensors, config = load_layer(layer)
    codes = tensors["fc.weight"]
    changed = tensors | {"fc.weight": Given(codes.dtype, codes.shape, bytes(byte ^ 1 for byte in codes.data))}
    paths = write_model(models.folder / "a", tensors, config), write_model(models.folder / "b", changed, config)
    first, second = (load_weights(path)["fc.weight"] for path in paths)
    (stored,), (decoded,) = (models.pair(*both)["pairs"] for both in (paths, ({"a": first}, {"b": second})))
    assert (stored["cosine"], stored["chance"]) == (decoded["cosine"], decoded["chance"])


def test_packed_words_under_an_unknown_name_are_reported(models: Models) -> None:
    tensors, config = load_layer("mlx-8")
    packed = write_model(models.folder / "packed", {hide(name): one for name, one in tensors.items()}, config)
    assert list(models.pair(BASE, packed)["second"]["unreadable"]) == [hide("fc.weight")]


def test_small_matrices_that_an_architecture_initialises_alike_do_not_pair(models: Models) -> None:
    """Every row of Mamba's A_log starts as log(1), ..., log(16)."""
    random = np.random.default_rng(5)
    first, second = (
        model | {f"{at}.A_log": np.log(np.arange(1, 17)) + random.normal(0, 0.3, (128, 16)) for at in range(9)}
        for model in (make_llama(seed, tokens=2_000) for seed in (0, 1))
    )
    assert models.pair(first, second)["pairs"] == []


def test_the_text_names_no_empty_candidate_and_no_miss_if_all_pair(models: Models) -> None:
    layers = {name: BASE[name] for name in LAYERS}
    assert "best candidates" not in models.diff(layers, {name: 0 * one for name, one in layers.items()}).stdout
    assert "can be missed" not in models.diff(layers, rename(tune(layers))).stdout
