"""A log with every kind of entry across a large range and small ones, and a plain scan to compare searches with."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import sha256
from typing import Any

from explorer.indexed_logs import grow, make_blocks
from glasslog.encoding import codec
from glasslog.encoding.statement import STATEMENT_TYPE, decode_statement, encode_statement, from_json, to_json
from glasslog.ledger.entry import LeafKind, SealedEntry, StatementEntry, decode_leaf, entry_prefix, number_entry
from support.audit_ledger import LAB, OTHER_LAB, World

INSTITUTES = [f"institute-{number}.example" for number in range(4)]
TYPES = ["urn:test:model", "urn:test:data", "https://example.org/other"]
# Each name with the texts that find it, written down by what they mean and not by the rule.
NAMES = {
    "Llama-3.1-8B": ["llama", "LLAMA 3", "llama3 8b"],
    "TinyLlama_v2": ["llama", "tinyllama", "tiny llama"],
    "Modèle français": ["modele", "FRANÇAIS modèle"],
    "通义千问2": ["千问", "问", "通义千问 2"],
    "digits": ["digits"],
}
TEXTS = [*sorted({text for texts in NAMES.values() for text in texts}), "lla", "千通", "llama digits zebra", " - "]
DIGESTS = [sha256(bytes([number])).hexdigest()[: 40 if number % 3 else 64] for number in range(12)]


def make_entry(number: int, draw: random.Random) -> bytes:
    if draw.random() < 0.1:
        return codec.encode(codec.Tagged(18, [codec.encode({1: -8}), {}, b"%d" % number, bytes(64)]))
    inner = {"base": [{"name": "zebra", "digest": {"sha1": draw.choice(DIGESTS).upper()}}]}
    statement = {
        "_type": STATEMENT_TYPE,
        "subject": [{"name": draw.choice([*NAMES]), "digest": {"any": draw.choice(DIGESTS)}}],
        "predicateType": draw.choice(TYPES),
        "predicate": {"number": number % 50, **draw.choice([{}, inner])},
    }
    return number_entry(LAB, number, encode_statement(from_json(json.dumps(statement))))


def make_sealed(number: int) -> bytes:
    return entry_prefix(LeafKind.SEALED, OTHER_LAB, number) + codec.encode(sha256(b"%d" % number).digest())


def fill(world: World, size: int) -> None:
    """Grow a log to ``size`` leaves: a few statements for every 3,000 sealed entries, and at its very end."""
    draw = random.Random(size)
    while (left := size - len(world.leaves)) > 0:
        grow(world, size - 12 if left < 3_100 else len(world.leaves) + 3_000, OTHER_LAB, make_sealed)
        world.add_height(make_blocks(world, LAB, [10], lambda number: make_entry(number, draw)))


@dataclass(frozen=True)
class Scanned:
    index: int
    author: str
    id: str
    statement: dict[str, Any] | None


def scan(leaves: list[bytes]) -> Iterator[Scanned]:
    """Read entries as the rest of glasslog does, without the index's code."""
    for index, leaf in enumerate(leaves):
        match decode_leaf(leaf):
            case StatementEntry(author, _, data):
                yield Scanned(index, author, sha256(data).hexdigest(), json.loads(to_json(decode_statement(data))))
            case SealedEntry(author, _, commitment):
                yield Scanned(index, author, commitment.hex(), None)
            case _:
                pass


def fits(entry: Scanned, query: dict[str, Any]) -> bool:
    statement = entry.statement or {"subject": [], "predicate": {}, "predicateType": None}
    if query.get("type", statement["predicateType"]) != statement["predicateType"]:
        return False
    if query["by"] == "name":
        return any(query["text"] in NAMES.get(one["name"], ()) for one in statement["subject"])
    if query["by"] != "digest":
        return bool(query.get("author", entry.author) == entry.author)
    has = {"subject": statement["subject"], "mention": statement["predicate"].get("base", [])}
    return any(
        entry.id == query["digest"]
        if role == "id"
        else any(query["digest"] in map(str.lower, one["digest"].values()) for one in has[role])
        for role in query["as"]
    )
