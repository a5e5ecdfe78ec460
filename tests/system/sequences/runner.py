"""Run the sequence of a seed."""

from system.sequences.sequence import Sequence
from system.sequences.team_sequence import TeamSequence

FIRST_TEAM_SEED = 1_000
"""Smaller seeds draw only the operations of single approvers, among which rare combinations are more frequent."""


def run_sequence(seed, services):
    """Return the report of one seed. An exception ends the sequence and counts as a failure."""
    sequence = (TeamSequence if seed >= FIRST_TEAM_SEED else Sequence)(seed, services)
    try:
        sequence.run()
    except Exception as error:  # noqa: BLE001 - the other seeds still run
        sequence.fail(f"unexpected {type(error).__name__}", repr(error))
    return sequence.report
