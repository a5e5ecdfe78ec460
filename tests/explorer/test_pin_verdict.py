"""The explorer's verdict on pins, and on releases with pinned bases, is Python's (specs/protocol/pins.md, PN3 to PN6).

`GLASSLOG_PIN_LOGS` sets the number of generated logs.
"""

import os

import pytest

from explorer.javascript import ask
from explorer.pinned_logs import GeneratedLog, fix, make_pin, make_release, make_withdrawal
from glasslog.claims.index.weights_identity import cite_variant
from glasslog.predicates.model import CardClaims, add_cards
from glasslog.predicates.pin import Pin, refer_to_source
from support.audit_ledger import LAB
from support.claims_ledger import root
from support.publisher_log import PublisherLog
from verdict.readers import audit_world, list_objections

pytestmark = pytest.mark.unit

SEEDS = range(int(os.environ.get("GLASSLOG_PIN_LOGS", "10")))
OF_PINS = {
    "withdrawn",
    "pins-disagree",
    "source-withdrawn",
    "uncited-withdrawal",
    "other-license",
    "evidence",
}
OF_RELEASES = {"withdrawn", "other-license", "source-withdrawn", "uncited-withdrawal"}


def normalize(objections):
    return sorted((each["code"], each["level"], tuple(each["indices"])) for each in objections)


@pytest.mark.extended
def test_every_pin_and_release_has_pythons_objections(tmp_path):
    logs, requests = [GeneratedLog(seed) for seed in SEEDS], []
    for seed, generated in zip(SEEDS, logs, strict=True):
        site, policy = generated.log.write(tmp_path / str(seed))
        questions = [("objections", str(index)) for index in generated.judged]
        genesis = generated.log.genesis_hash.hex()
        requests.append({"folder": str(site), "policy": policy.read_text(), "genesis": genesis, "questions": questions})

    disagreements, reached = [], {"pin": set(), "release": set()}
    for seed, generated, answers in zip(SEEDS, logs, ask("claims", {"logs": requests})["logs"], strict=True):
        claims = audit_world(generated.log.world)
        for index, answer in zip(generated.judged, answers, strict=True):
            found, expected = normalize(answer["told"]["objections"]), normalize(list_objections(claims, index))
            if found != expected or answer["told"]["isCut"]:
                disagreements.append(f"seed {seed}, entry {index}: {found=}, {expected=}")
            reached[claims.with_publishers.at(index).predicate.NAME] |= {code for code, _, _ in found}
    assert not disagreements, "\n".join(disagreements)
    assert reached["pin"] >= OF_PINS
    assert reached["release"] >= OF_RELEASES


def test_a_withdrawal_passes_through_the_cards_that_a_pin_quotes(tmp_path):
    first, second, third = (refer_to_source(f"hf://org/{name}") for name in ("first", "second", "third"))
    renamed = refer_to_source("hf://moved/oldest", "org/oldest")
    cards = {second.uri: CardClaims(None, [third]), third.uri: CardClaims("MIT", [second, renamed])}
    tuned = make_pin("org/tuned", card_base_models=(add_cards(first, CardClaims("MIT", [second]), cards),))
    log, oldest = PublisherLog(), make_pin("org/oldest").to_statement()
    log.add(LAB, tuned.to_statement(), oldest, make_withdrawal(oldest, "safety"))
    site, policy = log.write(tmp_path)
    index = next(pin.index for pin in audit_world(log.world).every(Pin) if pin.predicate.source == tuned.source)
    request = {"folder": str(site), "policy": policy.read_text(), "genesis": log.genesis_hash.hex()}
    ((answer,),) = ask("claims", {"logs": [request | {"questions": [("objections", str(index))]}]})["logs"]
    assert [each["code"] for each in answer["told"]["objections"]] == ["source-withdrawn"]


def test_pages_show_a_withdrawal_of_the_same_weights_in_another_form(tmp_path):
    log = PublisherLog()
    model, release = make_release("quantized", root("f16"), evidence=(cite_variant("q4.gguf", root("q4")),))
    bundle = make_pin("org/bundle", evidence=(cite_variant("q8.gguf", root("q8")),)).to_statement()
    log.add(LAB, model, release, make_withdrawal(model, "safety"), bundle, make_withdrawal(bundle, "rights"))
    log.relay(log.admit("acme"), make_pin("f16").to_statement())
    copies = [
        make_pin(name, content_root=fix("copy"), card_license=licence).to_statement()
        for name, licence in (("org/copy", "MIT"), ("org/original", "CC-BY-NC-4.0"))
    ]
    log.add(LAB, *copies)
    site, policy = log.write(tmp_path)
    questions = [("identify", [root("q4").hex()]), *(("pins", root(name).hex()) for name in ("q8", "f16", "copy"))]
    request = {"folder": str(site), "policy": policy.read_text(), "genesis": log.genesis_hash.hex()}
    (answers,) = ask("claims", {"logs": [request | {"questions": questions}]})["logs"]
    identified, (of_variant,), (of_publisher,), (of_copy, _) = (answer["told"] for answer in answers)

    assert [(thing["name"], thing["isPart"]) for thing in identified["things"]] == [("quantized", True)]
    assert [flag["kind"] for flag in of_variant["warnings"]] == ["pin-withdrawn"]
    (flag,) = of_publisher["warnings"]
    assert (flag["kind"], flag["level"]) == ("weights-withdrawn", "note")
    assert flag["sentence"].startswith(f"{LAB} withdrew")
    assert "CC-BY-NC-4.0" in of_copy["notes"][0]["sentence"]
