"""Measure the accuracy of overlap estimates on two real texts, and their resistance to gaming (overlap.md)."""

from __future__ import annotations

import random
import time
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.detection.overlap.challenge_file_formats import QUESTIONS_USUAL, rank
from glasslog.detection.overlap.confidence_interval import WHOLE, bound_share
from glasslog.detection.overlap.ngrams import WORDS, split_words
from glasslog.detection.overlap.overlap_inputs import PUBLIC_EPOCH
from glasslog_artifacts.datasets.ngrams.ngram_hashing import Hasher
from glasslog_host.files.file_io import read_small

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

FILE_BYTES_MAX = 256 << 20
ONE_IN = (10, 100, 1_000)
CHANGED = (0.0, 0.05, 0.15)
_COPIED = 0.25  # fraction of the first text that is copied into the second
_SNIPPETS = 400


@dataclass(frozen=True, slots=True)
class OverlapEstimate:
    """An overlap estimate: n-grams found and queried, the confidence interval and the true proportion."""

    found: int
    asked: int
    low: float
    high: float
    true: float


@dataclass(frozen=True, slots=True)
class OverlapResult:
    """The results of the overlap benchmark. Speeds are in MB/s on one core.

    ``by_one_in`` has estimates by sampling rate. ``by_changed`` has estimates after copying a quarter of the first text
    into the second, by the fraction of words changed. ``padded`` and ``cleaned`` each have the estimate of a
    manipulated text under a predictable epoch, and under an epoch chosen afterwards.
    """

    sequences: int
    by_one_in: dict[int, OverlapEstimate]
    by_changed: dict[float, OverlapEstimate]
    padded: tuple[OverlapEstimate, OverlapEstimate]
    cleaned: tuple[OverlapEstimate, OverlapEstimate]
    speed: float
    sha256_speed: float


def measure_overlap(first_path: Path, second_path: Path) -> OverlapResult:
    """Run the overlap benchmark on two text files.

    Raises:
        OperatingError: FILE-01, FILE-09; EXTRA-01.
    """
    first, second = (read_small(path, FILE_BYTES_MAX) for path in (first_path, second_path))
    texts = [data.decode(errors="replace") for data in (first, second)]
    epoch = sha256(first + second).digest()
    started = time.process_time()
    sha256(second)
    hashed = time.process_time()
    Hasher(epoch, 1_000).find(texts[1:])
    found = time.process_time()
    own, foreign = (_number([text], epoch) for text in texts)
    return OverlapResult(
        sequences=len(own),
        by_one_in={one_in: _estimate(own, foreign, epoch, one_in) for one_in in ONE_IN},
        by_changed={
            share: _estimate(own, _number([texts[1], _copy(texts[0], share)], epoch), epoch, 100) for share in CHANGED
        },
        padded=_pad(texts, epoch),
        cleaned=_clean(texts[0], epoch),
        speed=len(second) / 1e6 / (found - hashed),
        sha256_speed=len(second) / 1e6 / max(hashed - started, 1e-6),
    )


def _number(texts: list[str], epoch: bytes) -> NDArray[np.uint64]:
    import numpy as np

    return np.unique(Hasher(epoch, 1).find(texts).numbers)


def _estimate(own: NDArray[np.uint64], other: NDArray[np.uint64], draw: bytes, one_in: int) -> OverlapEstimate:
    import numpy as np

    kept = own[own <= np.uint64((1 << 64) // one_in - 1)].tolist()
    chosen = sorted(kept, key=lambda number: rank(number, draw))[:QUESTIONS_USUAL]
    found = int(np.isin(np.array(chosen, np.uint64), other).sum())
    low, high = (bound / WHOLE for bound in (bound_share(found, len(chosen)) if chosen else (0, WHOLE)))
    return OverlapEstimate(found, len(chosen), low, high, float(np.isin(own, other).mean()))


def _copy(text: str, changed: float) -> str:
    """Return the first quarter of a text with the given fraction of words changed."""
    drawn, words = random.Random(1), split_words(text)  # noqa: S311  no secret: the same words each time
    return " ".join(f"{word}x" if drawn.random() < changed else word for word in words[: int(len(words) * _COPIED)])


def _pad(texts: list[str], epoch: bytes) -> tuple[OverlapEstimate, OverlapEstimate]:
    """Estimate overlap after the owner inflates it with the snippets that a predictable seed would sample."""
    import numpy as np

    words, numbers = split_words(texts[1]), Hasher(PUBLIC_EPOCH, 1_000).find([texts[1]])
    ranks = [rank(number, PUBLIC_EPOCH) for number in numbers.numbers.tolist()]
    chosen = numbers.words[np.argsort(np.array(ranks, np.uint64))[:_SNIPPETS]].tolist()
    padded = [texts[0], *[" ".join(words[at : at + WORDS]) for at in chosen]]
    known, drawn = (
        _estimate(_number(padded, key), _number(texts[1:], key), key, 1_000) for key in (PUBLIC_EPOCH, epoch)
    )
    return known, drawn


def _clean(text: str, epoch: bytes) -> tuple[OverlapEstimate, OverlapEstimate]:
    """Estimate overlap after a copier hides it by editing every n-gram that a predictable seed would sample."""
    drawn, words = random.Random(2), split_words(text)  # noqa: S311  as above
    while len(found := Hasher(PUBLIC_EPOCH, 1_000).find([" ".join(words)]).words):
        for at in found.tolist():
            words[at + drawn.randrange(WORDS)] += "s"
    cleaned = " ".join(words)
    known, later = (
        _estimate(_number([text], key), _number([cleaned], key), key, 1_000) for key in (PUBLIC_EPOCH, epoch)
    )
    return known, later
