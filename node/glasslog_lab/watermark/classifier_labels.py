"""Watermark a classifier's labels, and build the score table of a suspect classifier (B8 and B12).

Read the key with ``ServingKey.read(path)``. ``glasslog watermark apply`` and ``measure`` do the same for whole files.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from glasslog.detection.watermark.g_value_scoring import derive_g_value
from glasslog.detection.watermark.token_pair_score_table import Table, make_table
from glasslog_lab.detection.watermark.key_file import ServingKey

__all__ = ["ServingKey", "pick_candidate", "tabulate_choices"]


def pick_candidate(key: ServingKey, number: int, candidates: tuple[str, str]) -> str:
    """Return the label to serve for one input of the test plan.

    Args:
        key: The watermark key.
        number: The input's index in the plan's ``inputs.jsonl``, counted from 0.
        candidates: The input's two candidates, in the plan's order.

    Returns:
        The first candidate if the input's g-value is 1, otherwise the second.
    """
    return candidates[0 if derive_g_value(key.key, number) else 1]


def tabulate_choices(
    about: Mapping[str, Any], suspect: Iterable[float], reference: Iterable[float] | None = None
) -> Table:
    """Build a score table from a suspect's preferences between the two candidates of each input.

    Args:
        about: The table's JSON header. A test needs ``suspect`` (hexadecimal digests by algorithm), ``access``
            (``"logits"``) and ``plan`` (the hexadecimal ID of the plan's attestation).
        suspect: The log-odds of the first candidate against the second for each input, in the plan's order.
        reference: The same log-odds from a reference model, which are subtracted.

    Returns:
        The table. Its ``encode()`` gives the file that ``glasslog watermark test`` reads.

    Raises:
        ValueError: if ``suspect`` and ``reference`` differ in length.
        DecodeError: COINS-09 if a value is not finite.
    """
    odds = list(map(float, suspect))
    baselines = [0.0] * len(odds) if reference is None else list(map(float, reference))
    pairs = enumerate(zip(odds, baselines, strict=True))
    scores = [(number, 0, value - baseline) for number, (value, baseline) in pairs]
    return make_table({**about, "places": len(odds)}, 1, scores)
