"""The acceptance rule credits exactly the envelopes that a publisher signed, in its order (PB1 to PB8)."""

from copy import deepcopy

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.encoding.statement import STATEMENT_TYPE, decode_statement, encode_statement
from glasslog.errors import ProtocolError
from glasslog.predicates.base import statement_id
from glasslog.publishers.registry import Registry
from glasslog.publishers.request import decode_request, encode_request
from glasslog.publishers.statements import sponsor_of, unwrap, verify_publisher_entry
from support.publishers import FakePublisher

GENESIS, DE, FR = bytes(32), "de.example", "fr.example"


def attestation(name="m", kind="https://example.org/note/v1", **fields):
    subject = [{"name": name, "digest": {"sha256": bytes(32)}}]
    return {"_type": STATEMENT_TYPE, "subject": subject, "predicateType": kind, **fields}


class Log:
    def __init__(self):
        self.table, self.size = {}, 0
        self.registry = Registry(self.table)

    def add(self, statement, author=DE):
        """Return an envelope's credit, None for another accepted entry, or the code of the rejection."""
        self.size, before = self.size + 1, dict(self.table)
        try:
            entry = verify_publisher_entry(decode_statement(encode_statement(statement)), GENESIS)
            return self.registry.apply(self.size - 1, author, entry)
        except ProtocolError as error:
            assert self.table == before
            return error.code


def admit(name=f"acme@{DE}", keys=(0,)):
    log, publisher = Log(), FakePublisher(name, GENESIS)
    assert [log.add(publisher.key_set(keys)), log.add(publisher.admission())] == [None, None]
    return log, publisher


@pytest.mark.parametrize("fields", [{}, {"predicate": {}}, {"predicate": {"a": [{"digest": {"x": b"\x01"}}]}}])
def test_an_envelope_returns_the_attestation_unchanged(fields):
    log, acme = admit()
    envelope = acme.envelope(inner := attestation(**fields))
    assert unwrap(envelope) == inner
    assert verify_publisher_entry(envelope, GENESIS).id == statement_id(inner)
    assert log.add(envelope) == (acme.name, acme.name, acme.id, acme.key().public, 0, 1, 0)


@pytest.mark.parametrize("field", ["name", "publisher", "key", "seq", "statement", "predicateType", "predicate"])
def test_an_altered_field_is_rejected(field):
    log, acme = admit(keys=(0, 1))
    other = FakePublisher(f"other@{DE}", GENESIS).envelope(attestation(kind="urn:x:y", predicate={"a": 2}), seq=1)
    envelope = acme.envelope(attestation(predicate={"a": 1}))
    envelope["predicate"][field] = other["predicate"][field]
    assert log.add(envelope) == "ENVELOPE-03"


def test_altered_subjects_and_key_sets_and_foreign_networks_are_rejected():
    log, acme = admit()
    assert log.add({**acme.envelope(attestation()), "subject": attestation("n")["subject"]}) == "ENVELOPE-03"
    key_set = acme.key_set()
    for field, value in {"serial": 9, "names": [f"x@{DE}"], "keys": [], "future": 1}.items():
        altered = deepcopy(key_set)
        altered["predicate"][field] = value
        assert log.add(altered) == "ENVELOPE-03"
    abroad = FakePublisher(acme.name, b"\x01" * 32)
    assert [log.add(abroad.key_set(serial=5)), log.add(abroad.envelope(attestation()))] == ["ENVELOPE-03"] * 2


def test_a_root_key_cannot_sign_for_another_id():
    log, acme = admit()
    key_set = FakePublisher(acme.name, GENESIS, seed="thief").key_set(serial=9)
    key_set["subject"] = acme.admission()["subject"]
    assert log.add(key_set) == "ENVELOPE-03"
    key_set = FakePublisher(f"other@{DE}", GENESIS).key_set()
    key_set["subject"][0]["digest"]["sha256"] = acme.id
    assert log.add(key_set) == "ENVELOPE-01"


def test_only_the_sponsor_admits_and_relays_and_it_cannot_rebind_a_name():
    log, acme = admit()
    assert log.add(acme.admission(status="suspended"), FR) == "ENVELOPE-04"
    assert log.add(acme.envelope(attestation(), seq=0), FR) == "ENVELOPE-04"
    impostor = FakePublisher(acme.name, GENESIS, seed="sponsor")
    entries = [impostor.key_set(), impostor.admission(), impostor.envelope(attestation())]
    assert [log.add(entry) for entry in entries] == [None, "ENVELOPE-05", "ENVELOPE-05"]
    assert log.add(acme.envelope(attestation())).publisher == acme.id


@given(st.lists(st.integers(0, 4), max_size=12))
def test_credited_envelopes_are_a_prefix_of_the_signed_ones(order):
    log, acme = admit()
    signed = [acme.envelope(attestation(str(number))) for number in range(5)]
    credited = [number for number in order if log.add(signed[number]) != "ENVELOPE-09"]
    remaining = iter(order)
    assert credited == [number for number in range(5) if number in remaining]  # the longest prefix in that order


def test_a_suspension_lasts_until_the_name_is_resumed():
    log, acme = admit()
    envelope = acme.envelope(attestation())
    log.add(acme.admission(status="suspended"))
    assert log.add(envelope) == "ENVELOPE-06"
    log.add(acme.admission())
    assert log.add(envelope).admission_index == 4


def test_attack_a_key_set_cannot_be_rolled_back_and_any_member_can_revoke():
    log, acme = admit()
    old = acme.key_set((0,))
    assert log.add(acme.key_set((1,), disowned=[(0, 1)]), FR) is None
    assert log.add(old) == log.add(acme.key_set((0,), serial=acme.serial)) == "ENVELOPE-08"
    assert log.add(acme.envelope(attestation())) == "ENVELOPE-07"
    assert log.add(acme.envelope(attestation(), key=1)).key_set_index == 2
    assert log.add(acme.key_set((0, 1))) is None
    marks = [log.registry.disowned_at(acme.id, acme.key().public, index) for index in range(3)]
    assert marks == [None, 2, None]


def test_a_moved_publisher_keeps_its_author_name_and_numbering():
    log, acme = admit()
    moved = f"acme@{FR}"
    log.add(acme.envelope(attestation()))
    log.add(acme.admission(moved), FR)
    envelope = acme.envelope(attestation("n"), name=moved)
    assert log.add(envelope, FR) == "ENVELOPE-07"
    log.add(acme.key_set(names=[moved, acme.name]), FR)
    credit = log.add(envelope, FR)
    assert (credit.author, credit.name, credit.seq, sponsor_of(credit.name)) == (acme.name, moved, 1, FR)
    assert log.add(acme.envelope(attestation("n"), seq=1)) == "ENVELOPE-09"


@pytest.mark.parametrize("name", ["beacon:v1", "compromise-notice:v7", "receipt-key:v1", "relayed:v1", "publisher:v1"])
def test_member_only_types_are_neither_signed_nor_accepted(name):
    log, acme = admit()
    with pytest.raises(ProtocolError, match="ENVELOPE-02"):
        acme.envelope(attestation(kind=f"urn:glasslog:predicate:{name}"))
    envelope = acme.envelope(attestation(), seq=0)
    envelope["predicate"]["predicateType"] = f"urn:glasslog:predicate:{name}"
    assert log.add(envelope) == "ENVELOPE-02"


def test_the_largest_attestation_fits_an_envelope_with_the_longest_name():
    log, acme = admit(f"{'a' * 63}@{DE}")
    empty = len(encode_statement(attestation(predicate={"a": "x" * 300}))) - 300
    assert log.add(acme.envelope(attestation(predicate={"a": "x" * (59_000 - empty)}))).seq == 0
    with pytest.raises(ProtocolError, match=r"ENVELOPE-01 .* 59,001 bytes"):
        acme.envelope(attestation(predicate={"a": "x" * (59_001 - empty)}))


def test_a_request_survives_line_wrapping_but_not_truncation():
    acme = FakePublisher(f"acme@{DE}", GENESIS)
    request = encode_request(key_set := acme.key_set())
    assert decode_request(f" {request[:70]}\r\n{request[70:]}\n") == key_set
    for text in (
        request[:-1],
        request[:-4],
        request[5:],
        f"{request[:70]}é{request[70:]}",
        encode_request(acme.admission()),
    ):
        with pytest.raises(ProtocolError, match="ENVELOPE-01"):
            decode_request(text)


def test_a_key_set_that_disowns_one_key_many_times_stores_only_the_earliest_index():
    (once, acme), (often, twin) = admit(), admit()
    once.add(acme.key_set([1], disowned=[(0, 1)]))
    often.add(twin.key_set([1], disowned=[(0, 2), (0, 1)] * 128))
    assert often.table == once.table
    assert [often.registry.disowned_at(acme.id, acme.key().public, index) for index in range(3)] == [None, 2, None]
