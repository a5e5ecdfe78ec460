"""Small logs under rules version 4, whose labs can spend a whole byte budget in a few heights (L18)."""

from __future__ import annotations

from unittest.mock import patch

from glasslog.errors import AdmissionError
from glasslog.ledger import budget
from support.audit_ledger import LAB, OTHER_LAB, World, make_author

QUOTA_BYTES = 4_096  # so a small block costs 30 s, and 32 of them are a whole budget
BLOCKS_PER_HEIGHT = 8  # the small blocks that fit this quota


def make_budgeted_world() -> World:
    """Return a log that has just adopted rules version 4."""
    world = World(authors=[make_author(name, quota_bytes=QUOTA_BYTES) for name in (LAB, OTHER_LAB)], governs=True)
    world.change(rules=4)
    return world


def spend(world: World, blocks: int, *, author: str = LAB, after_ms: int = 1) -> bool:
    """Add a height of small blocks. Return False if it is invalid, so that only a corrupt quorum could add it."""
    made = world.make_blocks(author, [1] * blocks)
    time = world.state.time + after_ms
    view = world.view
    try:
        world.add_height(made, time=time)
    except AdmissionError as error:
        if error.code != "HEIGHT-10":
            raise
        world.view = view
        with patch.object(budget, "is_within_budget", return_value=True):
            world.add_height(made, time=time)
        return False
    return True


def make_spent_world() -> World:
    """Return a published log whose first lab has spent its budget, half of it before a reconfiguration."""
    world = make_budgeted_world()
    spend(world, 1, author=OTHER_LAB)
    for height in range(4):
        if height == 2:
            world.change()
        assert spend(world, BLOCKS_PER_HEIGHT)
    world.publish()
    return world
