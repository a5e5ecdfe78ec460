"""The explorer's verdict is the oracle's on logs with variants, overrides and withdrawals in other forms (VD7, VD8).

`GLASSLOG_PIN_LOGS` sets the number of generated logs.
"""

import os

import pytest

from explorer.javascript import ask
from explorer.test_verdict import close_gaps
from verdict.compare_pins import expect
from verdict.expected import Expected, audit_generated
from verdict.pin_generator import make_pinned_log


@pytest.mark.journey(cases=["0-True", "1-True"])
@pytest.mark.parametrize("is_dishonest", [False, True])
@pytest.mark.parametrize("seed", range(int(os.environ.get("GLASSLOG_PIN_LOGS", "30"))))
def test_every_pin_and_release_has_the_oracles_objections(tmp_path, seed, is_dishonest):
    generated = make_pinned_log(seed, is_dishonest=is_dishonest)
    oracle = Expected(close_gaps(generated.record), audit_generated(generated))
    works = [*oracle.pins, *oracle.releases]
    site, policy = generated.write(tmp_path)
    request = {
        "folder": str(site),
        "policy": policy.read_text(),
        "genesis": generated.world.membership.genesis_hash.hex(),
        "questions": [("objections", str(work.index)) for work in works],
    }
    (answers,) = ask("claims", {"logs": [request]})["logs"]
    for work, answer in zip(works, answers, strict=True):
        found = {(each["code"], tuple(each["indices"])) for each in answer["told"]["objections"]}
        assert (found, answer["told"]["isCut"]) == (expect(oracle, work), False), f"log index {work.index}"
