"""Turn proved entries, from a lookup or a proof file, into the ``Claims`` that an audit of the whole log would give."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.attestation_reader import ClaimsReader
from glasslog.claims.index.claim_store import Height, MemoryClaimStore
from glasslog.publishers.registry import Registry
from glasslog_reader.searching.log_entry import Entry


def make_claims(
    entries: Iterable[Entry],
    times: Mapping[int, int] | None = None,
    genesis_hash: bytes | None = None,
    beacons: Iterable[Height] = (),
) -> Claims:
    """Return entries as ``Claims``. Their envelopes must already be credited or rejected.

    Args:
        entries: The entries, in any order and possibly repeated.
        times: The times of their heights by log index, in milliseconds since 1970. An entry without one gets the time
            of the next entry that has one, or else of the last.
        genesis_hash: The log's identity. Without it, admissions and key sets are ignored.
        beacons: The heights whose roots replays name.
    """
    reader = ClaimsReader(genesis_hash=genesis_hash)
    for index, entry in sorted({entry.index: entry for entry in entries}.items()):
        if entry.rejection is None:  # the entries here may be too few to reject it again
            reader.take_entry(index, entry.leaf, entry.credit, entry.disowned_at, entry.ids, entry.predicate)
    dated = [Height(index + 1, time, b"") for index, time in (times or {}).items()]
    reader.batch.heights += sorted([*dated, *beacons])
    claims = Claims(MemoryClaimStore(), registry=Registry(checks_sequence=False))
    claims.add(reader.batch)
    return claims
