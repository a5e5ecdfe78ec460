"""Schedules that broke earlier drafts of how an epoch ends, each aimed at one rule (specs/protocol/epochs.md)."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from unittest.mock import patch

import pytest

from glasslog.consensus.checkpoint_publisher import CheckpointPublisher
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.effects import Effect, EpochBegun, FinalHeight, OwnVote, Persist, Record, StateRecovered
from glasslog.consensus.epoch_transition import EpochTransition
from glasslog.consensus.messages import Certificate, Cosignature, FinalizedRun, Message, Status, Vote, VoteKind
from system.simulation.changes import Changing, Institutes
from system.simulation.node import Node
from system.simulation.replay import run_to_end
from system.simulation.swarm import Swarm

pytestmark = pytest.mark.unit

CALM = Swarm(4, 1, heal_at=20_000, blocks=12, delay=10.0, tail=2, tail_gap=1_000, changes=1)


class OnlyOneKnows(Changing):
    """Before two disks are lost, only the first validator hears what finalizes a height, and nobody hears it say so."""

    def send(self, sender: str, receiver: str, message: Message) -> None:
        is_final = isinstance(message, Vote | Certificate) and message.kind is VoteKind.FINALIZE
        tells = is_final or isinstance(message, FinalizedRun | Status)
        if not self.faults["disk lost"] and ((is_final and receiver != "v0") or (tells and sender == "v0")):
            return
        super().send(sender, receiver, message)


def test_what_only_a_lost_validator_had_final_is_in_the_next_epoch() -> None:
    """Y6: the tip is the highest certified height. The last final one of those that are left lies below it."""
    swarm = replace(CALM, repair=True, observer=False)
    with patch.object(Institutes, "draw_lost", lambda *_: ["v0", "v1"]):
        cluster = OnlyOneKnows(swarm)
        assert run_to_end(cluster) is None
        assert cluster.faults["disk lost"] == 2
        assert cluster.oracle.start.worked.height > 2, "heights were final on one disk alone"
        with patch.object(EpochTransition, "_highest", lambda ending: ending._r.finalize_certificate):
            violation = run_to_end(OnlyOneKnows(swarm))
    assert violation is not None
    assert violation.startswith(("Y6 ", "AGREE-04 ")), violation


class LosesItsFirstVote(Changing):
    """The third validator loses its disk right after it voted in the second epoch."""

    after = 0

    def judge_record(self, node: Node, record: Record) -> None:
        super().judge_record(node, record)
        is_first = not self.faults["first vote lost"] and node.name == "v2"
        if is_first and isinstance(record, OwnVote) and record.vote.epoch == 2:
            self.faults["first vote lost"] += 1
            self.later(self.after, partial(self.institutes.lose_disk, "v2"))


@pytest.mark.parametrize("after", [0, 5, 60])
def test_a_disk_lost_after_the_first_vote_of_an_epoch_does_not_make_it_vote_twice(after: int) -> None:
    """Y10: it begins with the log again, crosses as lost, and asks in the new epoch."""
    with (
        patch.object(LosesItsFirstVote, "after", after),
        patch.object(Institutes, "draw_members", Institutes.keep_members),
    ):
        cluster = LosesItsFirstVote(replace(CALM, disks=0))
        assert run_to_end(cluster) is None
        assert cluster.faults["first vote lost"] == 1
    assert not cluster.nodes["v2"].disk.durable.lost


def test_the_same_is_found_where_a_change_ends_every_loss() -> None:
    begin = DurableState._begin_epoch

    def forget(durable: DurableState, record: object) -> None:
        begin(durable, record)  # type: ignore[arg-type]  # the record as it came
        durable.lost = False

    with (
        patch.object(DurableState, "_begin_epoch", forget),
        patch.object(Institutes, "draw_members", Institutes.keep_members),
    ):
        violation = run_to_end(LosesItsFirstVote(CALM))
    assert violation is not None
    assert violation.startswith(("A1 ", "A8 ", "A10 ")), violation


def test_a_validator_that_was_off_for_two_changes_crosses_twice() -> None:
    """Y13: it kept its state, and nobody asks it to close."""
    cluster, seen = Changing(replace(CALM, seed=2, heal_at=90_000, changes=2)), list[int]()
    cluster.later(400, partial(cluster.take_down, cluster.nodes["v3"], 80_000))
    cluster.later(80_000, lambda: seen.append(cluster.epochs.last.start.epoch))
    with patch.object(Institutes, "draw_members", Institutes.keep_members):
        assert run_to_end(cluster) is None
    assert seen == [3]
    assert [epoch.members.epoch for epoch in cluster.nodes["v3"].disk.durable.epochs] == [1, 2, 3]


class LosesDisksInTurn(Changing):
    """As an epoch begins one validator loses its disk, and another as soon as the first has recovered."""

    def judge_record(self, node: Node, record: Record) -> None:
        super().judge_record(node, record)
        is_first = isinstance(record, EpochBegun) and node.name == "v1" and not self.faults["in turn"]
        is_second = isinstance(record, StateRecovered) and self.faults["in turn"] == 1
        if is_first or is_second:
            self.faults["in turn"] += 1
            self.later(1, partial(self.institutes.lose_disk, "v1" if is_first else "v2"))


def test_disks_lost_in_turn_as_an_epoch_begins_leave_it_its_opening_note() -> None:
    """Y11: who crosses as lost cosigns the size at which the epoch began once it has recovered."""
    with patch.object(Institutes, "draw_members", Institutes.keep_members):
        cluster = LosesDisksInTurn(replace(CALM, blocks=1, hesitation=20))
        assert run_to_end(cluster) is None
    assert cluster.faults["disk lost"] == 2
    assert (2, 2) in cluster.epochs.notes


def test_who_was_cut_off_crosses_although_a_liar_finalizes_nothing() -> None:
    """Y4, Y13: the last heights stay without a finalize certificate for as long as it is away."""
    swarm = replace(CALM, cut_off=19_000, blocks=2, hesitation=300, behaviours=("never-final",))
    with patch.object(Institutes, "draw_members", Institutes.keep_members):
        cluster = Changing(swarm)
        assert run_to_end(cluster) is None
    assert cluster.faults["cut off"]
    assert cluster.epoch_of(cluster.nodes["v0"]) == 2


class CrashesAsItCrosses(Changing):
    """Every validator dies with the epoch's last record on its disk, and nothing said after it."""

    def _carry_out(self, node: Node, effect: Effect) -> None:
        super()._carry_out(node, effect)
        if isinstance(effect, Persist) and isinstance(effect.records[0], EpochBegun):
            self.crash(node)


def test_a_crash_of_all_as_they_cross_does_not_cost_the_closing_note() -> None:
    """Y11: each has kept its line before."""
    with patch.object(Institutes, "draw_members", Institutes.keep_members):
        cluster = CrashesAsItCrosses(replace(CALM, blocks=1, hesitation=20))
        assert run_to_end(cluster) is None
    assert cluster.faults["crash"] >= 4
    assert (2, 1) in cluster.epochs.notes


class TellsTwoNoLines(Changing):
    """Two validators get no line of the opening note but their own, and hear of it as a published note."""

    def send(self, sender: str, receiver: str, message: Message) -> None:
        opening = (2, self.epochs.last.start.size)
        is_line = isinstance(message, Cosignature) and (message.epoch, message.size) == opening
        if not (is_line and receiver in ("v0", "v1")):
            super().send(sender, receiver, message)


def test_who_gets_the_opening_note_whole_goes_on_to_larger_sizes() -> None:
    """Y11: those who have kept it do not repeat their lines."""
    with patch.object(Institutes, "draw_members", Institutes.keep_members):
        assert run_to_end(TellsTwoNoLines(replace(CALM, hesitation=20))) is None


class ForgetsItsLines(Changing):
    """No line of the opening note arrives until the log has grown, and then all crash."""

    def send(self, sender: str, receiver: str, message: Message) -> None:
        if self.faults["all crash"] or not isinstance(message, Cosignature) or message.epoch == 1:
            super().send(sender, receiver, message)

    def judge_record(self, node: Node, record: Record) -> None:
        super().judge_record(node, record)
        if isinstance(record, FinalHeight) and record.proposal.epoch == 2 and not self.faults["grown"]:
            self.faults["grown"] += 1
            self.later(500, self._crash_all)

    def _crash_all(self) -> None:
        self.faults["all crash"] += 1
        for node in self.nodes.values():
            self.crash(node)


def test_a_crash_of_all_before_their_lines_arrive_does_not_cost_the_opening_note() -> None:
    """Y11: nobody has cosigned a larger size, so each makes its line again."""
    with patch.object(Institutes, "draw_members", Institutes.keep_members):
        cluster = ForgetsItsLines(replace(CALM, hesitation=20))
        assert run_to_end(cluster) is None
        assert cluster.faults["all crash"] == 1
        with patch.object(CheckpointPublisher, "_awaits_opening", False):
            assert "has no note of epoch 2" in (run_to_end(ForgetsItsLines(replace(CALM, hesitation=20))) or "")
