"""S12: an acknowledged entry is logged once or visibly rejected, whatever a reconfiguration takes from its author."""

from dataclasses import replace
from functools import partial
from random import Random

import pytest
import trio

from cli.test_cli import Shell
from glasslog.sealing.commitments import encode_item
from glasslog_host.errors import RequestError
from glasslog_lab.spool import Spool, pack
from glasslog_node.submission.progress import describe_rejection
from glasslog_node.submission.queue_review import review_queue
from glasslog_node.submission.request_body_parser import CBOR, batch_of
from glasslog_node.submission.service import AuthorLimits, NonAuthor
from glasslog_store.backup import backup_replica
from glasslog_store.spool import Stage, requeue_unfinalized
from node.api_world import with_api
from node.author_world import AUTHOR, LIMITS, Office, numbers, until
from node.relay_world import note, outcome, with_desk
from node.scitt_world import open_scitt, signed_statement
from node.store_world import statement
from node.submission.test_service import run

CUT = AuthorLimits(10, 4_096, close_interval=0.001)
LARGE = 6_000


class Lab:
    """An author whose epoch can end with other limits."""

    def __init__(self, path):
        self.office, self.epoch = Office.new(path), 1

    def reconfigure(self, limits, *, is_author=True):
        store = self.office.store
        store._submit(lambda txn: requeue_unfinalized(txn, store.environment.db)).result()
        self.office.close()
        self.office, self.epoch = Office.open(self.office.path, self.office.world, limits), self.epoch + 1
        trio.run(review_queue, self.office.store, self.office.author if is_author else None, self.epoch)

    def submit(self, key, items):
        return trio.run(partial(self.office.author.submit, replace(batch_of(items, as_is=True), sealed=True), key=key))

    def close_blocks(self):
        run(self.office, lambda: until(lambda: not self.office.store.spool_depth().waiting))

    def settle(self):
        self.close_blocks()
        self.office.finalize()

        async def publish():
            self.office.publish()

        trio.run(publish)


@pytest.fixture
def lab(tmp_path):
    made = Lab(tmp_path / "store")
    yield made
    made.office.close()


def test_entry_over_a_lowered_quota_is_reported_and_blocks_no_other(lab):
    items = [statement(0), statement(1, LARGE), statement(2, LARGE), statement(3)]
    lab.submit("mixed", items)
    lab.submit("later", [statement(4)])
    lab.reconfigure(CUT)
    lab.settle()

    async def work(api):
        api.log.size = lab.office.store.published_size
        state = (await api.client.get("/v1/submissions/mixed")).json()
        assert state["state"] == "rejected"
        assert [(part["position"], part["count"]) for part in state["rejected"]] == [(1, 2)]
        for rest in ("?wait=sealed", "?wait=published", "/bundles/1"):
            assert outcome(await api.client.get(f"/v1/submissions/mixed{rest}")) == (410, "SUBMIT-12")
        assert (await api.client.get("/v1/submissions/mixed/bundles/3")).content.endswith(items[3])
        assert (await api.client.get("/v1/submissions/later?wait=published")).json()["state"] == "published"
        assert outcome(await api.post(b"".join(items), CBOR, **{"idempotency-key": "mixed"})) == (422, "SUBMIT-12")
        assert outcome(await api.post(items[0], CBOR, **{"idempotency-key": "mixed"})) == (409, "SUBMIT-09")

    with_api(lab.office, work)
    assert (len(lab.office.statements()), lab.office.store.rejected_total().count) == (3, 2)


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.extended) for seed in range(1, 12))])
def test_any_order_of_quotas_and_retries_logs_each_entry_once(lab, seed):
    random, batches = Random(seed), {}
    roomy = replace(LIMITS, close_interval=0.001)
    for step in range(6):
        lab.reconfigure(roomy)
        batches[f"key-{step}"] = [statement(10 * step + at, random.choice([0, 2_000, LARGE])) for at in range(5)]
        for key in (f"key-{step}", random.choice(list(batches))):
            lab.submit(key, batches[key])
        for _ in range(2):
            lab.reconfigure(random.choice([CUT, replace(CUT, quota_bytes=2_000), replace(CUT, quota_entries=0)]))
            if random.random() < 0.6:
                random.choice([lab.settle, lab.close_blocks])()
    lab.reconfigure(roomy)
    lab.settle()
    assert len(lab.office.statements()) + lab.office.store.rejected_total().count == 30

    lab.reconfigure(roomy)
    for key, items in batches.items():
        lab.submit(key, items)
    lab.settle()
    store = lab.office.store
    assert numbers(lab.office.statements()) == list(range(30))
    assert (store.rejected_total().count, store.spool_depth().bytes, store.oldest_waiting_ms()) == (0, 0, None)
    for key, items in batches.items():
        state = lab.office.author.state(key)
        assert all(store.entry(state.index(position)).endswith(item) for position, item in enumerate(items))


@pytest.mark.parametrize(
    ("limits", "code"), [(AuthorLimits(0, 1 << 20), "SUBMIT-10"), (AuthorLimits(9, 0), "SUBMIT-05")]
)
def test_quota_of_zero_rejects_a_sealed_entry_and_acknowledges_nothing(lab, limits, code):
    lab.submit("sealed", [encode_item(b"s" * 32, b"r" * 32)])
    lab.reconfigure(limits)
    assert trio.run(lab.office.author.wait, "sealed", Stage.PUBLISHED).is_rejected(0)
    with pytest.raises(RequestError, match=code):
        lab.submit("new", [statement(0)])


def test_removed_member_answers_for_all_that_it_acknowledged(lab):
    lab.submit("logged", [statement(0)])
    lab.settle()
    lab.submit("waiting", [statement(1)])
    lab.reconfigure(LIMITS, is_author=False)
    node = lab.office.author = NonAuthor(AUTHOR, lab.office.store, trio.Event())

    assert trio.run(node.wait, "logged", Stage.PUBLISHED).stage is Stage.PUBLISHED
    assert trio.run(node.wait, "waiting", Stage.PUBLISHED).is_rejected(0)
    assert lab.submit("logged", [statement(0)]).repeated
    for key, code in (("waiting", "SUBMIT-12"), ("new", "SUBMIT-10")):
        with pytest.raises(RequestError, match=code):
            lab.submit(key, [statement(1)])


def test_a_replica_copy_has_no_rejected_item(lab, tmp_path):
    lab.submit("sealed", [encode_item(b"s" * 32, b"r" * 32)])
    lab.reconfigure(LIMITS, is_author=False)
    assert lab.office.store.rejected_total().count == 1

    backup_replica(lab.office.store, tmp_path / "copy")
    assert b"s" * 32 not in (tmp_path / "copy/data.mdb").read_bytes()


def test_rejected_signed_statement_is_not_pending_and_can_be_registered_again(lab):
    body = signed_statement(b"p " * LARGE)

    async def register():
        async with open_scitt(lab.office) as scitt:
            return (await scitt.post(body)).headers["location"]

    async def poll(location):
        async with open_scitt(lab.office) as scitt:
            await scitt.publish()
            return [(await client.get(location)).status_code for client in (scitt.client, scitt.public)]

    location = trio.run(register)
    lab.reconfigure(CUT)
    assert trio.run(poll, location) == [410, 410]
    lab.reconfigure(LIMITS)
    assert trio.run(register) == location
    lab.reconfigure(LIMITS)
    assert trio.run(poll, location) == [200, 200]


def test_envelopes_after_a_rejected_one_are_rejected_too_and_can_be_relayed_again(lab):
    async def send(desk):
        alice, bob = await desk.admit("alice"), await desk.admit("bob")
        first = [alice.envelope(note(0)), alice.envelope(note(1, text="word " * 1_200))]
        requests = [first, [alice.envelope(note(2))], [bob.envelope(note(3))]]
        return alice, requests, [(await desk.relay(*request)).headers["location"] for request in requests]

    async def look(desk):
        await desk.settle()
        answers = [outcome(await desk.public.get(f"{location}?wait=published")) for location in locations]
        return answers, (await desk.describe(alice))["keys"][0]["next"]

    async def send_again(desk):
        assert [outcome(await desk.relay(*request)) for request in requests] == [202] * 3
        return await look(desk)

    alice, requests, locations = with_desk(lab.office, send)
    lab.reconfigure(CUT)
    assert with_desk(lab.office, look) == ([(410, "SUBMIT-12"), (410, "SUBMIT-12"), 200], 1)
    logged = len(lab.office.statements())
    lab.reconfigure(LIMITS)
    assert with_desk(lab.office, send_again) == ([200] * 3, 3)
    assert len(lab.office.statements()) == logged + 2


def send_spool(lab, spool, *options):
    """Run `log submit` on a spool, and return its exit status and the codes of its problems."""
    outcomes = []

    async def work(api):
        outcomes.append(await Shell(api, spool.parent)("log", "submit", spool, "--as-is", "--json", *options))

    with_api(lab.office, work)
    return outcomes[0].returncode, [problem["code"] for problem in outcomes[0].json["problems"]]


@pytest.mark.parametrize("options", [(), ("--wait",)])
def test_the_sender_of_a_spool_is_told_of_a_rejection_until_it_is_logged(lab, tmp_path, options):
    spool, (batch,) = Spool(tmp_path / "spool"), pack([statement(0), statement(1, LARGE)])
    spool.put(batch)
    assert send_spool(lab, spool.folder) == (0, [])
    lab.reconfigure(CUT)
    lab.settle()
    for _ in range(2):
        assert send_spool(lab, spool.folder, *options) == (1, ["SUBMIT-12"])
    lab.reconfigure(LIMITS)
    spool.refused_path(batch).rename(spool.folder / f"{batch.key}.cbor")
    assert send_spool(lab, spool.folder) == (0, [])
    lab.settle()
    assert (send_spool(lab, spool.folder, *options), len(lab.office.statements())) == ((0, []), 2)


def test_a_spool_keeps_what_exceeds_the_daily_limit_and_sends_the_rest(lab, tmp_path, monkeypatch):
    monkeypatch.setattr("glasslog_cli.attest.destination._SPOOL_PATIENCE_SECONDS", 0)  # midnight may be near
    spool, (large,), (small,) = Spool(tmp_path / "spool"), pack([statement(0, LARGE)]), pack([statement(1)])
    spool.put(large)
    spool.put(small)
    lab.reconfigure(replace(LIMITS, bytes_per_day=LARGE // 2))
    assert (send_spool(lab, spool.folder), spool.names()) == ((1, ["SUBMIT-13"]), [f"{large.key}.cbor"])
    lab.reconfigure(LIMITS)
    assert (send_spool(lab, spool.folder), spool.names()) == ((0, []), [])


def test_the_daily_limit_names_the_batch_that_stays_queued(lab, tmp_path, monkeypatch):
    monkeypatch.setattr("glasslog_cli.attest.destination._SPOOL_PATIENCE_SECONDS", 0)  # midnight may be near
    spool, (batch,) = Spool(tmp_path / "spool"), pack([statement(0)])
    spool.put(batch)
    lab.reconfigure(replace(LIMITS, bytes_per_day=0))

    async def work(api):
        outcome = await Shell(api, tmp_path)("log", "submit", spool.folder, "--as-is", "--json")
        assert f"{batch.key}.cbor stays queued" in outcome.json["problems"][0]["next"]

    with_api(lab.office, work)


def test_entry_that_is_damaged_and_not_in_the_journal_is_rejected_and_logged_once_when_it_is_repeated(lab):
    items = [statement(number) for number in range(3)]
    lab.submit("key", items)
    lab.office.close()
    (lab.office.path.with_suffix(".spool") / "queue").unlink()
    file = lab.office.path / "data.mdb"
    file.write_bytes(file.read_bytes().replace(items[2], items[2][:-1] + b"?"))
    lab.office = Office.open(lab.office.path, lab.office.world)
    lab.settle()

    error = describe_rejection(lab.office.author.state("key"))
    assert "damaged on the node's disk" in error.fact
    assert error.next_step.startswith("send the same submission with the same key again")
    for _ in range(2):
        lab.submit("key", items)
        lab.submit("other", [statement(3)])
    lab.settle()
    state = lab.office.author.state("key")
    assert all(lab.office.store.entry(state.index(place)).endswith(item) for place, item in enumerate(items))
    assert len(lab.office.statements()) == 4
