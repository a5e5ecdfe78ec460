"""How often imprints of strangers match, and which copies they find: many small readers of digits, trained here.

Each pair of strangers has a model of its own on both sides, so that pairs are independent. They are the hardest cases
that are honest: one architecture, the same data in the same order, the same first weights, an encoder in common.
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

from glasslog.detection.overlap.shares import WHOLE, bound_share
from glasslog_lab.imprints.chance import MATCH
from glasslog_lab.imprints.judging import Traced
from glasslog_lab.imprints.statements import LoggedImprint, LoggedImprints, read_logged, state_imprint
from glasslog_lab.imprints.taking import PUBLIC, SEALED, take_imprint
from glasslog_lab.imprints.tracing import trace_weights
from glasslog_lab.weights.files import Progress
from glasslog_lab.weights.measuring import measure
from glasslog_lab.weights.numbers import Array
from glasslog_trials.calibration.changes import Weights, add_noise, prune, round_rows, save
from glasslog_trials.digits.data import CLASSES, PIXELS, load_digits

WIDTH = 128
LAYERS = 7  # matrices; the last one is too small for an imprint
ENCODER = 3
BATCH = 48
STEPS = 160
RATE, MOMENTUM = 0.1, 0.9
FADING = 0.008  # of the weights in each step: what is left in the end was learned, not drawn


@cache
def _load() -> tuple[Array, Array]:
    digits, _ = load_digits()
    return np.array([one.pixels for one in digits], "<f4"), np.array([one.label for one in digits])


def begin(seed: int) -> Weights:
    """Return a reader's first weights, as frameworks draw them."""
    chance = np.random.default_rng(seed)
    sides = [PIXELS, *[WIDTH] * (LAYERS - 1), CLASSES]
    made: Weights = {}
    for at, (size, out) in enumerate(pairwise(sides)):
        made[f"{at}.weight"] = (chance.standard_normal((out, size)) * np.sqrt(2 / size)).astype("<f4")
        made[f"{at}.bias"] = np.zeros(out, "<f4")
    return made


def train(first: Weights, order: int, *, part: slice = slice(None), frozen: int = 0, steps: int = STEPS) -> Weights:
    """Return the weights after some steps of gradient descent.

    ``order`` chooses the batches, ``part`` the data; the first ``frozen`` layers stay as they are.
    """
    inputs, labels = (one[part] for one in _load())
    chance = np.random.default_rng(order)
    weights = {name: one.copy() for name, one in first.items()}
    moving = {name: np.zeros_like(one) for name, one in weights.items()}
    for _ in range(steps):
        batch = chance.integers(0, len(inputs), BATCH)
        for name, gradient in _differentiate(weights, inputs[batch], labels[batch], frozen):
            moving[name] *= MOMENTUM
            moving[name] += gradient / max(1.0, float(np.linalg.norm(gradient)))  # some seeds would leap away
            weights[name] *= 1 - FADING
            weights[name] -= RATE * moving[name]
    return weights


def _differentiate(weights: Weights, inputs: Array, labels: Array, frozen: int) -> Iterator[tuple[str, Array]]:
    active = [inputs]
    for at in range(LAYERS):
        out = active[-1] @ weights[f"{at}.weight"].T + weights[f"{at}.bias"]
        active.append(np.maximum(out, 0) if at < LAYERS - 1 else out)
    chances = np.exp(active[-1] - active[-1].max(axis=1, keepdims=True))
    error = chances / chances.sum(axis=1, keepdims=True)
    error[np.arange(len(labels)), labels] -= 1
    error /= len(labels)
    for at in reversed(range(frozen, LAYERS)):
        gradients = error.T @ active[at], error.sum(axis=0)
        error = (error @ weights[f"{at}.weight"]) * (active[at] > 0)
        yield f"{at}.weight", gradients[0]
        yield f"{at}.bias", gradients[1]


def measure_accuracy(weights: Weights) -> float:
    """Return how many of the digits a reader takes for what they are."""
    inputs, labels = _load()
    for at in range(LAYERS):
        inputs = inputs @ weights[f"{at}.weight"].T + weights[f"{at}.bias"]
        inputs = np.maximum(inputs, 0) if at < LAYERS - 1 else inputs
    return float((inputs.argmax(axis=1) == labels).mean())


# --- pairs ------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Pair:
    """An owner's weights and a suspect's, with what else the log has: an ``older`` model of others, first weights."""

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
    shared = {name: one for name, one in encoder.items() if int(name[0]) < ENCODER}
    first, second = (train(begin(seed + at) | shared, seed + at, frozen=ENCODER) for at in (1, 2))
    return Pair(first, second, older=encoder)


STRANGERS: Mapping[str, Callable[[int], Pair]] = {
    "other data": _draw_apart,
    "the same data in the same order": _draw_alike,
    "the same first weights, which are logged": _draw_same_start,
    "a frozen encoder in common, which is logged": _draw_encoder,
}


UNSTRUCK: Mapping[str, Callable[[int], Pair]] = {
    "the same first weights, which are not logged": lambda seed: replace(_draw_same_start(seed), first=None),
    "a frozen encoder in common, which is not logged": lambda seed: replace(_draw_encoder(seed), older=None),
}
"""Neither is a copy of the other, and nothing in the log shows that: they have a common start, or a common origin."""


def _change(weights: Weights, change: Callable[[Array], Array]) -> Weights:
    return {name: change(one) for name, one in weights.items()}


def _merge(weights: Weights, seed: int) -> Weights:
    other = train(begin(seed), seed)
    return {name: (one + other[name]) / 2 for name, one in weights.items()}


def _shuffle(weights: Weights, seed: int) -> Weights:
    """Return the same reader with its neurons in another order."""
    chance, before = np.random.default_rng(seed), np.arange(PIXELS)
    made: Weights = {}
    for at in range(LAYERS):
        after = chance.permutation(WIDTH) if at < LAYERS - 1 else np.arange(CLASSES)
        made[f"{at}.weight"], made[f"{at}.bias"] = (
            weights[f"{at}.weight"][after][:, before],
            weights[f"{at}.bias"][after],
        )
        before = after
    return made


COPIES: Mapping[str, Callable[[Weights, int], Weights]] = {
    "trained on with other data": lambda one, seed: train(one, seed + 1, part=slice(1, None, 2), steps=STEPS // 2),
    "rounded to 4 bits": lambda one, _: _change(one, partial(round_rows, bits=4)),
    "rounded to 3 bits": lambda one, _: _change(one, partial(round_rows, bits=3)),
    "pruned by 80 %": lambda one, _: _change(one, prune),
    "noise as large as the weights": lambda one, seed: _change(
        one, partial(add_noise, chance=np.random.default_rng(seed))
    ),
    "merged half and half with a stranger": lambda one, seed: _merge(one, seed + 1),
    "neurons shuffled": _shuffle,
}


# --- measuring --------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Tried:
    """How pairs of one kind came out: ``z`` is the largest statistic of strangers, the smallest of all others."""

    kind: str
    pairs: int
    linked: int
    z: float

    @property
    def line(self) -> str:
        """The same in words."""
        return f"{self.kind}: {self.linked} of {self.pairs} linked, z = {self.z:.1f}"


@dataclass(frozen=True, slots=True)
class Calibration:
    """What imprints find, and how often they match where nothing is linked.

    The threshold is fixed on the first half of the strangers; ``bound`` is what the second half leaves possible: with
    95 % confidence, strangers are linked at most so often. ``unstruck`` are no copies either, but the log does not show
    what they have in common. ``cost`` and ``trace_cost`` are those of ``measure_cost``.
    """

    threshold: float
    first: Sequence[Tried]
    second: Sequence[Tried]
    copies: Sequence[Tried]
    unstruck: Sequence[Tried]
    bound: float
    cost: float
    trace_cost: float


def calibrate(folder: Path, pairs: int, copies: int, tell: Callable[[str], object]) -> Calibration:
    """Train pairs of strangers, and copies of every kind, and trace them as ``glasslog trace`` does."""
    seeds = count(1, 4)  # each pair takes up to four

    def try_strangers(half: int, threshold: float) -> list[Tried]:
        found = list[Tried]()
        for at, (kind, draw) in enumerate(STRANGERS.items()):
            number = len(range(at, pairs // 2, len(STRANGERS)))
            statistics = [_trace(folder, draw(next(seeds))).z for _ in range(number)]
            found.append(Tried(kind, number, sum(z > threshold for z in statistics), max(statistics, default=0.0)))
            tell(f"half {half} of the strangers: {found[-1].line}")
        return found

    first = try_strangers(1, MATCH)
    threshold = max(MATCH, *(one.z for one in first))
    second = try_strangers(2, threshold)
    related = list[Tried]()
    for at, (kind, change) in enumerate(COPIES.items()):
        number = len(range(at, copies, len(COPIES)))
        owners = [(train(begin(seed), seed), seed) for seed in islice(seeds, number)]
        statistics = [_trace(folder, Pair(one, change(one, seed))).z for one, seed in owners]
        related.append(Tried(kind, number, sum(z > threshold for z in statistics), min(statistics, default=0.0)))
        tell(f"copies: {related[-1].line}")
    unstruck = list[Tried]()
    for kind, draw in UNSTRUCK.items():
        statistics = [_trace(folder, draw(seed)).z for seed in islice(seeds, related[0].pairs)]
        unstruck.append(Tried(kind, len(statistics), sum(z > threshold for z in statistics), min(statistics)))
        tell(f"no copies: {unstruck[-1].line}")
    bound = bound_share(sum(one.linked for one in second), sum(one.pairs for one in second)).high / WHOLE
    return Calibration(threshold, first, second, related, unstruck, bound, *measure_cost(folder))


def _trace(folder: Path, pair: Pair) -> Traced:
    """Return how a suspect compares with the owner's imprint: of a public and a sealed one, the stronger link."""
    suspect = save(folder / "suspect.safetensors", pair.suspect)
    found = list[Traced]()
    for dimensions in (PUBLIC, SEALED):
        trained = [] if pair.older is None else [_log(folder, pair.older, 1, "another", dimensions)]
        trained.append(_log(folder, pair.owner, 2, "owner", dimensions))
        initial = [] if pair.first is None else [_log(folder, pair.owner, 3, "owner", dimensions, pair.first)]
        imprints = LoggedImprints(trained, initial, 0)
        found.append(trace_weights(suspect, imprints, show=_show_nothing)[1][-1])
    return max(found, key=lambda one: one.z)


def _log(
    folder: Path, weights: Weights, index: int, author: str, dimensions: int, first: Weights | None = None
) -> LoggedImprint:
    made = take_imprint(save(folder / "model.safetensors", weights), dimensions=dimensions)
    begun = None
    if first is not None:
        like = {one.name for one in made.matrices}
        begun = take_imprint(save(folder / "first.safetensors", first), dimensions=dimensions, like=like)
    entry = read_logged(state_imprint(made, author, begun), index, author)
    assert entry is not None, "as it was just stated"
    return entry


def measure_cost(folder: Path, rounds: int = 3) -> tuple[float, float]:
    """Return the processor time that an imprint adds to hashing tensors, and all that a trace against it takes.

    Both are in passes of SHA-256 over the file.
    """
    chance = np.random.default_rng(1)
    weights = {str(at): chance.standard_normal((1536, 384), "<f4") for at in range(40)}
    imprints = LoggedImprints([_log(folder, weights, 1, "owner", PUBLIC)], [], 0)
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
    traced = time(lambda: trace_weights(path, imprints, show=_show_nothing), 1)
    return (time(lambda: take_imprint(path)) - alone) / hashing, traced / hashing


def _show_nothing(_where: object) -> nullcontext[Progress]:
    return nullcontext(lambda _count: None)
