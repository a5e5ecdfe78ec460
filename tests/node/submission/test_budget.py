"""An author under a byte budget (S11, S12), with a real store and the ledger's own check of every height."""

from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import trio
import trio.lowlevel
from hypothesis import example, given, settings
from hypothesis import strategies as st
from trio.testing import MockClock

from glasslog.encoding.statement import encode_statement
from glasslog.ledger import budget
from glasslog.ledger.entry import decode_leaf
from glasslog.predicates.base import TYPE_PREFIX
from glasslog.predicates.field_types import RECORDS, STATEMENT
from glasslog_host.errors import RequestError
from glasslog_node.submission.request_body_parser import batch_of
from glasslog_node.submission.service import AuthorLimits
from glasslog_store.spool import Stage
from node.author_world import AUTHOR, Office
from node.relay_world import note, outcome, with_desk
from support.example_counts import few
from support.publishers import FakePublisher

QUOTA = 8_192
SPENT = budget.BURST_MS - 4 * budget.PERIOD_MS  # all but the reserve


def attest(kind, number, subject=None, **predicate):
    subjects = [{"name": f"{kind} {number}", "digest": subject or {"sha256": number.to_bytes(32)}}]
    return note(number, **predicate) | {"subject": subjects, "predicateType": f"{TYPE_PREFIX}{kind}:v1"}


def identify(statement):
    return {STATEMENT: sha256(encode_statement(statement)).digest()}


def withdraw(number, target):
    return attest("withdrawal", number, target, target={"digest": target}, reason="error", since="2027-01-01")


def make_bulk(count, start=1_000):
    return [note(number, padding="." * 1_500) for number in range(start, start + count)]


class Lab:
    """An author in an epoch with budgets, of which it has used `used_ms`. The log's clock moves only by `tick`."""

    def __init__(self, folder, used_ms=SPENT, quota=QUOTA, **limits):
        self.limits = AuthorLimits(quota_entries=4_096, quota_bytes=quota, **limits)
        self.office = Office.new(folder / "store", self.limits)
        self.world = world = self.office.world
        members = tuple(replace(member, quota_bytes=quota) for member in world.membership.members)
        world.membership = replace(world.membership, members=members)
        world.state = replace(world.state, paid_until={AUTHOR: world.clock_ms + used_ms})
        self.restart(is_new_epoch=True)

    def close(self):
        self.office.close()

    def restart(self, *, is_new_epoch=False):
        if is_new_epoch:
            self.office.store.commit([self.world.change(rules=4)])
        self.office.close()
        self.office = Office.open(self.office.path, self.world, self.limits)

    @asynccontextmanager
    async def running(self):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.office.run_author)
            yield
            nursery.cancel_scope.cancel()

    def run(self, work):
        async def main():
            async with self.running():
                return await work()

        return trio.run(main, clock=MockClock(autojump_threshold=0))

    async def submit(self, *statements):
        batch = batch_of([encode_statement(statement) for statement in statements], as_is=True)
        return (await self.office.author.submit(batch, key=None)).submission

    async def rest(self):
        """Return once the author closes no further block: it has waited several times with the same chain."""
        author, store = self.office.author, self.office.store
        waits, tip = 0, store.own_tip()
        note_throttled = author._note_throttled

        def count_wait():
            nonlocal waits, tip
            note_throttled()
            is_pausing = author._budget.measure_pause(0, trio.current_time() - author._closed_at)
            waits = waits + 1 if store.own_tip() == tip and not is_pausing else 0
            tip = store.own_tip()

        author._note_throttled = count_wait
        while waits < 3 and store.spool_depth().waiting:
            await trio.sleep(0.25)
        del author._note_throttled

    def finalize(self):
        """Finalize each closed block at once, which fails unless the budget covers it."""
        for _ in self.office.store.unfinal_blocks():
            self.office.finalize(1)

    async def tick(self, seconds=0):
        self.world.clock_ms += seconds * 1_000
        await self.rest()
        self.finalize()

    def logged(self):
        return [decode_leaf(entry).statement for entry in self.office.statements()]

    def used_ms(self):
        return self.world.state.paid_until[AUTHOR] - self.world.clock_ms

    def forecast(self, submission):
        author = self.office.author
        return author.add_forecast(author.state(submission)).budget_wait_seconds


# --- the queue's promise ----------------------------------------------------------------------------

PROTECTIVE = ("withdrawal", "dataset withdrawal", "notice", "relayed withdrawal", "revocation", "suspension")
KINDS = ("bulk", "bulk", "bulk", "release", "model", "pin", "dataset", "run", "result", "envelope", *PROTECTIVE)
BATCHES = st.lists(st.tuples(st.sampled_from(KINDS), st.integers(0, 99)), min_size=1, max_size=8)
STEPS = st.one_of(BATCHES, BATCHES, st.integers(0, 60), st.sampled_from(["rest", "restart", "epoch"]))


@dataclass
class Item:
    kind: str
    statement: dict
    after: list  # the items that must be before it in the log
    publisher: FakePublisher | None = None
    records: bytes | None = None  # of a dataset, or of the one that a run uses


def make_item(kind, choice, earlier, publishers):
    number = len(earlier)
    cited = [earlier[choice % number]] if earlier else []
    reference = identify(cited[0].statement if cited else note(0))
    records = bytes([choice % 2 + 1]) * 32
    if kind == "withdrawal":
        return Item(kind, withdraw(number, reference), cited)  # test_passing.py tests what else it takes along
    if kind == "dataset withdrawal":
        uses = [item for item in earlier if item.records == records and item.kind != kind]
        return Item(kind, withdraw(number, {RECORDS: records}), uses, records=records)
    if kind == "dataset":
        # An earlier withdrawal must not reach its correction.
        corrected = [item for item in earlier if item.kind == "dataset withdrawal" and item.records == records]
        return Item(kind, attest(kind, number, {RECORDS: records}), corrected, records=records)
    if kind == "run":
        return Item(kind, attest("training-run", number, datasets=[{"digest": {RECORDS: records}}]), [], None, records)
    if kind in ("result", "notice"):
        type_name = "evaluation" if kind == "result" else "compromise-notice"
        return Item(kind, attest(type_name, number, bar={"digest": reference}), cited)
    if kind == "bulk":
        return Item(kind, note(number, padding="." * 40 * choice), [])
    if kind in ("release", "model", "pin"):
        return Item(kind, attest(kind, number), [])
    return make_publishers_item(kind, publishers[choice % 2], earlier)


def make_publishers_item(kind, publisher, earlier):
    number = len(earlier)
    statement = {
        "envelope": lambda: publisher.envelope(note(number)),
        "relayed withdrawal": lambda: publisher.envelope(withdraw(number, identify(note(0)))),
        "revocation": lambda: publisher.key_set(()),
        "suspension": lambda: publisher.admission(f"n{number}@{AUTHOR}", status="suspended"),
    }[kind]()
    return Item(kind, statement, [item for item in earlier if item.publisher is publisher], publisher)


class Story:
    """The steps of a test, and what they have submitted."""

    def __init__(self, lab, steps):
        self.lab = lab
        self.todo = list(steps)
        self.items = []
        self.batches = {}
        self.publishers = [FakePublisher(f"{label}@{AUTHOR}", lab.world.genesis_hash) for label in "ab"]

    async def play(self):
        """Take the steps up to the next one that stops the node, and return the last."""
        while self.todo and (step := self.todo.pop(0)) not in ("restart", "epoch"):
            if step == "rest":
                await self.lab.rest()
            elif isinstance(step, int):
                await self.tick(step)
            else:
                for kind, choice in step:
                    self.items.append(make_item(kind, choice, self.items, self.publishers))
                batch = self.items[-len(step) :]
                self.batches[await self.lab.submit(*(item.statement for item in batch))] = batch
        return step

    async def drain(self):
        while self.lab.office.store.spool_depth().unfinal:
            await self.tick(100)

    async def tick(self, seconds):
        lab = self.lab
        await lab.tick(seconds)
        logged = lab.logged()
        if any(item.kind in PROTECTIVE and encode_statement(item.statement) not in logged for item in self.items):
            assert lab.used_ms() > budget.BURST_MS - budget.PERIOD_MS, "the reserve could have paid for a block"
        for submission, batch in self.batches.items():
            is_final = all(encode_statement(item.statement) in logged for item in batch)
            assert (lab.office.author.state(submission).stage is Stage.FINAL) == is_final
        assert lab.office.store.count_unfinal() == len(self.items) - len(logged)


@pytest.mark.extended
@settings(max_examples=few(30), deadline=None)
@given(st.sampled_from([SPENT - 40_000, SPENT, budget.BURST_MS]), st.lists(STEPS, max_size=16))
@example(SPENT, [[("bulk", 9), ("release", 0), ("bulk", 9), ("withdrawal", 0), ("bulk", 9)], "rest", "epoch", 0])
@example(SPENT, [[("bulk", 9), ("dataset", 0), ("run", 0), ("envelope", 0)], [("dataset withdrawal", 0)], 0])
@example(SPENT, [[("bulk", 9), ("envelope", 0), ("suspension", 0)], "rest", "restart", [("notice", 0)], 0])
@example(SPENT, [[("bulk", 9), ("run", 0), ("bulk", 9), ("withdrawal", 2)], 0])
@example(SPENT, [[("bulk", 9), ("dataset withdrawal", 0), ("dataset", 0), ("notice", 2)], 0])
def test_every_item_is_logged_once_and_only_what_protects_readers_passes(used_ms, steps):
    with TemporaryDirectory() as folder, closing(Lab(Path(folder), used_ms)) as lab:
        story = Story(lab, steps)
        while story.todo:
            lab.restart(is_new_epoch=lab.run(story.play) == "epoch")
        lab.run(story.drain)

        items = story.items
        assert sorted(lab.logged()) == sorted(encode_statement(item.statement) for item in items)
        assert lab.office.store.spool_depth().bytes == 0
        index = {}
        for submission, batch in story.batches.items():
            state = lab.office.author.state(submission)
            for position, item in enumerate(batch):
                index[id(item)] = state.index(position)
                entry = decode_leaf(lab.office.store.entry(state.index(position)))
                assert entry.statement == encode_statement(item.statement)
    assert all(index[id(before)] < index[id(item)] for item in items for before in item.after)
    cited = {id(before) for item in items for before in item.after}
    for place, item in enumerate(items):
        if item.kind == "bulk" and id(item) not in cited:
            assert all(index[id(before)] < index[id(item)] for before in items[:place]), "bulk passes nothing"


def test_a_stream_of_notices_does_not_hold_back_a_withdrawal(tmp_path):
    withdrawal = withdraw(0, identify(note(9)))
    with closing(Lab(tmp_path, used_ms=budget.BURST_MS)) as lab:

        async def work():
            await lab.submit(*make_bulk(10), withdrawal)
            for number in range(1, 7):
                await lab.submit(attest("compromise-notice", number))
                await lab.tick(15)  # pays for one small block

        lab.run(work)
        assert encode_statement(withdrawal) in lab.logged()


# --- pacing -----------------------------------------------------------------------------------------


def test_bulk_leaves_the_reserve_also_when_a_restart_finds_pending_blocks(tmp_path):
    with closing(Lab(tmp_path, used_ms=0)) as lab:

        async def flood():
            await lab.submit(*make_bulk(200))
            await lab.rest()

        lab.run(flood)
        pending = lab.office.store.unfinal_blocks()
        lab.restart()
        lab.run(lab.rest)
        assert lab.office.store.unfinal_blocks() == pending
        lab.finalize()
        assert SPENT - budget.PERIOD_MS < lab.used_ms() <= SPENT + len(pending)  # each height takes a millisecond


def test_forecast_says_when_a_submission_fits(tmp_path):
    with closing(Lab(tmp_path, quota=65_536)) as lab:

        async def work():
            submissions = [await lab.submit(*make_bulk(100, start)) for start in (0, 100, 200)]
            await lab.rest()
            forecasts = {submission: lab.forecast(submission) for submission in submissions}
            assert lab.office.author.forecast_wait() == forecasts[submissions[-1]]
            seconds = 0
            for submission in submissions:
                while lab.office.author.state(submission).stage is Stage.SPOOLED:
                    await lab.tick(5)
                    seconds += 5
                assert forecasts[submission] == pytest.approx(seconds, abs=10)
                assert not lab.forecast(submission)

        lab.run(work)


def test_light_steady_load_lets_the_budget_recover(tmp_path):
    """Each entry in a block of its own would be charged 2.5 times what the author earns."""
    with closing(Lab(tmp_path, quota=49_152)) as lab:

        async def work():
            clock = trio.lowlevel.current_clock()
            clock.autojump_threshold = float("inf")
            for number in range(100):
                await lab.submit(note(number))
                lab.world.clock_ms += 1_000
                clock.jump(1)
                await trio.lowlevel.checkpoint()
                await trio.testing.wait_all_threads_completed()
                lab.finalize()

        lab.run(work)
        assert len(lab.logged()) > 50
        assert lab.used_ms() < SPENT - 30_000


@pytest.mark.parametrize(("quota", "code"), [(0, "SUBMIT-10"), (100, "SUBMIT-10"), (1_100, "SUBMIT-05")])
def test_item_that_the_quota_can_never_pay_for_is_refused(tmp_path, quota, code):
    with closing(Lab(tmp_path, quota=quota)) as lab, pytest.raises(RequestError, match=f"{code}.* {quota} bytes"):
        trio.run(lab.submit, note(0))


def test_smallest_usable_quota_still_logs_bulk_and_withdrawals(tmp_path):
    withdrawal = withdraw(1, identify(note(9)))
    with closing(Lab(tmp_path, quota=len(encode_statement(withdrawal)) + 1_050)) as lab:

        async def work():
            await lab.submit(note(0), withdrawal)
            await lab.tick()
            assert lab.logged() == [encode_statement(withdrawal)]
            await lab.tick(240)
            assert len(lab.logged()) == 2

        lab.run(work)


def test_full_queue_takes_a_withdrawal_and_nothing_else(tmp_path):
    with closing(Lab(tmp_path, spool_entries_max=20)) as lab:

        async def work():
            await lab.submit(*make_bulk(20))
            await lab.rest()
            for refused in (note(0), note(0, text=f"{TYPE_PREFIX}withdrawal:v1")):
                with pytest.raises(RequestError, match=r"SUBMIT-02.* byte budget needs about 2 min"):
                    await lab.submit(refused)
            await lab.submit(withdraw(1, identify(note(9))))
            await lab.tick()
            assert len(lab.logged()) == 1

        lab.run(work)


@pytest.mark.extended
def test_sponsor_relays_a_withdrawal_past_its_bulk_and_tells_the_publisher_of_the_wait(tmp_path):
    with closing(Lab(tmp_path, quota=65_536)) as lab:

        async def work(desk):
            await lab.submit(*make_bulk(100))
            publisher = await desk.admit("small")
            await lab.tick()
            waiting = await desk.relay(publisher.envelope(note(0)))
            await lab.rest()
            assert (await desk.public.get(waiting.headers["location"])).json()["budget_wait_seconds"] > 60
            sent = 1
            while outcome(answer := await desk.relay(publisher.envelope(note(sent), seq=sent))) == 202:
                sent += 1
            assert outcome(answer) == (429, "RELAY-04")

            withdrawal = publisher.envelope(withdraw(0, identify(note(0))), seq=sent)
            assert outcome(await desk.relay(withdrawal, as_is="true")) == 202
            await lab.tick()
            assert lab.logged()[-1] == encode_statement(withdrawal)
            assert not set(map(encode_statement, make_bulk(100))) & set(lab.logged())
            assert outcome(await desk.relay(publisher.envelope(note(0), seq=sent + 1))) == 202  # its share is free

        with_desk(lab.office, work)
