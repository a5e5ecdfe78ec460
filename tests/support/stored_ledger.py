"""A test's ledger as a replica's store."""

from __future__ import annotations

from pathlib import Path

from glasslog_store import Store, create_guard, default_guard_path
from support.audit_ledger import World


def write_store(folder: Path, world: World) -> Path:
    create_guard(default_guard_path(folder), world.membership.genesis_hash)
    with Store.open(folder, create=True, genesis=world.genesis) as store:
        for records in world.records:
            store.commit(records)
    return folder
