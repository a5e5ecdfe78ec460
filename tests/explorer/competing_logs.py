"""Builds logs with competing authors from the entries of attribution_vectors.json, or at random.

An entry has an ``id``, an ``author`` and one of ``model``, ``release`` and ``run`` (each the label of some weights) or
``withdraws`` (an id). A base has a ``digest`` (a label), ``cites`` an id, is a ``pin``, or has a ``name`` or ``uri``.
"""

from __future__ import annotations

import json
import random
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from support.audit_ledger import World, make_author
from support.claims_ledger import Step, Story, model, release, root, run, segment, withdrawal_of

Json = dict[str, Any]
VECTORS: list[Json] = json.loads(Path(__file__).with_name("attribution_vectors.json").read_text("utf-8"))
AUTHORS = {letter: f"lab-{letter}.example" for letter in "abc"}
WEIGHTS = "VWDE"
COMMIT = "ab" * 20


def make_story(log: Sequence[Json]) -> Story:
    story = Story()
    story.steps, story.world = {}, World(authors=[make_author(name) for name in AUTHORS.values()])
    for entry in log:
        _add(story, entry)
    return story


def _add(story: Story, entry: Json) -> None:
    name, author = entry["id"], AUTHORS[entry["author"]]
    if "withdraws" in entry:
        story.add(name, Step(author, withdrawal_of(entry["withdraws"]))).change(name, reason=entry["reason"])
    elif "run" in entry:
        story.add(name, Step(author, run(name, "noise", datasets=())))
        last = segment(f"{name}-1", name, 1, (1, 2), name, entry["run"], closed="finished")
        story.add(f"{name}-1", Step(author, last))
    elif "release" in entry:
        story.add(name, Step(author, release, about=Subject(entry["name"], {TENSORS: root(entry["release"])})))
        story.change(name, model=lambda told: told.ref(entry["cites"]), license=entry["license"])
        story.change(name, runs=(), evaluations=(), content_summary=None)
    else:
        story.add(name, Step(author, model(entry["model"]))).change(
            name, name=entry["name"], license=entry.get("license")
        )
        story.change(name, base_model=lambda told: tuple(_refer(told, base) for base in entry.get("bases", ())))


def _refer(story: Story, base: Json) -> Resource:
    digests: Json = {TENSORS: root(base["digest"])} if "digest" in base else {}
    digests |= {STATEMENT: story.id(base["cites"])} if "cites" in base else {}
    digests |= {"gitCommit": bytes.fromhex(COMMIT)} if base.get("pin") else {}
    uri = f"pkg:huggingface/org/base@{COMMIT}" if base.get("pin") else base.get("uri")
    return Resource(name=base.get("name"), uri=uri, digest=digests or None)


def generate(seed: int) -> list[Json]:
    """Return a log in which three authors enter, release, cite and withdraw the same few weights."""
    chance, log = random.Random(seed), list[Json]()
    for number in range(12):
        entry: Json = {"id": f"e{number}", "author": chance.choice("abc")}
        models, kind = [earlier for earlier in log if "model" in earlier], chance.random()
        if models and kind < 0.2:
            target = chance.choice(models)
            entry |= {
                "author": target["author"],
                "withdraws": target["id"],
                "reason": chance.choice(["error", "safety"]),
            }
        elif models and kind < 0.3:
            target = chance.choice(models)
            entry |= {"release": target["model"], "name": f"release {number}", "cites": target["id"], "license": "MIT"}
        elif kind < 0.4:
            entry |= {"run": chance.choice(WEIGHTS)}
        else:
            bases = [_draw_base(chance, models) for _ in range(chance.choice([0, 1, 1, 2]))]
            entry |= {"model": chance.choice(WEIGHTS), "name": f"model {number}", "bases": bases}
            entry |= {"license": chance.choice([None, "MIT", "Apache-2.0"])}
        log.append(entry)
    return log


def _draw_base(chance: random.Random, models: Sequence[Json]) -> Json:
    label = chance.choice(WEIGHTS)
    bases: list[Json] = [
        {"digest": label},
        {"digest": label, "name": "base"},
        {"digest": label, "pin": True},
        {"name": "x"},
    ]
    for cited in chance.sample(models, min(1, len(models))):
        bases += [{"digest": cited["model"], "cites": cited["id"]}, {"cites": cited["id"], "name": "cited"}]
    return chance.choice(bases)
