"""Audits credit publishers identically in one process, in ranges, and when resumed (PB6, PB11)."""

import json
import sqlite3
from contextlib import ExitStack, closing

import pytest

from glasslog.audit import audit
from glasslog.claims import Claims, Outcome, check_claims
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.claims.lineage.publisher_records import UNWEIGHED_MAX
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.publishers.statements import RESTATED_FORMAT
from glasslog_api.assess_model import assess as assess_log
from glasslog_cli.model.assess import describe
from glasslog_host.errors import OperatingError
from glasslog_reader.auditing.auditor import AuditOptions, open_auditor
from glasslog_reader.auditing.parallel import PackingReader, pack, unpack
from glasslog_reader.auditing.sqlite_attestation_store import SqliteClaimStore
from support.audit_ledger import LAB, OTHER_LAB
from support.audit_workers import Scouts
from support.claims_ledger import root, subject
from support.publisher_log import PublisherLog


@pytest.fixture(params=["memory", "sqlite"])
def store(request):
    """Return a function that makes an empty store of claims."""
    with ExitStack() as stack:

        def make_store():
            if request.param == "memory":
                return MemoryClaimStore()
            return SqliteClaimStore(stack.enter_context(closing(sqlite3.connect(""))))

        yield make_store


class PicklingScouts(Scouts):
    """Sends tasks and results as they travel between processes."""

    def audit_ranges(self, task):
        return ((last, unpack(pack(result))) for last, result in super().audit_ranges(unpack(pack(task))))


def model(name, **members):
    return Model(name=name, format="safetensors", **members).statement(subject(TENSORS, name))


def read(log, store=MemoryClaimStore, cuts=None):
    log.world.publish()
    source, claims = log.world.source(), Claims(store(), None, PackingReader)
    ahead = None if cuts is None else PicklingScouts(source, cuts)
    report = audit(source, log.world.policy, listener=claims, ahead=ahead)
    assert ahead is None or ahead.taken > 1
    return check_claims(claims, report)


def credited(claims):
    return [(claim.author, claim.predicate.name) for claim in claims.with_publishers.every(Model)]


def rejected(judgement):
    result = next(result for result in judgement.results if result.rule.name == "relay-rejected")
    return [(instance.indices[0], instance.fact[:11]) for instance in result.kept]


def test_duplicated_reordered_and_skipped_envelopes_are_rejected_alike_in_parallel(store) -> None:
    log = PublisherLog()
    log.add(OTHER_LAB, model("member's"))
    acme = log.admit("acme")
    first, second, third, _, fifth = (acme.envelope(model(str(number))) for number in range(5))
    forged = {**third, "predicate": {**third["predicate"], "seq": 1}}
    at = [log.add(LAB, each)[0] for each in (first, first, third, forged, second, third, fifth)]
    serial = read(log, store)
    assert credited(serial.claims)[1:] == [(acme.name, name) for name in "012"]
    assert rejected(serial) == [
        (at[1], "ENVELOPE-09"),
        (at[2], "ENVELOPE-09"),
        (at[3], "ENVELOPE-03"),
        (at[6], "ENVELOPE-09"),
    ]
    assert (serial.result.value, serial.to_value()["publisher_statements"]) == ("consistent", 3)
    for cuts in (at, at[2:3]):
        parallel = read(log, store, cuts)
        assert parallel.to_value() == serial.to_value()
        assert list(parallel.claims.with_publishers.all()) == list(serial.claims.with_publishers.all())


def test_attack_rolls_back_a_key_set_or_attaches_a_misleading_name() -> None:
    log = PublisherLog()
    acme, misleading = log.admit("acme"), f"other@{LAB}"
    log.add(OTHER_LAB, acme.key_set(keys=(1,)))
    rollback, _ = log.add(LAB, acme.key_set(serial=0), acme.admission(misleading))
    revoked, renamed = log.relay(acme, model("a")) + log.relay(acme, model("b"), key=1, name=misleading, seq=0)
    log.relay(acme, model("c"), key=1)
    found = read(log)
    assert rejected(found) == [(rollback, "ENVELOPE-08"), (revoked, "ENVELOPE-07"), (renamed, "ENVELOPE-07")]
    assert credited(found.claims) == [(acme.name, "c")]
    assert assess(found.claims, found.report, root("c")).lineage.publishers[0].names == (acme.name,)


def test_a_restatement_for_earlier_readers_is_no_claim() -> None:
    log = PublisherLog()
    log.add(LAB, Model(name="m", format=RESTATED_FORMAT).statement(subject(TENSORS, "m")))
    assert credited(read(log).claims) == []


def test_a_resumed_audit_continues_the_sequence(tmp_path) -> None:
    log = PublisherLog()
    acme, notices = log.admit("acme"), []
    for names in ("a", "ab"):
        log.relay(acme, model(names[-1]))
        log.world.publish()
        with open_auditor(AuditOptions(1, state=tmp_path / "state")) as auditor:
            claims = auditor.claims()
            notices = auditor.audit(log.world.source(), "memory", log.world.policy, claims).notices
            assert credited(claims) == [(acme.name, name) for name in names]
    assert "not read again" in notices[-1]


def test_publishers_do_not_change_what_is_known_about_a_members_references(store) -> None:
    def cites(identifier):
        return model("m", base_model=(Resource(digest={STATEMENT: identifier}),))

    log = PublisherLog()
    log.relay(
        log.admit("acme"), cites(bytes(32)), {**model("x"), "predicateType": "urn:x"}, {**model("x"), "predicate": {}}
    )
    log.add(LAB, cites(b"\xff" * 32))
    found = read(log, store)
    assert not found.claims.has_foreign
    assert list(found.claims.store.unknown()) == [b"\xff" * 32, bytes(32)]
    assert len(rejected(found)) == 1


def test_assess_follows_a_moved_publisher_and_caps_what_others_say(tmp_path) -> None:
    log = PublisherLog()
    acme, moved = log.admit("acme"), f"acme@{OTHER_LAB}"
    log.relay(acme, model("m", license="MIT"))
    log.add(OTHER_LAB, acme.key_set(names=[moved]), acme.admission(moved))
    rival = log.admit("rival")
    log.relay(rival, *[model("m", license="CC0-1.0", version=str(number)) for number in range(UNWEIGHED_MAX + 2)])
    site, policy = log.write(tmp_path)
    options = {"log": site, "policy": policy}
    result = assess_log(root("m").hex(), publisher=moved, proofs=tmp_path / "proofs", **options)
    assert (result.publisher, result.contested) == (acme.name, False)
    unweighed = json.loads(json.dumps(result.to_dict()))["unweighed"]
    assert (unweighed["count"], len(unweighed["attestations"])) == (UNWEIGHED_MAX + 2, UNWEIGHED_MAX)
    assert describe(result.details, "")[0] == f"NOT FLAGGED: m by {acme.name}"
    text = " ".join(" ".join(describe(result.details, "", verbose=True)).split())
    assert all(words in text for words in (acme.id.hex(), f"now attests as {moved}", rival.id.hex(), "and 2 more"))
    assert not any(each.counts[Outcome.FAIL] for each in result.details.assessment.judgement.results)
    assert assess_log(root("m").hex(), trust=[rival.id.hex()], **options).result == "contested"
    with pytest.raises(OperatingError, match="ASSESS-04"):
        assess_log(root("m").hex(), trust=["00" * 32], **options)
