"""Match a suspect's weight files against all fingerprints of a log (F5)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TypeAlias

from glasslog.claims import Claims
from glasslog.custody import RunStart
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.values import HEAD
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.imprints.comparing import Compared, Match, compare_weights
from glasslog_lab.imprints.judging import Public, Traced, Tracing
from glasslog_lab.imprints.statements import LoggedImprints
from glasslog_lab.locations import Location
from glasslog_lab.weights.files import Progress
from glasslog_lab.weights.measuring import ModelMeasured
from glasslog_lab.weights.sides import require_tensors

SEED_BITS_MIN = 40  # a random 64-bit seed is shorter only once in 16 million
SEEDS_USUAL = frozenset({67280421310721})  # the default seed of torch.Generator

Showing: TypeAlias = Callable[[Path | Location], AbstractContextManager[Progress]]


def trace_weights(
    path: Path | Location,
    imprints: LoggedImprints,
    *,
    public: Sequence[Path | Location] = (),
    rebuilt: Path | Location | None = None,
    committed: Collection[tuple[str, bytes]] = (),
    main: str | None = None,
    follow: bool = False,
    show: Showing,
) -> tuple[ModelMeasured, list[Traced]]:
    """Compare the weights at ``path`` with every fingerprint of trained weights; return their digests and the results.

    ``public`` are older local models. ``rebuilt`` are initial weights from a unique seed, and ``committed`` has the
    author and content root of the runs that committed to them. ``show`` provides a progress callback for each read.

    Raises:
        OperatingError: as ``measure``; WEIGHTS-07 if a public model has no readable tensors.
    """
    every = [*imprints.trained, *imprints.initial]

    def compare(weights: Path | Location, **options: str | None) -> Compared:
        with show(weights) as on_read:
            return compare_weights(
                weights, [fingerprint.matrices for fingerprint in every], follow=follow, on_read=on_read, **options
            )

    def list_matches(found: Compared) -> dict[int, Sequence[Match]]:
        return {fingerprint.index: matches for fingerprint, matches in zip(every, found.matches, strict=True)}

    compared = compare(path, main=main)
    at_hand = [(model, compare(model)) for model in public]
    others = [
        Public(model.name, require_tensors(model, found.measured), list_matches(found)) for model, found in at_hand
    ]
    begun = {} if rebuilt is None else list_matches(compare(rebuilt))
    tracing = Tracing(imprints, list_matches(compared), others, begun, committed)
    return compared.measured, [tracing.judge(fingerprint) for fingerprint in imprints.trained]


def list_committed(claims: Claims, root: bytes, start: RunStart) -> set[tuple[str, bytes]]:
    """Return the author and content root of each logged run that started from these initial weights.

    ``start`` is the run's initial commitment, from the owner's journal.

    Raises:
        OperatingError: IMPRINT-03 if there is no such run, or its seed is one that others might also use.
    """
    if start.seed is None or abs(start.seed).bit_length() < SEED_BITS_MIN or start.seed in SEEDS_USUAL:
        seed = "no seed" if start.seed is None else f"the seed {start.seed}, which others may have used as well"
        refuse("IMPRINT-03", f"run {quote(start.name)} has {seed}")
    runs = claims.of(TrainingRun, HEAD, start.run) if start.initial_params in (None, root) else []
    if not runs:
        refuse("IMPRINT-03", f"no logged run committed to its seeds and started from the weights {root.hex()}")
    return {(run.author, root) for run in runs}
