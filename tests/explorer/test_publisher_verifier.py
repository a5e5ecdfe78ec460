"""The JavaScript verifier and the explorer's search credit the same envelopes as Python, with the same error codes."""

import random

import pytest

from explorer.javascript import ask
from explorer.python_verifier import ask_library
from explorer.test_predicate_parser import vary
from glasslog.bundle.verifier import read_policy, verify_bundle
from glasslog.encoding.statement import decode_statement, encode_statement
from glasslog.errors import ProtocolError
from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import PUBLISHER
from glasslog.publishers.registry import Registry
from glasslog.publishers.statements import VerifiedEnvelope, encode_key, verify_publisher_entry
from support.audit_ledger import LAB, OTHER_LAB, make_statement
from support.publisher_bundles import read_vectors
from support.publisher_log import PublisherLog
from support.publishers import FakePublisher

GENESIS = bytes(range(32))


def inner(number):
    return {**decode_statement(make_statement(number)), "predicate": {"rate": 1.0, "steps": 2**60}}


def test_bundles_give_the_results_and_codes_of_python():
    vectors = read_vectors()
    policy, cases = read_policy(vectors["policy"].encode()), vectors["cases"]
    answers = ask_library([("bundle", bytes.fromhex(case["bundle"]), vectors["policy"], None) for case in cases])
    for case, answer in zip(cases, answers, strict=True):
        if code := case["code"]:
            # Faults that any bundle can have carry a reason, and no code.
            assert "refused" in answer, case["name"]
            assert answer.get("code") == (None if code in ("BUNDLE-01", "BUNDLE-08") else code), case["name"]
            continue
        ours, theirs = verify_bundle(bytes.fromhex(case["bundle"]), policy), answer["read"]
        shown = theirs["statement"] or (theirs["opened"] or {}).get("statement")
        assert (theirs["author"]["name"], theirs["kind"]) == (ours.author, ours.kind.name.lower())
        assert (shown and shown["id"]) == (ours.statement and statement_id(ours.statement).hex())
        assert (theirs["envelope"], theirs["credit"]) == (ours.envelope.hex(), spell_credit(ours.credit))


def spell_credit(credit):
    return {
        "name": credit.name,
        "publisher": credit.publisher.hex(),
        "key": encode_key(credit.key),
        "seq": credit.seq,
        "admissionIndex": credit.admission_index,
        "keySetIndex": credit.key_set_index,
    }


def test_every_altered_field_gives_the_code_of_python():
    acme, chance, cases = FakePublisher("acme@a.example", GENESIS), random.Random(1), []
    valid = [acme.admission(), acme.key_set((0, 1), disowned=[(2, 5)]), acme.envelope(inner(1), seq=2**63)]
    doubled = {**valid[0], "subject": [{"name": acme.name, "digest": {PUBLISHER: acme.id, "sha256": GENESIS}}]}
    for statement in [doubled, *(varied for original in valid * 3 for varied in vary(original, chance))]:
        try:
            cases.append(("publisher-entry", encode_statement(statement), GENESIS))
        except ProtocolError:
            continue  # no log can contain it
    cases += [("publisher-entry", encode_statement(statement), bytes(32)) for statement in valid]
    codes = set()
    for (_, data, genesis), theirs in zip(cases, ask_library(cases), strict=True):
        try:
            entry = verify_publisher_entry(decode_statement(data), genesis)
        except ProtocolError as error:
            codes.add(code := "PRED" if error.code.startswith("PRED") else error.code)
            assert theirs.get("code") == code, decode_statement(data)
        else:
            read = entry and [entry.publisher.hex(), entry.id.hex() if isinstance(entry, VerifiedEnvelope) else None]
            assert theirs == {"read": read}, decode_statement(data)
    assert codes == {"PRED", "ENVELOPE-01", "ENVELOPE-03"}


def draw_history(log, chance):
    """Log admissions, key sets and envelopes at random, and return Python's verdict on each envelope."""
    names, members = [f"acme@{LAB}", f"acme@{OTHER_LAB}", f"acme-2@{LAB}"], (LAB, OTHER_LAB)
    publishers = [FakePublisher(names[0], log.genesis_hash, seed=seed) for seed in "ab"]
    registry, verdicts, credited = Registry(), {}, []
    for number in range(150):
        publisher, name, draw = chance.choice(publishers), chance.choice(names), chance.random()
        author = name.partition("@")[2] if chance.random() < 0.9 else chance.choice(members)
        if draw < 0.2:
            statement = publisher.admission(name, status="active" if chance.random() < 0.8 else "suspended")
        elif draw < 0.35:
            *keys, spare = chance.sample(range(3), 3)
            disowned = [(spare, len(log.world.leaves) - 40)] if number > 20 and chance.random() < 0.3 else []
            serial = max(0, publisher.serial + chance.choice((-1, 1, 1, 2)))
            statement = publisher.key_set(keys, names=chance.sample(names, 2), disowned=disowned, serial=serial)
        elif draw < 0.45 and credited:
            author, statement = chance.choice(credited)
        else:
            key = chance.randrange(3)
            seq = registry.next_seq(publisher.id, publisher.key(key).public)
            statement = publisher.envelope(inner(number), key=key, name=name, seq=seq)
        (index,), entry = log.add(author, statement), verify_publisher_entry(statement, log.genesis_hash)
        try:
            if credit := registry.apply(index, author, entry):
                verdicts[index] = credit
                credited.append((author, statement))
        except ProtocolError as error:
            if isinstance(entry, VerifiedEnvelope):
                verdicts[index] = (author, error.code)
    return registry, verdicts


@pytest.mark.parametrize(("seed", "indexed"), [(1, False), (2, True), (3, False)])
def test_the_explorer_credits_what_an_audit_credits(tmp_path, seed, indexed):
    log = PublisherLog()
    registry, verdicts = draw_history(log, random.Random(seed))
    site, policy = log.write(tmp_path, indexed=indexed)
    last = max(index for index, verdict in verdicts.items() if len(verdict) > 2)
    questions = [*(("credit", index) for index in verdicts), ("proof", last)]
    request = {"folder": str(site), "policy": policy.read_text(), "genesis": log.genesis_hash.hex()}
    *answers, proof = ask("claims", {"logs": [{**request, "questions": questions}]})["logs"][0]
    codes = set()
    for (index, ours), theirs in zip(verdicts.items(), (answer["told"] for answer in answers), strict=True):
        standing = theirs.pop("standing")
        if len(ours) == 2:
            codes.add(ours[1])
            assert theirs == {"author": ours[0], "code": ours[1]}
            assert f"only an entry of {ours[0]}. Reason: {ours[1]}" in standing
        else:
            disowned = registry.disowned_at(ours.publisher, ours.key, index)
            assert theirs == {"author": ours.author, **spell_credit(ours), "disownedAt": disowned}
            assert (standing is None) == (disowned is None)
    assert codes == {f"ENVELOPE-0{number}" for number in (4, 5, 6, 7, 9)}
    offline = verify_bundle(bytes.fromhex(proof["told"]), read_policy(policy.read_bytes()))
    assert spell_credit(offline.credit) == spell_credit(verdicts[last])
