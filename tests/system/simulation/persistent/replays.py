"""What a faulty member can make of a long history, when it meets a node that has missed all of it."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

from glasslog.consensus.messages import FinalizedRun, Message, Proposal, SignedProposal, VoteKind
from system.simulation.persistent.generator import Generator
from system.simulation.persistent.history import History
from system.simulation.persistent.plan import Replay, Replaying


def list_replayed(fault: Replaying, history: History, generator: Generator, victim: str) -> Iterator[Message]:
    """Yield the fault's messages in ascending order of views, so that each is news to the victim."""
    random = generator.random
    heights = sorted(random.sample(list(history.proposals), min(fault.count, len(history.proposals))))
    match fault.what:
        case Replay.NULLIFIED:
            yield from (history.certify(view, VoteKind.NULLIFY) for view in _draw_skipped(history, random, fault.count))
        case Replay.NOTARIZED:
            yield from (history.certify(view, VoteKind.NOTARIZE) for view in heights)
        case Replay.FINALIZED:
            yield from (history.certify(view, VoteKind.FINALIZE) for view in heights)
        case Replay.RUNS:
            for view in heights:
                yield FinalizedRun((history.proposals[view],), history.certify(view, VoteKind.FINALIZE))
        case Replay.OLD_PARENT:
            yield from _propose_on_old_parent(history, generator, victim, fault.count)


def _draw_skipped(history: History, random: Random, count: int) -> list[int]:
    views = random.sample(range(1, history.views), count)
    return sorted(view for view in views if view not in history.proposals)


def _propose_on_old_parent(history: History, generator: Generator, victim: str, count: int) -> Iterator[Message]:
    """Yield proposals on the victim's last height: for old views, each after its certificate, and the current one."""
    network = generator.network
    parent = network.disks[victim].durable.last_final
    validators = len(network.validators)

    def propose(view: int) -> Message:
        place = 1, view, parent.height + 1, parent.view, parent.digest
        return generator.sign(SignedProposal(Proposal(*place, network.clock.wall, (), 1, bytes(32)), b""))

    first = history.views - (count - 1) * validators
    for view in range(first, history.views):
        if network.validators[view % validators] == generator.name and view - 1 not in history.proposals:
            yield history.certify(view - 1, VoteKind.NULLIFY)
            yield propose(view)
    final = generator.disk.durable.finalize_certificate
    if final is not None and network.leader(generator.name) == generator.name:
        yield final
        yield propose(generator.replica.view)
