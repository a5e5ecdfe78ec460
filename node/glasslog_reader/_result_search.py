"""Find the entries on which the weight of a replay or finding depends (specs/protocol/disputes.md).

The results are weighed once on a store that searches the log on demand, so nothing here repeats what the rules read.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import cast

from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.index.claim_store import Height
from glasslog.claims.index.examiner_checks import list_replays
from glasslog.claims.index.publisher_names import find_author
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.verdict.adverse_results import check_tests
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import HEAD, RECORDS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.training import TrainingRun
from glasslog_reader._lookup import Lookup
from glasslog_reader._searching.indexed_claims import IndexedClaimStore, open_indexed_claims
from glasslog_reader._searching.log_entry import Entry


def find_weighing_inputs(
    lookup: Lookup, works: Sequence[Entry], runs: Sequence[Entry], trust: Collection[str], roots: Sequence[bytes]
) -> tuple[list[Entry], list[Height]]:
    """Return the entries and beacons that weigh the adverse results about some works, and all replays of some runs.

    ``roots`` are the measured content roots of a download of these works.

    Raises:
        OperatingError: as ``Lookup.find``.
    """
    claims = open_indexed_claims(lookup, (), trust)
    store = cast("IndexedClaimStore", claims.store)
    store.load([*works, *runs])
    claims = claims.with_examiners([find_author(claims, each) for each in trust]).effective()
    for work in (claims.read(entry.index) for entry in works if isinstance(entry.predicate, Model | Dataset | Pin)):
        list(check_tests(claims, work, [work.weights or work.digest(RECORDS), *roots]))
    for run in (cast("Claim[TrainingRun]", claims.read(entry.index)) for entry in runs):
        for replay in list_replays(claims, run.digest(HEAD)):
            weighed = WeighedReplay(claims, replay, run)
            _ = weighed.weight, weighed.fault
    found = list(store.loaded.values())
    return [*found, *lookup.find_withdrawals(found)], store.beacons
