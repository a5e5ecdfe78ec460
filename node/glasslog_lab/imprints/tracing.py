"""A suspect and the imprints of a log, from the files to what follows (F5)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TypeAlias

from glasslog.claims import Claims
from glasslog.custody import RunStart
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.values import HEAD, TENSORS
from glasslog_host.errors import refuse
from glasslog_host.texts import quote
from glasslog_lab.imprints.comparing import Compared, Match, compare_weights
from glasslog_lab.imprints.judging import Public, Traced, Tracing
from glasslog_lab.imprints.statements import LoggedImprints
from glasslog_lab.locations import Location
from glasslog_lab.weights.files import Progress
from glasslog_lab.weights.measuring import ModelMeasured
from glasslog_lab.weights.sides import require_tensors

SEED_BITS_MIN = 40  # of 64 random bits all but one in sixteen million have more
SEEDS_USUAL = frozenset({67280421310721})  # of a torch.Generator that nobody gave one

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
    """Return what the weights at ``path`` are, and what they have in common with each imprint of trained weights.

    ``public`` are older models at hand. ``rebuilt`` are first weights that nobody else can have begun with, as
    ``committed`` says: whose runs committed to them, each with their content root. ``show`` gives what is told of the
    bytes read.

    Raises:
        OperatingError: as ``measure``; WEIGHTS-07, no tensors are read of a public model.
    """
    every = [*imprints.trained, *imprints.initial]

    def compare(weights: Path | Location, **how: str | None) -> Compared:
        with show(weights) as on_read:
            return compare_weights(weights, [one.matrices for one in every], follow=follow, on_read=on_read, **how)

    def list_matches(found: Compared) -> dict[int, Sequence[Match]]:
        return {one.index: matches for one, matches in zip(every, found.matches, strict=True)}

    compared = compare(path, main=main)
    at_hand = [(one, compare(one)) for one in public]
    others = [Public(one.name, require_tensors(one, found.measured), list_matches(found)) for one, found in at_hand]
    begun = {} if rebuilt is None else list_matches(compare(rebuilt))
    tracing = Tracing(imprints, list_matches(compared), others, begun, committed)
    return compared.measured, [tracing.judge(one) for one in imprints.trained]


def list_committed(claims: Claims, root: bytes, start: RunStart) -> set[tuple[str, bytes]]:
    """Return who logged a run that began with these first weights, each with the root.

    ``start`` is what the run committed to before its first step, as its owner handed it over.

    Raises:
        OperatingError: IMPRINT-03, nobody did, or the seed is one that others use as well.
    """
    if start.seed is None or abs(start.seed).bit_length() < SEED_BITS_MIN or start.seed in SEEDS_USUAL:
        seed = "no seed" if start.seed is None else f"the seed {start.seed}, which others may have used as well"
        refuse("IMPRINT-03", f"run {quote(start.name)} has {seed}")
    runs = claims.of(TrainingRun, HEAD, start.run) if start.initial_params in (None, root) else []
    if not runs:
        refuse("IMPRINT-03", f"no run in the log committed to its seeds and began with {TENSORS} {root.hex()}")
    return {(one.author, root) for one in runs}
