"""Sum a suspect's deviations from a reference model by token pair, without the key (B10 to B12).

The reference supplies the plausible tokens at each position. The suspect's preference among them is added to the pair
of previous token and candidate. The test later correlates these sums with a key's g-values.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.watermark.token_pair_score_table import LARGEST, Table

type Tokens = NDArray[np.int64]
type Scores = NDArray[np.float64]

PAIRS_MAX = 40_000_000  # per table: 480 MB, and the same again for the test texts
_PENDING = 1 << 22
_ENTRY = np.dtype([("previous", ">u4"), ("token", ">u4"), ("value", ">i4")])


class Passage(NamedTuple):
    """The tokens of one forward pass. Positions from ``first`` on are scored.

    ``begin`` is the passage's token offset in the text with index ``text``.
    """

    tokens: Sequence[int]
    first: int
    text: int = 0
    begin: int = 0

    def list_scored(self) -> range:
        """Return the indices of the scored tokens in the whole text."""
        return range(self.begin + self.first, self.begin + len(self.tokens))


class TokenScores(Protocol):
    """A model's next-token scores at each position: log-probabilities up to a constant."""

    def look_up(self, tokens: Tokens) -> Scores:
        """Return the scores of these tokens, one row per position, with NaN for unknown scores."""
        ...


class RankedScores(TokenScores, Protocol):
    """Next-token scores that cover the whole vocabulary."""

    def rank(self, count: int) -> tuple[Tokens, Scores]:
        """Return up to ``count`` most likely tokens at each position, with their scores."""
        ...


class Scorer(Protocol):
    """A source of next-token scores: a model or saved API responses."""

    @property
    def tokens_at_once(self) -> int:
        """The largest number of tokens in a padded batch."""

    def read(self, passages: Sequence[Passage]) -> TokenScores:
        """Return the scores at all scored positions of the passages, concatenated."""
        ...


class Reference(Scorer, Protocol):
    """A model that scores the whole vocabulary."""

    def read(self, passages: Sequence[Passage]) -> RankedScores:
        """Return the scores at all scored positions of the passages, concatenated."""
        ...


class PairSums:
    """Sparse sums by token pair, so that memory does not depend on the vocabulary size."""

    def __init__(self) -> None:
        self._pairs = np.empty(0, np.uint64)
        self._sums = np.empty(0, np.float64)
        self._pending = list[tuple[NDArray[np.uint64], Scores]]()
        self._waiting = 0

    def add(self, previous: Tokens, tokens: Tokens, values: Scores) -> None:
        """Add each position's values to the sums of its (previous token, candidate token) pairs."""
        pairs = previous.astype(np.uint64)[:, None] << np.uint64(32) | tokens.astype(np.uint64)
        self._pending.append((pairs.ravel(), values.ravel()))
        self._waiting += values.size
        if self._waiting > max(_PENDING, self._pairs.size):
            self._merge()

    def _merge(self) -> None:
        pairs = np.concatenate([self._pairs, *(part for part, _ in self._pending)])
        values = np.concatenate([self._sums, *(part for _, part in self._pending)])
        self._pending, self._waiting = [], 0
        order = np.argsort(pairs, kind="stable")
        pairs = pairs[order]
        starts = np.flatnonzero(np.concatenate([[True], pairs[1:] != pairs[:-1]])) if pairs.size else order
        self._pairs = pairs[starts]
        self._sums = np.add.reduceat(values[order], starts) if pairs.size else values

    def pack(self, most: int = PAIRS_MAX) -> bytes:
        """Pack the sums as score table entries, keeping the ``most`` largest in magnitude."""
        self._merge()
        sizes = np.abs(self._sums)
        kept = slice(None) if sizes.size <= most else np.sort(np.argpartition(sizes, -most)[-most:])
        pairs, sums = self._pairs[kept], self._sums[kept]
        largest = sizes.max(initial=0.0)
        scaled = np.rint(sums * (LARGEST / largest if largest else 0.0)).astype(np.int64)
        entries = np.empty(pairs.size, _ENTRY)
        entries["previous"], entries["token"], entries["value"] = pairs >> np.uint64(32), pairs & 0xFFFFFFFF, scaled
        return bytes(entries[scaled != 0].tobytes())


class PairMeasurement(NamedTuple):
    """The sums by token pair for a suspect and for the test texts, and the number of positions measured."""

    suspect: PairSums
    texts: PairSums
    places: int

    def tabulate(self, about: Mapping[str, Any], layers: int) -> Table:
        """Build the score table, adding the number of positions to ``about``."""
        return Table({**about, "places": self.places}, layers, self.suspect.pack(), self.texts.pack())


def measure_passages(
    passages: Iterable[Passage],
    *,
    reference: Reference,
    suspect: Scorer | None,
    kept: int,
    words: NDArray[np.bool_] | None = None,
    on_progress: Callable[[int], None] = lambda _places: None,
) -> PairMeasurement:
    """Measure how a suspect differs from a reference over the reference's ``kept`` top tokens at each position.

    If ``suspect`` is None, the passages are the suspect's own outputs. Both models must use the owner's tokenizer.
    ``words`` marks the tokens that can be watermarked; others would only add noise. ``on_progress`` receives the number
    of positions read.
    """
    written, preferred, read, places = PairSums(), PairSums(), 0, 0
    at_once = min(model.tokens_at_once for model in (reference, suspect) if model is not None)
    for batch in cut_batches(passages, at_once):
        previous = np.array([token for passage in batch for token in passage.tokens[passage.first - 1 : -1]], np.int64)
        actual = np.array([token for passage in batch for token in passage.tokens[passage.first :]], np.int64)
        tokens, expected = reference.read(batch).rank(kept)
        counted, fits = (np.ones(ids.shape, bool) if words is None else words[ids] for ids in (tokens, actual[:, None]))
        written.add(previous, actual[:, None], fits.astype(np.float64))
        written.add(previous, tokens, -softmax(np.where(counted, expected, np.nan)) * fits)
        read += actual.size
        if suspect is None:
            places = read
        else:
            scores = suspect.read(batch).look_up(tokens)
            preferred.add(previous, tokens, compare(expected, np.where(counted, scores, np.nan)))
            places += int(np.isfinite(scores).any(axis=1).sum())
        on_progress(read)
    return (
        PairMeasurement(written, PairSums(), places) if suspect is None else PairMeasurement(preferred, written, places)
    )


def softmax(scores: Scores) -> Scores:
    """Apply softmax to each row, giving probability 0 to unknown scores."""
    known = np.isfinite(scores)
    most = np.max(scores, axis=-1, keepdims=True, where=known, initial=-np.inf)
    weights: Scores = np.exp(np.where(known, scores, -np.inf) - np.where(np.isfinite(most), most, 0.0))
    sums: Scores = weights.sum(axis=-1, keepdims=True)
    return weights / np.maximum(sums, 1e-300)


def compare(reference: Scores, suspect: Scores) -> Scores:
    """Return the suspect's preference for each token: r * (d - mean(d)), where d = log s - log r.

    The mean is weighted by r over the tokens that both models score, so positions with few such tokens weigh little.
    """
    known = np.isfinite(reference) & np.isfinite(suspect)
    weights: Scores = softmax(reference) * known
    log_ratio: Scores = np.where(known, suspect, 0.0) - np.where(known, reference, 0.0)
    total: Scores = weights.sum(axis=-1, keepdims=True)
    mean: Scores = (weights * log_ratio).sum(axis=-1, keepdims=True) / np.maximum(total, 1e-300)
    return weights * (log_ratio - mean)


def cut_batches(passages: Iterable[Passage], tokens_at_once: int) -> Iterator[list[Passage]]:
    """Group passages into batches of at most ``tokens_at_once`` tokens after padding."""
    batch, longest = list[Passage](), 0
    for passage in passages:
        longest = max(longest, len(passage.tokens))
        if batch and longest * (len(batch) + 1) > tokens_at_once:
            yield batch
            batch, longest = [], len(passage.tokens)
        batch.append(passage)
    if batch:
        yield batch
