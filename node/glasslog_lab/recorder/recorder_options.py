"""Check the options of a ``Recorder``, and supply the defaults that depend on other options."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import replace

from glasslog.custody import STATES, Level, RunStart
from glasslog.errors import ProtocolError
from glasslog_host.errors import refuse
from glasslog_lab.recorder.environment import TIED

_BUDGETED_EVERY, _BUDGETED_SECONDS = 50_000, 3_600.0  # an open segment is kept in memory
DATASETS_MAX = 900  # their roots nearly fill a start record, and the run's attestation
_NAME = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9._-]{0,99}")


class _DefaultEvery(int):
    """Tells the default from the same number given by the caller, which a budget leaves as it is."""


class _DefaultSeconds(float):
    """The same for the time."""


DEFAULT_EVERY, DEFAULT_SECONDS = _DefaultEvery(100), _DefaultSeconds(60)


def check_name(name: str) -> None:
    """Raise RECORD-06 if a run cannot have this name."""
    if not _NAME.fullmatch(name):
        refuse("RECORD-06", f"a run's name may contain letters, digits, '.', '_' and '-', not {name!r:.60}")


def check_dataset_count(count: int) -> None:
    """Raise RECORD-06 if a run cannot declare so many datasets."""
    if count > DATASETS_MAX:
        fact = (
            f"the run declares {count:,} datasets, and at most {DATASETS_MAX} fit into its start record and its "
            "attestation"
        )
        step = "put datasets with the same source and licence into one folder, and declare that folder as one dataset"
        refuse("RECORD-06", fact, step)


def choose_segment_limits(every: int, seconds: float, budget: float | None) -> tuple[int, float]:
    """Return the records and seconds after which a segment ends. Raises RECORD-06 if an argument is invalid."""
    if budget is not None and not 0 < budget <= 100:
        refuse("RECORD-06", f"a budget is a percentage above 0 and at most 100, not {budget}")
    if budget is not None:
        every = _BUDGETED_EVERY if every is DEFAULT_EVERY else every
        seconds = _BUDGETED_SECONDS if seconds is DEFAULT_SECONDS else seconds
    if every < 1 or not seconds > 0:
        refuse("RECORD-06", f"a segment of {every} records or {seconds} seconds cannot be recorded")
    return every, seconds


def choose_level(level: Level, budget: float | None) -> Level:
    """Return the run's level, which is L0 under a budget. Raises RECORD-06 if there is no such level."""
    if level not in list(Level):
        refuse("RECORD-06", f"level {level!r:.20} cannot be recorded")
    return Level(level) if budget is None else Level.L0  # the command line passes a plain number


def fit_start(start: RunStart) -> RunStart:
    """Return a start record without its list of tied tensors, which is only a hint, if it would otherwise not fit."""
    try:
        start.encode()
    except ProtocolError:  # any other fault is reported when the journal is opened
        return replace(start, environment={key: value for key, value in start.environment.items() if key != TIED})
    return start


def list_commits(level: Level, more: Collection[str]) -> tuple[str, ...]:
    """Return the states that every step commits to. Raises ValueError if ``more`` has an unknown name."""
    states = {*more, *(STATES[:1] if level is Level.L2 else ())}
    if (level is not Level.L2 and STATES[0] in states) or not states <= set(STATES):
        raise ValueError(f"commits may contain {', '.join(STATES[1:])}; parameters are committed only at level L2")
    return tuple(state for state in STATES if state in states)
