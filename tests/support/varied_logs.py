"""Logs from all of the tests' generators, for comparing two ways to reach one answer."""

from copy import copy
from unittest.mock import patch

from support.audit_ledger import World
from support.claims_ledger import Story
from system.tamperings.histories import DISHONEST
from verdict.generator import make_log
from verdict.pin_generator import make_pinned_log
from verdict.rivals.generator import make_story
from verdict.rivals.writer import StoryLog


def _make_history(seed):
    """Return the honest history for seed 0, and then each dishonest one."""
    story = Story()
    story.world = World(speak=True)  # its validators can attest the index
    if seed:
        DISHONEST[(seed - 1) % len(DISHONEST)].edit(story)
    return story.grow()


GENERATORS = {
    "history": _make_history,
    "releases": lambda seed: make_log(seed, indexed=False).world,
    "pins": lambda seed: make_pinned_log(seed, is_dishonest=seed % 2 == 1).world,
    "dispute": lambda seed: StoryLog(make_story(seed)).world,
}
SAMPLE = [(kind, seed) for kind in GENERATORS for seed in range(2)]
REST = [(kind, seed) for kind in GENERATORS for seed in range(2, len(DISHONEST) + 1 if kind == "history" else 16)]


def list_stages(kind, seed):
    """Return a log as it was before each of its heights but the first, and at its end."""
    stages, add_height = [], World.add_height

    def keep_and_add(world, *arguments, **options):
        stage = copy(world)
        for name in ("leaves", "tiles", "records", "spans", "approved", "hand_overs"):
            setattr(stage, name, copy(getattr(world, name)))
        stages.append((world, stage))
        return add_height(world, *arguments, **options)

    with patch.object(World, "add_height", keep_and_add):
        last = GENERATORS[kind](seed)
    return [*[stage for world, stage in stages if world is last][1:], last]
