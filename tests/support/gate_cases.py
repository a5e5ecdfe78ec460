"""Statements that the gate refuses, each for one reason, and the same with nothing wrong.

Secrets are made here as their issuers make them: no text of this repository looks like one.
"""

from __future__ import annotations

import string
from random import Random
from typing import Any

from glasslog.encoding.statement import STATEMENT_TYPE

_LETTERS = string.ascii_letters + string.digits


def make_word(length: int, letters: str = _LETTERS, seed: int = 1) -> str:
    """Return a random word, the same for the same seed."""
    random = Random(seed)
    return "".join(random.choice(letters) for _ in range(length))


def make_run(number: int = 0, **parameters: object) -> Any:
    """Return a training run's statement, one for each number, with these parameters beside ordinary ones."""
    chosen = {"epochs": 3, "tokenizer": "unigram-32k", "token_count": 9_000_000_000, **parameters}
    return {
        "_type": STATEMENT_TYPE,
        "subject": [{"name": "run", "digest": {"glasslogHeadV1": number.to_bytes(32, "big")}}],
        "predicateType": "urn:glasslog:predicate:training-run:v1",
        "predicate": {
            "name": f"run {number}",
            "buildDefinition": {"buildType": "urn:glasslog:buildtype:training:v1", "externalParameters": chosen},
            "level": "L0",
            "worldSize": 1,
            "started": "2026-12-01T00:00:00Z",
        },
    }


def make_faulty(number: int = 0) -> dict[str, Any]:
    """Return by the code of their refusal: a token in a run's parameters, a misspelt member, a short digest."""
    misspelt, short = make_run(number), make_run(number)
    misspelt["predicate"]["world_size"] = 1
    short["subject"][0]["digest"] = {"sha256": number.to_bytes(31, "big")}
    return {
        "GATE-05": make_run(number, hf_token="hf_" + make_word(34, seed=number)),
        "GATE-04": misspelt,
        "GATE-02": short,
    }
