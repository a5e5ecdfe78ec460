"""Measured tables and cases: what an examiner and a secret's owner hand to each other."""

from __future__ import annotations

from glasslog.detection.watermark.g_value_scoring import correlate, max_z_score
from glasslog.detection.watermark.key_commitment_proof import CaseFile
from glasslog.detection.watermark.token_pair_score_table import Table, make_table
from system.fuzz.mutators import mutate_bytes, mutate_cbor
from system.fuzz.target import Target, accepted


def run_table(data: bytes) -> None:
    table = Table.decode(data)
    with accepted():
        assert Table.decode(table.encode()) == table, "written, and read otherwise"
        assert abs(correlate(table, bytes(32)).z) <= max_z_score(table) + 1e-6, "it leans farther than it can"


def run_case(data: bytes) -> None:
    case = CaseFile.decode(data)
    with accepted():
        assert case.encode() == data, "accepted, and encoded otherwise"


def _list_tables() -> list[bytes]:
    entries = [(1, 2, 0.5), (1, 9, -1.0), (7, 0, 0.25)]
    return [make_table({"access": "text"}, 6, entries, [(1, 2, 1.0)]).encode(), make_table({}, 1, []).encode()]


def _list_cases() -> list[bytes]:
    return [
        CaseFile(b"plan", b"coins", b"secret", (b"drawn", b"before"), (b"logged",)).encode(),
        CaseFile(b"", b"", b"").encode(),
    ]


TARGETS = (
    Target("coins-table", run_table, _list_tables, mutators=(mutate_bytes,), weight=0.5),
    Target("coins-case", run_case, _list_cases, mutators=(mutate_cbor,), size_max=1_024, weight=0.5),
)
