"""A training run's chain of custody: a hash chain with one record per optimizer step (specs/protocol/custody.md).

The chain is published in segments. A recorder appends records (``Chain``), an auditor with the records repeats the same
transitions (``verify_run``), and a reader with only the log checks that the segments join (``verify_segments``). A
chain proves order and consistency. It does not prove that no other training took place.
"""

from glasslog.custody.hash_chain import (
    Chain,
    Roots,
    StepProof,
    end_of,
    prove_step,
    verify_run,
    verify_segments,
    verify_step,
)
from glasslog.custody.replay_sampling import Shard, choose_segments, detection_probability, merge_ranks, shards_root
from glasslog.custody.run_records import (
    STATES,
    Counts,
    Event,
    EventKind,
    Level,
    Record,
    RunEnd,
    RunStart,
    Segment,
    count_event,
)

__all__ = [
    "STATES",
    "Chain",
    "Counts",
    "Event",
    "EventKind",
    "Level",
    "Record",
    "Roots",
    "RunEnd",
    "RunStart",
    "Segment",
    "Shard",
    "StepProof",
    "choose_segments",
    "count_event",
    "detection_probability",
    "end_of",
    "merge_ranks",
    "prove_step",
    "shards_root",
    "verify_run",
    "verify_segments",
    "verify_step",
]
