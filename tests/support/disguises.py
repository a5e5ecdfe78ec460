"""Ways to hide where a Llama-style model's weights came from, and a small model to try them on. NumPy only.

A disguise takes float32 arrays by name and returns new ones. To disguise a model's folder:

    PYTHONPATH=tests python -m support.disguises MODEL OUTPUT permute rotate int4 pad
"""

from __future__ import annotations

import argparse
import json
import shutil
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np

from glasslog_artifacts.weights.logical_tensors import find_logical_tensors
from glasslog_lab.derivation.rounding_bounds import round_to, to_bits

type Weights = dict[str, Any]
TABLE, HEAD, FINAL_NORM = "model.embed_tokens.weight", "lm_head.weight", "model.norm.weight"
GATE, UP, DOWN = "mlp.gate_proj.weight", "mlp.up_proj.weight", "mlp.down_proj.weight"
QUERY, KEY, VALUE, OUT = (f"self_attn.{letter}_proj.weight" for letter in "qkvo")
AFTER_NORM = {"input_layernorm.weight": (QUERY, KEY, VALUE), "post_attention_layernorm.weight": (GATE, UP)}


def make_llama(seed: int = 0, *, width: int = 64, neurons: int = 192, layers: int = 3, tokens: int = 600) -> Weights:
    """Random bfloat16 weights with four attention heads, two key-value heads and a tied output head."""
    random = np.random.default_rng(seed)
    shapes: dict[str, tuple[int, ...]] = {TABLE: (tokens, width), FINAL_NORM: (width,)}
    layer = {QUERY: (width, width), KEY: (width // 2, width), VALUE: (width // 2, width), OUT: (width, width)}
    layer |= {GATE: (neurons, width), UP: (neurons, width), DOWN: (width, neurons)}
    for at in range(layers):
        shapes |= {f"model.layers.{at}.{part}": shape for part, shape in layer.items()}
        shapes |= {f"model.layers.{at}.{norm}": (width,) for norm in AFTER_NORM}
    drawn = {name: random.standard_normal(shape, "f4") for name, shape in shapes.items()}
    return {name: round_to(0.1 * values + (values.ndim == 1), "BF16") for name, values in drawn.items()}


def save_weights(path: Path, weights: Mapping[str, Any], dtype: str = "F32") -> Path:
    """Write one safetensors file, a tensor at a time."""
    header: dict[str, object] = {"__metadata__": {"format": "pt"}}
    end, item = 0, to_bits(np.zeros(1), dtype).itemsize
    for name, values in weights.items():
        header[name] = {"dtype": dtype, "shape": values.shape, "data_offsets": [end, end := end + item * values.size]}
    text = json.dumps(header).encode()
    text += b" " * (-len(text) % 8)
    with path.open("wb") as file:
        file.write(len(text).to_bytes(8, "little") + text)
        file.writelines(to_bits(values, dtype).tobytes() for values in weights.values())
    return path


def load_weights(path: Path) -> Weights:
    tensors = find_logical_tensors(path).tensors
    return {name: np.concatenate([*one.read_rows()]).reshape(one.shape) for name, one in tensors.items()}


def list_tokens(count: int = 600) -> list[str]:
    return [f"\u2581w{at}" for at in range(count)]


def save_llama(folder: Path, weights: Weights, dtype: str = "BF16", *, like: Path | None = None) -> Path:
    """Write a folder that transformers loads, with the other files of ``like``, or else those of ``make_llama``."""
    folder.mkdir(parents=True)
    save_weights(folder / "model.safetensors", weights, dtype)
    if like is None:
        config = {"model_type": "llama", "num_attention_heads": 4, "num_key_value_heads": 2}
        vocabulary = {token: at for at, token in enumerate(list_tokens(len(weights[TABLE])))}
        split = {"type": "Metaspace", "replacement": "\u2581", "prepend_scheme": "always", "split": True}
        model = {"type": "WordLevel", "vocab": vocabulary, "unk_token": "\u2581w0"}
        tokenizer = {"version": "1.0", "added_tokens": [], "pre_tokenizer": split, "model": model}
        (folder / "tokenizer.json").write_text(json.dumps(tokenizer))
    else:
        config = json.loads((like / "config.json").read_text())
        for path in like.iterdir():
            if path.suffix in (".json", ".txt") and not path.name.endswith(".index.json"):
                shutil.copyfile(path, folder / path.name)
    config |= {
        "vocab_size": len(weights[TABLE]),
        "hidden_size": len(weights[FINAL_NORM]),
        "intermediate_size": len(weights[f"model.layers.0.{UP}"]),
        "num_hidden_layers": len(_list_layers(weights)),
        "tie_word_embeddings": HEAD not in weights,
    }
    (folder / "config.json").write_text(json.dumps(config))
    return folder


def write_llama(folder: Path, seed: int = 0, **sizes: int) -> Path:
    """Write ``make_llama`` in bfloat16, with a tokenizer and a configuration: 370 KB."""
    return save_llama(folder, make_llama(seed, **sizes))


def _list_layers(weights: Weights) -> list[str]:
    return [name.removesuffix(UP) for name in weights if name.endswith(UP)]


def _change_neurons(weights: Weights, change: Callable[[Any, Any, Any], Iterable[Any]]) -> Weights:
    """Replace each layer's gate, up and down matrices, all given and returned with one neuron per row."""
    changed = dict(weights)
    for layer in _list_layers(weights):
        gate, up, down = change(weights[layer + GATE], weights[layer + UP], weights[layer + DOWN].T)
        changed |= {layer + GATE: gate, layer + UP: up, layer + DOWN: down.T}
    return changed


def _change_stream(weights: Weights, change: Callable[[Any], Any]) -> Weights:
    """Change every tensor's side in the residual stream, which ``change`` gets as the last axis."""
    return {name: change(one.T).T if name.endswith((OUT, DOWN)) else change(one) for name, one in weights.items()}


def _change_matrices(weights: Weights, change: Callable[[str, Any], Any]) -> Weights:
    return {name: change(name, one) if one.ndim > 1 else one for name, one in weights.items()}


# --- Disguises that preserve the function ---------------------------------------------------------


def permute_neurons(weights: Weights, seed: int = 1) -> Weights:
    random = np.random.default_rng(seed)

    def shuffle(*matrices: Any) -> list[Any]:
        order = random.permutation(len(matrices[0]))
        return [matrix[order] for matrix in matrices]

    return _change_neurons(weights, shuffle)


def permute_residual(weights: Weights, seed: int = 2) -> Weights:
    order = np.random.default_rng(seed).permutation(len(weights[FINAL_NORM]))
    return _change_stream(weights, lambda one: one[..., order])


def permute(weights: Weights) -> Weights:
    """Permute both sides of the feed-forward matrices."""
    return permute_residual(permute_neurons(weights))


def rotate(weights: Weights, seed: int = 3) -> Weights:
    """Fold the norms' gains into the matrices after them, untie the head, rotate the stream, and round to bfloat16."""
    width = len(weights[FINAL_NORM])
    rotation = np.linalg.qr(np.random.default_rng(seed).standard_normal((width, width)))[0].astype("f4")
    folded = weights | {HEAD: weights.get(HEAD, weights[TABLE]) * weights[FINAL_NORM]}
    for layer in _list_layers(weights):
        for norm, parts in AFTER_NORM.items():
            folded |= {layer + part: weights[layer + part] * weights[layer + norm] for part in parts}
    return _change_stream(folded, lambda one: round_to(one @ rotation, "BF16") if one.ndim > 1 else np.ones_like(one))


def scale(weights: Weights, seed: int = 4) -> Weights:
    """Scale each channel and neuron by a power of two from 1/4 to 4, and its counterpart by the inverse."""
    random = np.random.default_rng(seed)

    def draw(*shape: int) -> Any:
        return random.choice(np.array([0.25, 0.5, 1, 2, 4], "f4"), shape)

    scaled = _change_neurons(weights, lambda gate, up, down: (gate, up * (by := draw(len(up), 1)), down / by))
    for layer in _list_layers(weights):
        for norm, parts in AFTER_NORM.items():
            factors = draw(len(weights[FINAL_NORM]))
            scaled |= {layer + part: scaled[layer + part] * factors for part in parts}
            scaled[layer + norm] = scaled[layer + norm] / factors
    return scaled


def pad(weights: Weights, count: int = 1) -> Weights:
    """Add zero neurons to each layer."""
    return _change_neurons(weights, lambda *matrices: (np.pad(one, ((0, count), (0, 0))) for one in matrices))


# --- Lossy disguises ------------------------------------------------------------------------------


def permute_sides(weights: Weights, tokens: int) -> Weights:
    """Permute every side of every matrix by its length, except the side with the tokens. Any family will do."""

    def shuffle(_name: str, tensor: Any) -> Any:
        for axis, length in enumerate(tensor.shape):
            if length != tokens:
                tensor = tensor.take(np.random.default_rng(length).permutation(length), axis)
        return tensor

    return _change_matrices(weights, shuffle)


def prune(weights: Weights, share: float = 1 / 24) -> Weights:
    """Remove each layer's weakest neurons."""

    def remove(gate: Any, up: Any, down: Any) -> list[Any]:
        strength = np.linalg.norm(up, axis=1) * np.linalg.norm(down, axis=1)
        kept = np.sort(strength.argsort()[round(share * len(up)) :])
        return [gate[kept], up[kept], down[kept]]

    return _change_neurons(weights, remove)


def quantize(weights: Weights, bits: int) -> Weights:
    """Round to the nearest signed integer of ``bits``, with a scale for each 32 values of a row. Any family will do."""

    def round_groups(_name: str, tensor: Any) -> Any:
        rows = tensor.reshape(len(tensor), -1)
        groups = np.pad(rows, ((0, 0), (0, -rows.shape[1] % 32))).reshape(-1, 32)
        step = np.abs(groups).max(axis=1, keepdims=True).clip(1e-30) / (2 ** (bits - 1) - 1)
        return (np.round(groups / step) * step).reshape(len(rows), -1)[:, : rows.shape[1]].reshape(tensor.shape)

    return _change_matrices(weights, round_groups)


def randomize_table(weights: Weights, seed: int = 5) -> Weights:
    drawn = np.random.default_rng(seed).standard_normal(weights[TABLE].shape, "f4")
    return weights | {TABLE: drawn * weights[TABLE].std()}


def merge(weights: Weights, other: Weights, share: float = 0.5) -> Weights:
    """Average two models in bfloat16, giving the first this share."""
    return {name: round_to(other[name] + share * (one - other[name]), "BF16") for name, one in weights.items()}


def interleave(weights: Weights, other: Weights, seed: int = 6) -> Weights:
    """Take each weight from one of two models at random."""
    random = np.random.default_rng(seed)
    return _change_matrices(weights, lambda name, one: np.where(random.integers(2, size=one.shape), one, other[name]))


def minority_vote(first: Weights, second: Weights, third: Weights) -> Weights:
    """Take each weight from the copy in which it is furthest from the other two."""

    def vote(name: str, one: Any) -> Any:
        low, middle, high = np.sort([one, second[name], third[name]], axis=0)
        return np.where(middle - low > high - middle, low, high)

    return _change_matrices(first, vote)


def keep_low_rank(weights: Weights, base: Weights, rank: int, seed: int = 7) -> Weights:
    """Add to ``base`` a low-rank approximation of the difference, as the extraction of a LoRA adapter does."""
    random = np.random.default_rng(seed)

    def approximate(name: str, one: Any) -> Any:
        change = one - base[name]
        sketch = change @ random.standard_normal((one.shape[1], rank), "f4")
        basis = np.linalg.qr(change @ (change.T @ sketch))[0]
        return round_to(base[name] + basis @ (basis.T @ change), "BF16")

    return _change_matrices(weights, approximate)


DISGUISES: dict[str, Callable[[Weights], Weights]] = {
    "permute": permute,
    "permute-neurons": permute_neurons,
    "permute-residual": permute_residual,
    "rotate": rotate,
    "scale": scale,
    "pad": pad,
    "prune": prune,
    "int8": partial(quantize, bits=8),
    "int4": partial(quantize, bits=4),
    "random-table": randomize_table,
}


def disguise(weights: Weights, *names: str) -> Weights:
    """Apply some of ``DISGUISES`` in order."""
    for name in names:
        weights = DISGUISES[name](weights)
    return weights


def disguise_folder(model: Path, output: Path, *names: str) -> Path:
    """Write a disguised copy of a model's folder, in float32 so that saving it rounds nothing."""
    return save_llama(output, disguise(load_weights(model), *names), "F32", like=model)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Write a disguised copy of a Llama-style model's folder.")
    parser.add_argument("model", type=Path)
    parser.add_argument("output", type=Path)
    parser.add_argument("disguises", nargs="+", choices=DISGUISES)
    given = parser.parse_args()
    disguise_folder(given.model, given.output, *given.disguises)
