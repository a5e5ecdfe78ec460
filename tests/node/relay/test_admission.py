"""Who may admit and relay, which names a sponsor refuses, and members' references to publishers (PB14)."""

import json
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest

from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import HEAD, STATEMENT, Resource
from glasslog.predicates.training import TrainingSegment
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.request import encode_request
from glasslog.publishers.statements import make_sealed
from glasslog_cli.publisher import sponsor as commands
from glasslog_host.errors import OperatingError
from node.relay_world import CBOR, OTHER, bearer, encode, note, outcome, with_desk


def test_a_submit_token_can_neither_admit_nor_relay_and_denials_are_logged(office):
    async def work(desk):
        acme = desk.publisher("acme")
        key_set = acme.key_set()
        request = {"request": encode_request(key_set)}
        assert outcome(await desk.admin.post("/v1/publishers", json=request, headers=bearer("submit"))) == (
            403,
            "ACCESS-02",
        )
        assert outcome(await desk.node.post("/v1/publishers", json=request, headers=bearer("all"))) == (
            403,
            "ACCESS-03",
        )
        relayed = await desk.node.post("/v1/relay", content=encode([key_set]), headers=CBOR | bearer("submit"))
        assert outcome(relayed) == (403, "ACCESS-02")
        for statement in (acme.admission(), key_set, acme.envelope(note(0)), make_sealed(bytes(32))):
            assert outcome(await desk.submit("submit", note(1), statement, as_is="true")) == (403, "ACCESS-04")
        for token in ("member", "all"):
            assert outcome(await desk.submit(token, acme.admission())) == (403, "ACCESS-04")
        assert outcome(await desk.submit("relay", note(0))) == (403, "ACCESS-02")
        assert not office.store.spool_depth().unfinal
        assert outcome(await desk.admin.post("/v1/publishers", json=request, headers=bearer("admit"))) == 200

    with_desk(office, work)
    denials, admin = (
        [json.loads(line) for line in (office.path.with_suffix(".audit") / name).read_text().splitlines()]
        for name in ("denials.jsonl", "admin.jsonl")
    )
    assert len(denials) == 10
    assert (denials[0]["token"], denials[0]["route"]) == ("submit", "POST /v1/publishers")
    assert (admin[-1]["token"], admin[-1]["publisher"], admin[-1]["result"]) == ("admit", "acme@lab-a", "ok")


def test_look_alikes_other_sponsors_names_and_rebinding_are_refused(office):
    async def work(desk):
        await desk.admit("modern-lab")
        for _ in range(2):  # in the spool, then in the log
            for label in ("modernlab", "m0dern-1ab", "rnodem-lab", "lab-b", "1abb", "vl"):
                refused = await desk.ask_admission(desk.publisher(label))
                assert (outcome(refused), "looks like" in refused.text) == ((422, "RELAY-07"), True)
            assert outcome(await desk.ask_admission(desk.publisher("modern-lab", seed="thief"))) == (403, "ENVELOPE-05")
            await desk.settle()
        assert outcome(await desk.ask_admission(desk.publisher("acme", OTHER))) == (403, "ENVELOPE-04")
        assert outcome(await desk.ask_admission(desk.publisher("acme.example"))) == (422, "RELAY-07")
        assert len(office.statements()) == 2
        assert outcome(await desk.ask_admission(desk.publisher("acme.example"), domain_checked="2026-12-01")) == 200

    with_desk(office, work)


def test_admitting_again_logs_nothing_and_a_change_keeps_the_other_fields(office):
    async def work(desk):
        await desk.admit("acme", entries_per_day=7, organisation="Acme Research")
        await desk.settle()
        assert (await desk.ask_admission(desk.publisher("acme"))).json()["submission"] is None
        changed = await desk.admin.post("/v1/publishers", json={"name": "acme", "status": "suspended"})
        assert (changed.json()["entries_per_day"], changed.json()["bytes_per_day"]) == (7, 4 << 20)
        await desk.settle()
        assert len(office.statements()) == 3
        assert b"Acme Research" in office.statements()[-1]
        assert outcome(await desk.ask_admission(desk.publisher("acme"))) == (422, "RELAY-11")
        for body in ({}, {"name": "A"}, {"name": "acme", "entries_per_day": -1}, {"request": "x"}):
            assert (await desk.admin.post("/v1/publishers", json=body)).status_code == 400

    with_desk(office, work)


@pytest.mark.journey
def test_a_mark_lasts_as_long_as_the_suspension_and_blocks_the_thiefs_requests(office):
    async def work(desk):
        async def change(**fields):
            answer = await desk.admin.post("/v1/publishers", json={"name": "acme", **fields})
            await desk.settle()
            return answer.json()["compromised_from"] if answer.is_success else outcome(answer)

        acme = await desk.admit("acme")
        assert await change(status="suspended") is None
        for invalid in ({}, {"status": "active"}):
            assert await change(compromised_from=3, **invalid) == (400, "HTTP-01")
        assert await change(status="suspended", compromised_from=-1) == (400, "HTTP-01")
        assert await change(status="suspended", compromised_from=office.store.size + 1) == (422, "RELAY-10")

        assert [await change(status="suspended", compromised_from=index) for index in (3, 5, 0)] == [3, 3, 0]
        assert [await change(entries_per_day=5), await change(status="suspended")] == [0, 0]
        for name in (acme.name, acme.name.replace("acme", "fresh")):
            request = encode_request(acme.key_set(names=[name]))
            assert outcome(await desk.admin.post("/v1/publishers", json={"request": request})) == (422, "RELAY-11")

        # A copy of the mark would also refuse what the publisher releases from now on.
        later = [await change(status="active"), await change(entries_per_day=6), await change(status="suspended")]
        assert later == [None] * 3

    with_desk(office, work)


def test_a_dotted_label_needs_the_id_at_its_domain(monkeypatch):
    pages = {
        "/listed.example": (200, b"00\nabcd\n"),
        "/other.example": (200, b"abcde"),
        "/moved.example": (302, b"abcd"),
    }

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            status, body = pages[self.path]
            self.send_response(status)
            self.send_header("location", "/listed.example")
            self.end_headers()
            self.wfile.write(body)

    monkeypatch.setenv("no_proxy", "*")
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        monkeypatch.setattr(commands, "WELL_KNOWN", f"http://127.0.0.1:{server.server_port}/{{}}")
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        commands.check_domain("listed.example", "abcd")
        for label, fact in (("other.example", "does not list"), ("moved.example", "302"), ("v1.2", "not a domain")):
            with pytest.raises(OperatingError, match=fact):
                commands.check_domain(label, "abcd")
        server.shutdown()


def cite(algorithm, digest):
    target = Resource(digest={algorithm: digest})
    return Withdrawal(target=target, reason="other", since="2026-12-01").statement(Subject("x", {"sha256": bytes(32)}))


def identify(statement):
    return sha256(encode([statement])).digest()


def test_a_member_must_cite_a_publishers_attestation_by_its_envelope(office):
    async def work(desk):
        acme, head = desk.publisher("acme", OTHER), b"h" * 32
        segment = {
            **note(1),
            "subject": [{"name": "s", "digest": {HEAD: head}}],
            "predicateType": TrainingSegment.type_uri(),
        }
        envelopes = [acme.envelope(note(0)), acme.envelope(segment)]
        desk.log_elsewhere(acme.key_set(), acme.admission(), *envelopes)
        for citing, envelope in zip((cite(STATEMENT, identify(note(0))), cite(HEAD, head)), envelopes, strict=True):
            refused = await desk.submit("submit", citing)
            assert outcome(refused) == (422, "GATE-07")
            assert identify(envelope).hex() in refused.json()["fact"]
            assert outcome(await desk.submit("submit", cite(STATEMENT, identify(envelope)))) == 202
            assert outcome(await desk.submit("submit", citing, waive=refused.json()["faults"][0]["waiver"])) == 202

    with_desk(office, work, relays=False)


def test_a_publishers_copy_does_not_block_references_to_a_members_original(office):
    async def work(desk):
        acme, head = desk.publisher("acme", OTHER), b"h" * 32
        segment = {
            **note(1),
            "subject": [{"name": "s", "digest": {HEAD: head}}],
            "predicateType": TrainingSegment.type_uri(),
        }
        desk.log_elsewhere(acme.envelope(note(0)), acme.envelope(segment), acme.envelope(note(2)), note(0), segment)
        citing = [cite(STATEMENT, identify(note(0))), cite(HEAD, head), note(2), cite(STATEMENT, identify(note(2)))]
        assert outcome(await desk.submit("submit", *citing)) == 202

    with_desk(office, work, relays=False)


def test_a_members_original_counts_before_it_is_indexed(office, monkeypatch):
    async def work(desk):
        desk.log_elsewhere(desk.publisher("acme", OTHER).envelope(note(0)))
        monkeypatch.setattr(type(desk.index), "catch_up", lambda *_: 0)
        desk.log_elsewhere(note(0))
        assert outcome(await desk.submit("submit", cite(STATEMENT, identify(note(0))))) == 202

    with_desk(office, work, relays=False)
