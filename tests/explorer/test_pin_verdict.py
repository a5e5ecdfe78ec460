"""The explorer's verdict on pins, and on releases with pinned bases, is Python's (specs/protocol/pins.md, PN3 to PN6).

`GLASSLOG_PIN_LOGS` sets the number of generated logs.
"""

import os

from explorer.javascript import ask
from explorer.pinned_logs import GeneratedLog
from verdict.readers import audit_world, list_objections

SEEDS = range(int(os.environ.get("GLASSLOG_PIN_LOGS", "10")))
OF_PINS = {
    "withdrawn",
    "pins-disagree",
    "source-withdrawn",
    "other-publisher-withdrew",
    "uncited-withdrawal",
    "evidence",
}
OF_RELEASES = {"source-withdrawn", "uncited-withdrawal"}


def normalize(objections):
    return sorted((each["code"], each["level"], tuple(each["indices"])) for each in objections)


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
