"""Measure the fingerprint test's false-positive and detection rates on many small digit classifiers.

No model is used in two pairs, so pairs are independent. The unrelated pairs are the hardest honest cases: the same
architecture, with the same data order, the same initial weights or a shared encoder.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import cache, partial
from hashlib import sha256
from itertools import count, islice, pairwise
from pathlib import Path
from time import process_time

import numpy as np

from glasslog.detection.overlap.confidence_interval import WHOLE, bound_share
from glasslog_artifacts.weights.dequantize import Array
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.model_files import Progress
from glasslog_lab.detection.fingerprint.attestations import (
    LoggedFingerprint,
    LoggedFingerprints,
    make_fingerprint_attestation,
    read_logged,
)
from glasslog_lab.detection.fingerprint.extraction import PUBLIC, SEALED, compute_fingerprint
from glasslog_lab.detection.fingerprint.model_matching import ModelMatch, match_weights
from glasslog_lab.detection.fingerprint.significance import MATCH
from glasslog_trials.calibration.condition_names import describe
from glasslog_trials.calibration.weight_modifications import Weights, add_noise, prune, quantize_rows, save
from glasslog_trials.digits.data import CLASSES, PIXELS, load_digits

WIDTH = 128
LAYERS = 7  # the last matrix is too small to be fingerprinted
ENCODER = 3
BATCH = 48
STEPS = 160
RATE, MOMENTUM = 0.1, 0.9
WEIGHT_DECAY = 0.008  # weight decay per step, so that little of the initialisation remains


@cache
def _load() -> tuple[Array, Array]:
    digits, _ = load_digits()
    return np.array([digit.pixels for digit in digits], "<f4"), np.array([digit.label for digit in digits])


def begin(seed: int) -> Weights:
    """Return a classifier's initial weights, with He initialisation."""
    rng = np.random.default_rng(seed)
    sides = [PIXELS, *[WIDTH] * (LAYERS - 1), CLASSES]
    weights: Weights = {}
    for at, (size, out) in enumerate(pairwise(sides)):
        weights[f"{at}.weight"] = (rng.standard_normal((out, size)) * np.sqrt(2 / size)).astype("<f4")
        weights[f"{at}.bias"] = np.zeros(out, "<f4")
    return weights


def train(first: Weights, order: int, *, part: slice = slice(None), frozen: int = 0, steps: int = STEPS) -> Weights:
    """Train with SGD and momentum, and return the new weights.

    ``order`` seeds the batches, ``part`` selects the data, and the first ``frozen`` layers are not updated.
    """
    inputs, labels = (array[part] for array in _load())
    rng = np.random.default_rng(order)
    weights = {name: array.copy() for name, array in first.items()}
    moving = {name: np.zeros_like(array) for name, array in weights.items()}
    for _ in range(steps):
        batch = rng.integers(0, len(inputs), BATCH)
        for name, gradient in _differentiate(weights, inputs[batch], labels[batch], frozen):
            moving[name] *= MOMENTUM
            moving[name] += gradient / max(1.0, float(np.linalg.norm(gradient)))  # clip: some seeds diverge
            weights[name] *= 1 - WEIGHT_DECAY
            weights[name] -= RATE * moving[name]
    return weights


def _differentiate(weights: Weights, inputs: Array, labels: Array, frozen: int) -> Iterator[tuple[str, Array]]:
    active = [inputs]
    for at in range(LAYERS):
        out = active[-1] @ weights[f"{at}.weight"].T + weights[f"{at}.bias"]
        active.append(np.maximum(out, 0) if at < LAYERS - 1 else out)
    exponentials = np.exp(active[-1] - active[-1].max(axis=1, keepdims=True))
    error = exponentials / exponentials.sum(axis=1, keepdims=True)
    error[np.arange(len(labels)), labels] -= 1
    error /= len(labels)
    for at in reversed(range(frozen, LAYERS)):
        gradients = error.T @ active[at], error.sum(axis=0)
        error = (error @ weights[f"{at}.weight"]) * (active[at] > 0)
        yield f"{at}.weight", gradients[0]
        yield f"{at}.bias", gradients[1]


def measure_accuracy(weights: Weights) -> float:
    """Return a classifier's accuracy on the digits."""
    inputs, labels = _load()
    for at in range(LAYERS):
        inputs = inputs @ weights[f"{at}.weight"].T + weights[f"{at}.bias"]
        inputs = np.maximum(inputs, 0) if at < LAYERS - 1 else inputs
    return float((inputs.argmax(axis=1) == labels).mean())


# --- pairs ------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Pair:
    """An owner's and a suspect's weights, with an optional logged ``older`` model or logged initial weights."""

    owner: Weights
    suspect: Weights
    older: Weights | None = None
    first: Weights | None = None


def _draw_apart(seed: int) -> Pair:
    halves = slice(0, None, 2), slice(1, None, 2)
    first, second = (train(begin(seed + at), seed + at, part=half) for at, half in enumerate(halves))
    return Pair(first, second)


def _draw_alike(seed: int) -> Pair:
    return Pair(train(begin(seed), seed), train(begin(seed + 1), seed))


def _draw_same_start(seed: int) -> Pair:
    first = begin(seed)
    return Pair(train(first, seed), train(first, seed + 1), first=first)


def _draw_encoder(seed: int) -> Pair:
    encoder = train(begin(seed), seed)
    shared = {name: tensor for name, tensor in encoder.items() if int(name[0]) < ENCODER}
    first, second = (train(begin(seed + at) | shared, seed + at, frozen=ENCODER) for at in (1, 2))
    return Pair(first, second, older=encoder)


UNRELATED: Mapping[str, Callable[[int], Pair]] = {
    "other data": _draw_apart,
    "the same data in the same order": _draw_alike,
    "the same first weights, which are logged": _draw_same_start,
    "a frozen encoder in common, which is logged": _draw_encoder,
}


UNLOGGED_ORIGINS: Mapping[str, Callable[[int], Pair]] = {
    "the same first weights, which are not logged": lambda seed: replace(_draw_same_start(seed), first=None),
    "a frozen encoder in common, which is not logged": lambda seed: replace(_draw_encoder(seed), older=None),
}
"""Model pairs that are not copies, but share initial weights or an encoder that is not recorded in the log."""


def _change(weights: Weights, change: Callable[[Array], Array]) -> Weights:
    return {name: change(tensor) for name, tensor in weights.items()}


def _merge(weights: Weights, seed: int) -> Weights:
    other = train(begin(seed), seed)
    return {name: (tensor + other[name]) / 2 for name, tensor in weights.items()}


def _shuffle(weights: Weights, seed: int) -> Weights:
    """Return an equivalent classifier with its hidden neurons permuted."""
    rng, before = np.random.default_rng(seed), np.arange(PIXELS)
    permuted: Weights = {}
    for at in range(LAYERS):
        after = rng.permutation(WIDTH) if at < LAYERS - 1 else np.arange(CLASSES)
        permuted[f"{at}.weight"], permuted[f"{at}.bias"] = (
            weights[f"{at}.weight"][after][:, before],
            weights[f"{at}.bias"][after],
        )
        before = after
    return permuted


COPIES: Mapping[str, Callable[[Weights, int], Weights]] = {
    "trained on with other data": lambda weights, seed: train(
        weights, seed + 1, part=slice(1, None, 2), steps=STEPS // 2
    ),
    "rounded to 4 bits": lambda weights, _: _change(weights, partial(quantize_rows, bits=4)),
    "rounded to 3 bits": lambda weights, _: _change(weights, partial(quantize_rows, bits=3)),
    "pruned by 80 %": lambda weights, _: _change(weights, prune),
    "noise as large as the weights": lambda weights, seed: _change(
        weights, partial(add_noise, rng=np.random.default_rng(seed))
    ),
    "merged half and half with a stranger": lambda weights, seed: _merge(weights, seed + 1),
    "neurons shuffled": _shuffle,
}


# --- measuring --------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class PairResults:
    """The results for one kind of pair. ``z`` is the highest score for unrelated pairs, and the lowest otherwise."""

    kind: str
    pairs: int
    linked: int
    z: float

    @property
    def line(self) -> str:
        """The result as a line of text."""
        return f"{describe(self.kind)}: {self.linked} of {self.pairs} linked, z = {self.z:.1f}"


@dataclass(frozen=True, slots=True)
class Calibration:
    """The fingerprint test's measured detection and false-positive rates.

    The threshold is set on the ``first`` half of the unrelated pairs. ``bound`` is the 95% upper bound on the
    false-positive rate from the ``second`` half. ``unstruck`` pairs share an origin that is not logged. ``cost`` and
    ``trace_cost`` come from ``measure_cost``.
    """

    threshold: float
    first: Sequence[PairResults]
    second: Sequence[PairResults]
    copies: Sequence[PairResults]
    unstruck: Sequence[PairResults]
    bound: float
    cost: float
    trace_cost: float


def calibrate(folder: Path, pairs: int, copies: int, tell: Callable[[str], object]) -> Calibration:
    """Train unrelated pairs and modified copies, and match them as ``glasslog model match`` does."""
    seeds = count(1, 4)  # each pair uses up to four seeds

    def try_unrelated(half: int, threshold: float) -> list[PairResults]:
        found = list[PairResults]()
        for at, (kind, draw) in enumerate(UNRELATED.items()):
            number = len(range(at, pairs // 2, len(UNRELATED)))
            statistics = [_trace(folder, draw(next(seeds))).z for _ in range(number)]
            found.append(
                PairResults(kind, number, sum(z > threshold for z in statistics), max(statistics, default=0.0))
            )
            tell(f"unrelated pairs, half {half}: {found[-1].line}")
        return found

    first = try_unrelated(1, MATCH)
    threshold = max(MATCH, *(tried.z for tried in first))
    second = try_unrelated(2, threshold)
    related = list[PairResults]()
    for at, (kind, change) in enumerate(COPIES.items()):
        number = len(range(at, copies, len(COPIES)))
        owners = [(train(begin(seed), seed), seed) for seed in islice(seeds, number)]
        statistics = [_trace(folder, Pair(owner, change(owner, seed))).z for owner, seed in owners]
        related.append(PairResults(kind, number, sum(z > threshold for z in statistics), min(statistics, default=0.0)))
        tell(f"copies: {related[-1].line}")
    unstruck = list[PairResults]()
    for kind, draw in UNLOGGED_ORIGINS.items():
        statistics = [_trace(folder, draw(seed)).z for seed in islice(seeds, related[0].pairs)]
        unstruck.append(PairResults(kind, len(statistics), sum(z > threshold for z in statistics), min(statistics)))
        tell(f"not copies: {unstruck[-1].line}")
    bound = bound_share(sum(tried.linked for tried in second), sum(tried.pairs for tried in second)).high / WHOLE
    return Calibration(threshold, first, second, related, unstruck, bound, *measure_cost(folder))


def _trace(folder: Path, pair: Pair) -> ModelMatch:
    """Match a suspect against the owner's public and hidden fingerprints, and return the stronger result."""
    suspect = save(folder / "suspect.safetensors", pair.suspect)
    found = list[ModelMatch]()
    for dimensions in (PUBLIC, SEALED):
        trained = [] if pair.older is None else [_log(folder, pair.older, 1, "another", dimensions)]
        trained.append(_log(folder, pair.owner, 2, "owner", dimensions))
        initial = [] if pair.first is None else [_log(folder, pair.owner, 3, "owner", dimensions, pair.first)]
        fingerprints = LoggedFingerprints(trained, initial, 0)
        found.append(match_weights(suspect, fingerprints, show=_show_nothing)[1][-1])
    return max(found, key=lambda result: result.z)


def _log(
    folder: Path, weights: Weights, index: int, author: str, dimensions: int, first: Weights | None = None
) -> LoggedFingerprint:
    trained = compute_fingerprint(save(folder / "model.safetensors", weights), dimensions=dimensions)
    initial = None
    if first is not None:
        like = {matrix.name for matrix in trained.matrices}
        initial = compute_fingerprint(save(folder / "first.safetensors", first), dimensions=dimensions, like=like)
    entry = read_logged(make_fingerprint_attestation(trained, author, initial), index, author)
    assert entry is not None, "it was just encoded"
    return entry


def measure_cost(folder: Path, rounds: int = 3) -> tuple[float, float]:
    """Return the CPU time that a fingerprint adds to hashing, and the CPU time of matching against it.

    Both are multiples of one SHA-256 pass over the file.
    """
    rng = np.random.default_rng(1)
    weights = {str(at): rng.standard_normal((1536, 384), "<f4") for at in range(40)}
    fingerprints = LoggedFingerprints([_log(folder, weights, 1, "owner", PUBLIC)], [], 0)
    path = save(folder / "large.safetensors", weights)
    data = path.read_bytes()

    def time(work: Callable[[], object], rounds: int = rounds) -> float:
        taken = list[float]()
        for _ in range(rounds):
            start = process_time()
            work()
            taken.append(process_time() - start)
        return min(taken)

    alone, hashing = time(lambda: measure(path, digests={"tensors"})), time(lambda: sha256(data))
    traced = time(lambda: match_weights(path, fingerprints, show=_show_nothing), 1)
    return (time(lambda: compute_fingerprint(path)) - alone) / hashing, traced / hashing


def _show_nothing(_where: object) -> nullcontext[Progress]:
    return nullcontext(lambda _count: None)
