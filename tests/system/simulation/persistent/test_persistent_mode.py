"""The mode itself: it covers every message, it uses a node's settings, and each of its oracles can fail."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache
from itertools import count
from types import SimpleNamespace
from typing import Any, get_args

import pytest

from glasslog.consensus import effects as fx
from glasslog.consensus import messages as m
from glasslog.consensus.replica import Replica
from glasslog.ledger.block import Ref
from glasslog_node.config import Pacing, Timers
from glasslog_node.startup import timing_of
from system.simulation.__main__ import main
from system.simulation.campaign import run_chunk
from system.simulation.persistent.generator import BUILDERS, RESPONSES
from system.simulation.persistent.network import NODE_TIMING, SimulatedNetwork
from system.simulation.persistent.plan import Content, Plan, Tampering, Unsolicited, draw_plan
from system.simulation.persistent.run import Run

pytestmark = pytest.mark.journey

MESSAGE_TYPES = set(get_args(m.Message.__value__))
CHATTER = Unsolicited("bad-lab", ("v0",), m.NoteRequest, Content.UNCHANGED, 100)
HARMLESS = Plan(4, 0, faulty=("bad-lab",), faults=(CHATTER,), rounds=2)

Defect = Callable[[Replica, fx.Event, list[fx.Effect]], list[fx.Effect]]

# --- the generator ----------------------------------------------------------------------------------


def test_every_message_type_has_a_builder_and_every_request_has_responses() -> None:
    assert set(BUILDERS) == MESSAGE_TYPES
    assert set(RESPONSES) == {kind for kind in MESSAGE_TYPES if kind.__name__.endswith("Request")}


def test_seeds_tamper_with_every_message_type_and_send_it_unsolicited() -> None:
    faults = [fault for seed in range(300) for fault in draw_plan(4, seed).faults]
    assert {fault.kind for fault in faults if isinstance(fault, Tampering)} == MESSAGE_TYPES
    assert {fault.kind for fault in faults if isinstance(fault, Unsolicited)} == MESSAGE_TYPES


@pytest.mark.parametrize("content", [Content.UNCHANGED, Content.MUTATED])
def test_generated_messages_of_every_type_pass_the_decoder(content: Content) -> None:
    run = Run(Plan(4, 0, faulty=("v3",), rounds=1))
    assert run.find_violation() is None
    (member,) = run.members
    for kind in list(BUILDERS) * 5:
        member.generate(["v0"], kind, content)
    assert set(member.sent) == {kind.__name__ for kind in MESSAGE_TYPES}


@pytest.mark.parametrize("validators", [4, 5, 6, 7])
def test_a_quorum_is_healthy_while_faults_are_active(validators: int) -> None:
    for seed in range(100):
        plan = draw_plan(validators, seed)
        unhealthy = {*plan.faulty, plan.absent if plan.faults_begin_early else None}
        assert len(unhealthy & set(plan.names[:validators])) <= (validators - 1) // 3


# --- the network and the commands -------------------------------------------------------------------


def test_timers_are_the_defaults_of_a_node() -> None:
    config: Any = SimpleNamespace(timers=Timers(), pacing=Pacing())
    assert timing_of(config) == NODE_TIMING


def test_rate_limiter_drops_a_flood() -> None:
    network = SimulatedNetwork()
    for _ in range(200):
        network.send("lab", "v0", m.RunRequest(1))
    network.run(100)
    assert set(network.rate_limited) == {"lab"}


def test_messages_queue_behind_each_other_on_a_slow_link() -> None:
    network, arrivals = SimulatedNetwork(faulty=["lab"], delay=50), list[int]()
    network.run(500)
    network.bandwidth = lambda sender, receiver: 100
    network.on_arrival = lambda sender, receiver, message: arrivals.append(network.now - 500)
    for _ in range(2):
        network.send("lab", "v0", m.BlockBody(b"", bytes(10_000)))
    network.run(300)
    assert arrivals == [150, 250]


def test_lab_that_reaches_one_validator_publishes() -> None:
    network = SimulatedNetwork()
    for name in network.validators[1:]:
        network.disconnect("lab", name)
    assert network.publish(2)


def test_replay_prints_the_same_account_each_time(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.argv", ["replay", "--about=persistent", "--validators=4", "--seed=1", "--messages"])
    main()
    first = capsys.readouterr().out
    main()
    assert capsys.readouterr().out == first
    assert str(draw_plan(4, 1)) in first
    assert "lab -> v1: Status(epoch=1" in first


def test_campaign_runs_the_mode() -> None:
    assert run_chunk((4, "persistent"), (1, 2)).tally.seeds == 1


# --- the oracles ------------------------------------------------------------------------------------


def violation_with(defect: Defect, plan: Plan = HARMLESS) -> str:
    """Run a plan with replicas whose effects pass through the defect."""

    class Defective(Replica):
        def step(self, now: fx.Now, event: fx.Event) -> list[fx.Effect]:
            return defect(self, event, super().step(now, event))

    return Run(plan, Defective).find_violation() or "no violation"


def violation_on_chatter(action: Callable[[Replica], fx.Effect | None]) -> str:
    """Run with a replica that takes this action on each of the faulty lab's requests."""

    def defect(replica: Replica, event: fx.Event, effects: list[fx.Effect]) -> list[fx.Effect]:
        match event:
            case fx.PeerMessage("bad-lab", m.NoteRequest()) if (effect := action(replica)) is not None:
                return [*effects, effect]
            case _:
                return effects

    return violation_with(defect)


def test_block_that_is_final_but_never_published_is_found() -> None:
    found = violation_with(
        lambda replica, event, effects: [each for each in effects if not isinstance(each, fx.Cosign)]
    )
    assert found.startswith("PUBLICATION block 1 of lab is final but not published")


@pytest.mark.parametrize("epochs", [0, 1])
def test_node_that_catches_up_only_among_honest_peers_is_found(epochs: int) -> None:
    def stop_asking(replica: Replica, event: fx.Event, effects: list[fx.Effect]) -> list[fx.Effect]:
        if replica.config.name == "watch" and event == fx.PeerUp("bad-lab"):
            vars(replica)["is_stuck"] = True
        return [each for each in effects if not (isinstance(each, fx.Send) and "is_stuck" in vars(replica))]

    found = violation_with(stop_asking, replace(HARMLESS, absent="watch", missed_blocks=2, missed_epochs=epochs))
    assert found.startswith("CATCH-UP watch has height 0")


def test_table_that_exceeds_the_bound_is_found_and_named() -> None:
    found = violation_on_chatter(lambda replica: vars(replica).setdefault("leak", []).append(bytes(100_000)))
    assert found.startswith("MEMORY of v0 exceeds")
    assert found.endswith("in leak")


def test_slow_growth_below_the_bound_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("system.simulation.persistent.run.GROWTH_PERIODS", (3_000, 6_000, 12_000))
    found = violation_on_chatter(lambda replica: vars(replica).setdefault("leak", []).append(bytes(100)))
    assert found.startswith("MEMORY of v0 still grows")


def test_small_table_that_fills_up_is_accepted() -> None:
    numbers = count()
    found = violation_on_chatter(lambda replica: vars(replica).update({f"slot {next(numbers) % 64}": bytes(1_000)}))
    assert found == "no violation"


def test_cache_of_a_module_is_found_and_named(monkeypatch: pytest.MonkeyPatch) -> None:
    cached, sizes = lru_cache(1_024)(lambda data: None), count(100_000)
    monkeypatch.setattr(m, "leak", cached, raising=False)
    found = violation_on_chatter(lambda replica: cached(bytes(next(sizes))))
    assert found.startswith("MEMORY of the modules exceeds")
    assert found.endswith("messages.leak")


def test_stored_forks_are_found() -> None:
    forks = (fx.HeldBlock(Ref("bad-lab", 9, number.to_bytes(32)), b"", b"") for number in count())
    assert "versions of block 9 of bad-lab" in violation_on_chatter(lambda replica: fx.Persist((next(forks),)))


def test_other_records_that_fill_the_disk_are_found() -> None:
    votes = (m.Vote(1, view, m.VoteKind.NULLIFY, b"", 0, bytes(100_000)) for view in count(1_000))
    assert violation_on_chatter(lambda replica: fx.Persist((fx.OwnVote(next(votes)),))).startswith("DISK of v0 exceeds")


def test_halt_false_accusation_and_exception_are_found() -> None:
    def crash(replica: Replica) -> None:
        raise KeyError("planted")

    assert violation_on_chatter(lambda replica: fx.Halt("AGREE-01", "planted")).startswith("HALT v0")
    assert violation_on_chatter(lambda replica: fx.PeerMisbehaved("v1", "RUN-01", "")).startswith("ACCUSATION v0")
    assert violation_on_chatter(crash).startswith("CRASH KeyError")


def test_request_that_is_repeated_without_a_pause_is_found() -> None:
    repeated = [fx.Send("bad-lab", m.RunRequest(1))] * 100
    assert violation_with(lambda replica, event, effects: [*effects, *repeated]).startswith("TRAFFIC")


def test_fork_is_found() -> None:
    def alter_height(effect: fx.Effect) -> fx.Effect:
        match effect:
            case fx.Persist((fx.FinalHeight() as height, *others)):
                return fx.Persist((replace(height, proposal=replace(height.proposal, root=bytes(32))), *others))
            case _:
                return effect

    def fork(replica: Replica, event: fx.Event, effects: list[fx.Effect]) -> list[fx.Effect]:
        return list(map(alter_height, effects)) if replica.index == 0 else effects

    assert violation_with(fork).startswith("FORK")
