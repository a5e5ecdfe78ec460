"""The relay: the acceptance rule over log and spool, quotas, and what reaches the node (PB14)."""

import shutil
from base64 import b64decode
from contextlib import closing
from dataclasses import replace

import pytest
import trio
import trio.testing
from starlette.requests import Request

from glasslog.gate.submission_check import find_statement_faults
from glasslog.publishers.request import encode_request
from glasslog.publishers.statements import make_sealed, sign_key_set
from glasslog_host.errors import RequestError
from glasslog_node.api import relay_routes
from glasslog_node.relay import checks, state
from glasslog_node.relay.checks import is_table_right
from node.author_world import AUTHOR, Office
from node.relay_world import CBOR, OTHER, bearer, encode, note, outcome, with_desk
from support.publishers import FakePublisher
from system.lying_disk.faults import flip_text

SECRET = "hf_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7cF0iLxY"


def test_the_relay_is_off_by_default(office):
    async def work(desk):
        acme = desk.publisher("acme")
        for answer in (
            await desk.relay(acme.key_set()),
            await desk.public.get("/v1/relay"),
            await desk.ask_admission(acme),
        ):
            assert outcome(answer) == (404, "RELAY-01")

    with_desk(office, work, relays=False)


def test_refused_requests_never_reach_the_node_which_would_refuse_them_too(office):
    async def work(desk):
        acme, stranger = await desk.admit("acme"), desk.publisher("stranger")
        first = acme.envelope(note(0), seq=0)
        padded = {**first, "predicate": {**first["predicate"], "padding": "x"}}
        cases = [
            ([stranger.envelope(note(0))], 403, "ENVELOPE-06"),
            ([stranger.key_set()], 403, "RELAY-06"),
            ([desk.publisher("acme", seed="other").envelope(note(0))], 403, "ENVELOPE-05"),
            ([acme.envelope(note(0), name=f"acme@{OTHER}", seq=0)], 403, "ENVELOPE-04"),
            ([acme.envelope(note(0), key=1)], 403, "ENVELOPE-07"),
            ([FakePublisher(acme.name, bytes(32)).envelope(note(0))], 400, "ENVELOPE-03"),
            ([first, {**acme.envelope(note(1), seq=1), "subject": note(2)["subject"]}], 400, "ENVELOPE-03"),
            ([first, acme.envelope(note(1), seq=2)], 409, "ENVELOPE-09"),
            ([acme.key_set(serial=0, keys=(5,))], 409, "ENVELOPE-08"),
            ([padded], 400, "ENVELOPE-01"),
            ([{**first, "predicate": {**first["predicate"], "evidence": [{"uri": "urn:x:y"}]}}], 400, "ENVELOPE-01"),
            ([note(0)], 400, "ENVELOPE-01"),
            ([acme.admission()], 400, "ENVELOPE-01"),
            ([first, acme.key_set(serial=1)], 400, "ENVELOPE-01"),
            ([acme.envelope(note(0, token=SECRET), seq=0)], 422, "GATE-05"),
            ([first] * 1001, 413, "HTTP-04"),
        ]
        for statements, status, code in cases:
            assert outcome(await desk.relay(*statements)) == (status, code)
            direct = await desk.node.post("/v1/relay", content=encode(statements), headers=CBOR | bearer("relay"))
            assert outcome(direct) == (status, code)
        assert outcome(await desk.public.post("/v1/relay", content=bytes(2 << 20), headers=CBOR)) == (413, "HTTP-04")
        assert (desk.forwarded, office.store.spool_depth().unfinal) == ([], 2)
        assert outcome(await desk.relay(first)) == 202

    with_desk(office, work)


def test_the_gate_checks_the_inner_statement_and_takes_its_waivers(office):
    async def work(desk):
        acme = await desk.admit("acme")
        leaking = note(0, token=SECRET)
        (fault,) = find_statement_faults(leaking)
        assert outcome(await desk.relay(acme.envelope(leaking), waive=fault.waiver)) == 202
        invalid = acme.envelope({**note(1), "predicateType": "urn:glasslog:predicate:release:v1"})
        assert outcome(await desk.relay(invalid)) == (422, "GATE-01")
        assert outcome(await desk.relay(invalid, as_is="true")) == 202
        assert outcome(await desk.relay(acme.envelope(make_sealed(bytes(32))))) == 202

    with_desk(office, work)


def test_the_gate_accepts_a_public_key_that_looks_like_a_token():
    acme, text = FakePublisher("acme@lab", bytes(32)), "AIzaSyB3dE6gH9jK2mN5pQ8sT1vW4yZ7cF0iLxY/k7A="
    assert [fault.code for fault in find_statement_faults(note(0, keys=[text]))] == ["GATE-05"]
    assert not [*find_statement_faults(sign_key_set(bytes(32), acme.root, 0, [acme.name], [b64decode(text)]))]


def test_attack_replayed_requests_do_not_drain_a_quota(office):
    async def work(desk):
        acme = await desk.admit("acme", entries_per_day=3)
        sent = [acme.envelope(note(number)) for number in range(2)]
        answers = []

        async def send():
            answers.append(await desk.relay(*sent))

        async with trio.open_nursery() as nursery:
            for _ in range(4):
                nursery.start_soon(send)
        assert sorted(answer.json()["repeated"] for answer in answers) == [False, True, True, True]
        desk.forwarded.clear()
        for _ in range(2):  # in the spool, then in the log
            assert (await desk.relay(*sent)).json()["repeated"]
            for part in sent:
                refused = await desk.relay(part)
                assert (outcome(refused), refused.json()["expected"]) == ((409, "ENVELOPE-09"), 2)
            quota = (await desk.describe(acme))["quota"]
            assert (quota["entries_used"], quota["bytes_used"]) == (2, len(encode(sent)))
            await desk.settle()
        assert not desk.forwarded
        assert outcome(await desk.relay(acme.envelope(note(2)))) == 202

    with_desk(office, work)


def test_a_429_delays_no_other_publisher_and_blocks_no_revocation(office, monkeypatch):
    async def work(desk):
        greedy, small = await desk.admit("greedy", entries_per_day=1), await desk.admit("small", bytes_per_day=900)
        assert outcome(await desk.relay(greedy.envelope(note(0)))) == 202
        desk.forwarded.clear()
        refused = await desk.relay(greedy.envelope(note(1)))
        assert (outcome(refused), refused.json()["entries_left"]) == ((429, "RELAY-03"), 0)
        assert 0 < int(refused.headers["retry-after"]) <= 86_400
        assert not desk.forwarded  # so it took no turn at the node's lock
        assert outcome(await desk.relay(small.envelope(note(0)))) == 202
        assert outcome(await desk.relay(small.envelope(note(1)))) == (429, "RELAY-03")
        assert outcome(await desk.relay(greedy.key_set(keys=(1,)))) == 202
        assert outcome(await desk.relay(greedy.envelope(note(1), seq=1))) == (403, "ENVELOPE-07")
        await desk.settle()
        tomorrow = state.today() + 1
        for module in (state, checks):
            monkeypatch.setattr(module, "today", lambda: tomorrow)
        assert outcome(await desk.relay(greedy.envelope(note(1), key=1))) == 202

    with_desk(office, work)


def test_any_member_relays_a_key_set_of_an_admitted_id_within_an_allowance(office, monkeypatch):
    monkeypatch.setattr(checks, "KEY_SETS_PER_DAY", 2)

    async def work(desk):
        acme, forged = desk.publisher("acme", OTHER), desk.publisher("forged")
        desk.log_elsewhere(acme.key_set(), acme.admission(status="suspended"), forged.key_set(), forged.admission())
        assert outcome(await desk.relay(forged.key_set())) == (403, "RELAY-06")
        answers = [outcome(await desk.relay(acme.key_set(keys=(number,)))) for number in (1, 2, 3)]
        assert answers == [202, 202, (429, "RELAY-03")]
        known = await desk.describe(acme)
        assert (known["serial"], known["quota"], known["names"][0]["status"]) == (2, None, "suspended")

    with_desk(office, work)


def test_attack_a_censored_withdrawal_goes_through_another_sponsor_and_counts_once(office):
    async def work(desk):
        acme, here = desk.publisher("acme", OTHER), f"acme@{AUTHOR}"
        desk.log_elsewhere(acme.key_set(), acme.admission(), acme.envelope(note(0)))
        withdrawal = note(1, withdrawn=True)
        censored = acme.envelope(withdrawal, seq=1)
        request = encode_request(acme.key_set(names=[here, acme.name]))
        assert outcome(await desk.admin.post("/v1/publishers", json={"request": request})) == 200
        assert outcome(await desk.relay(acme.envelope(withdrawal, name=here, seq=1))) == 202
        await desk.settle()
        desk.log_elsewhere(censored)  # too late
        known = await desk.describe(acme)
        assert (known["keys"][0]["next"], known["quota"]["entries_used"]) == (2, 1)
        desk.log_elsewhere(acme.envelope(note(2), seq=2))
        assert (await desk.relay(acme.envelope(note(2), name=here, seq=2))).json()["expected"] == 3
        desk.log_elsewhere(acme.key_set(keys=(), names=[here]))
        assert outcome(await desk.relay(acme.envelope(note(3), name=here, seq=3))) == (403, "ENVELOPE-07")

    with_desk(office, work)


def test_relaying_takes_at_most_half_of_the_quota_of_a_height_and_leaves_room_for_key_sets(office, monkeypatch):
    read_terms = checks.RelayChecks.read_terms
    monkeypatch.setattr(
        checks.RelayChecks,
        "read_terms",
        lambda self: (replace(read_terms(self)[0], quota_entries=16), read_terms(self)[1]),
    )

    async def work(desk):
        acme = await desk.admit("acme")
        await desk.settle()
        sent = [acme.envelope(note(number)) for number in range(8)]
        assert outcome(await desk.relay(*sent)) == (413, "RELAY-05")
        assert outcome(await desk.relay(*sent[:7])) == 202
        assert outcome(await desk.relay(sent[7])) == (429, "RELAY-04")
        assert outcome(await desk.relay(acme.key_set())) == 202
        assert outcome(await desk.relay(acme.key_set())) == (429, "RELAY-04")
        await desk.settle()
        assert outcome(await desk.relay(sent[7])) == 202

    with_desk(office, work)


@pytest.mark.journey
@pytest.mark.parametrize("table", ["kept", "deleted", "of another log"])
def test_a_restart_rebuilds_numbers_and_quotas_from_log_and_spool(office, tmp_path, table):
    async def before(desk):
        acme = await desk.admit("acme")
        sent = [acme.envelope(note(number)) for number in range(5)]
        await desk.relay(*sent[:2])
        await desk.settle()
        await desk.relay(*sent[2:4])
        return acme, sent

    async def elsewhere(desk):
        await desk.admit("acrne")
        await desk.settle()
        await desk.checks.state.follow()

    async def after(desk):
        assert (await desk.relay(*sent[2:4])).json()["repeated"]
        overlapping = await desk.relay(*sent[3:])
        assert overlapping.json().get("expected") == 4, overlapping.text
        assert outcome(await desk.relay(sent[4])) == 202
        await desk.settle()
        assert (await desk.describe(acme))["quota"]["entries_used"] == 5
        assert outcome(await desk.admin.post("/v1/publishers", json={"name": "acrne"})) == (404, "RELAY-06")

    acme, sent = with_desk(office, before)
    office.close()
    if table != "kept":
        shutil.rmtree(tmp_path / "data.publishers")
    if table == "of another log":
        with closing(Office.new(tmp_path / "other")) as other:
            with_desk(other, elsewhere)
        (tmp_path / "other.publishers").rename(tmp_path / "data.publishers")
    with closing(Office.open(office.path, office.world)) as reopened:
        with_desk(reopened, after)
        assert [encode([envelope]) in leaf for envelope, leaf in zip(sent, reopened.statements()[2:], strict=True)] == [
            True
        ] * 5


def test_the_public_process_shows_only_relayed_submissions(office):
    async def work(desk):
        own = (await desk.submit("submit", note(0))).json()["submission"]
        assert outcome(await desk.public.get(f"/v1/relay/submissions/{own}")) == (404, "HTTP-10")

    with_desk(office, work)


def test_the_rate_limit_is_per_client_and_trusts_only_a_configured_proxy(monkeypatch):
    monkeypatch.setattr(relay_routes, "UNITS_MAX", 2)

    async def answer(_request):
        return "answered"

    async def main():
        guarded = relay_routes.ClientLimits().guard(answer)

        async def ask(peer, claimed):
            headers = [(b"x-forwarded-for", claimed.encode())]
            try:
                return await guarded(
                    Request({"type": "http", "method": "GET", "headers": headers, "peer": {"peer": peer}})
                )
            except RequestError as error:
                return error.code

        limited = ["answered", "answered", "RELAY-04"]
        assert [await ask("1.1.1.1", f"2.2.2.{host}") for host in range(3)] == limited
        assert [await ask("10.0.0.9", f"2.2.2.{host}") for host in range(3)] == limited
        assert [await ask("127.0.0.1", f"2.2.2.{host}") for host in range(3)] == ["answered"] * 3
        assert [await ask("127.0.0.1", f"2600::{host}") for host in range(3)] == limited
        await trio.sleep(1)
        assert await ask("1.1.1.1", "") == "answered"

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def test_a_sponsor_logs_nothing_that_rests_on_a_damaged_row(office, tmp_path):
    async def work(desk):
        acme = await desk.admit("acme")
        await desk.settle()
        await desk.checks.state.follow()
        flip_text(tmp_path / "data.publishers/data.mdb", b"active")
        assert (await desk.ask_admission(acme)).status_code == 503

    with_desk(office, work)
    assert [error.code for error in office.store.damage.take()] == ["DISK-04"]


def test_a_scrub_finds_a_wrong_row_in_the_table_of_publishers(office, tmp_path):
    async def work(desk):
        acme = await desk.admit("acme")
        await desk.relay(acme.envelope(note(1)))
        await desk.settle()
        await desk.checks.state.follow()

    with_desk(office, work)
    folder = tmp_path / "data.publishers"
    assert is_table_right(folder, office.store, AUTHOR)
    flip_text(folder / "data.mdb", b"active")
    assert not is_table_right(folder, office.store, AUTHOR)
