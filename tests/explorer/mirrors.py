"""A test's ledger as a mirror's folder, for the drivers' ``folderSource``."""

from __future__ import annotations

from pathlib import Path

from glasslog.ledger.date_list import DATES, DateList, find_clock_declarations
from glasslog.light.epoch_transitions import change_path, hand_over_path
from support.audit_ledger import World, write_tiles_folder


def write_mirror(world: World, folder: Path) -> dict[str, str]:
    """Write a published world as ``log mirror export`` does (P1, P9, P10).

    Returns what a driver needs to open it: ``folder``, the newest ``policy``, and the ``genesis`` hash in hexadecimal.
    """
    folder.mkdir(parents=True, exist_ok=True)
    write_tiles_folder(world, folder)
    votes = tuple(index for index, _ in find_clock_declarations(world.leaves, 0))
    files = {DATES: DateList(len(world.leaves), votes).encode()}
    files |= {hand_over_path(epoch): given.encode() for epoch, given in world.hand_overs.items()}
    files |= {change_path(epoch): approved for epoch, approved in world.approved.items()}
    for path, data in files.items():
        (folder / path).parent.mkdir(exist_ok=True)
        (folder / path).write_bytes(data)
    genesis = world.membership.genesis_hash.hex()
    return {"folder": str(folder), "policy": world.policy.format().decode(), "genesis": genesis}
