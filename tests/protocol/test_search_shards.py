"""The search index's shards have the rows that a plain reading of the rules gives (search.md, J2, J3, J5 and J6)."""

import re
import struct
from collections import defaultdict
from hashlib import sha256
from random import Random

import pytest

from glasslog.encoding import codec
from glasslog.ledger.entry import read_entry
from glasslog.search_index import term_counting
from glasslog.search_index.search_keys import list_words
from glasslog.search_index.shards import LARGE, SMALL, Range, make_rows, post_terms
from glasslog.search_index.term_counting import TermCounter
from support.frozen_indexes import COLLIDING_DIGESTS, make_leaf


def make_key(kind, value):
    return sha256(kind + b"\0" + value).digest()[:6]


def list_own_digests(value):
    field = value.get("digest") if isinstance(value, dict) else None
    for digest in field.values() if isinstance(field, dict) else ():
        if isinstance(digest, str) and re.fullmatch("([0-9a-fA-F]{2})+", digest):
            yield bytes.fromhex(digest)
        elif digest and isinstance(digest, str | bytes):
            yield digest.encode() if isinstance(digest, str) else digest


def list_nested_digests(value):
    yield from list_own_digests(value)
    if isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from list_nested_digests(inner)


def list_terms_plainly(leaf):
    closing = {b"\x82\x03": b"header", b"\x87\x02": b"ending"}.get(leaf[:2])
    if closing is not None:
        return {make_key(b"leaf", closing) + b"\x07" + bytes(4)}
    if (entry := read_entry(leaf)) is None:
        return set()
    author, content, _ = entry
    if leaf[1] == 1 and isinstance(content, bytes):
        keys = [(make_key(b"digest", content), 2), (make_key(b"author", author.encode()), 5)]
        return {key + bytes([role]) + bytes(4) for key, role in keys}
    if leaf[1] == 1 or not isinstance(content, dict) or not isinstance(content.get("predicateType"), str):
        return set()
    subjects = content["subject"] if isinstance(content.get("subject"), list) else []
    predicate = content["predicate"] if isinstance(content.get("predicate"), dict) else {}
    names = [each.get("name") for each in (*subjects, predicate) if isinstance(each, dict)]
    type_key = make_key(b"type", content["predicateType"].encode())
    keys = [
        *((make_key(b"digest", digest), 0) for subject in subjects for digest in list_own_digests(subject)),
        *((make_key(b"digest", digest), 1) for digest in list_nested_digests(predicate)),
        (make_key(b"digest", sha256(codec.encode(content)).digest()), 2),
        *((make_key(b"word", word.encode()), 3) for name in names if type(name) is str for word in list_words(name)),
        (make_key(b"author", author.encode()), 4),
        (type_key, 6),
    ]
    return {key + bytes([role]) + type_key[:4] for key, role in keys}


def make_shards_plainly(span, bundles):
    places_by_term = defaultdict(list)
    for bundle, leaves in bundles.items():
        for leaf in leaves:
            for term in list_terms_plainly(leaf):
                places_by_term[term].append(bundle - span.start // 256)
    shards = defaultdict(bytes)
    for term, places in sorted(places_by_term.items()):
        counts = struct.pack(">HB", len(places) - 1, len(set(places)) - 1)
        shards[int.from_bytes(term[:2]) * span.shards >> 16] += term[1:] + counts + bytes(sorted(set(places)))
    return shards


def make_shards(span, bundles):
    postings = defaultdict(bytes)
    for bundle, leaves in bundles.items():
        counter = TermCounter()
        for leaf in leaves:
            counter.add(leaf, read_entry(leaf))
        for run in counter.finish():
            for shard, part in post_terms(span, bundle, run):
                postings[shard] += part
    return {shard: make_rows(joined) for shard, joined in postings.items()}


@pytest.mark.parametrize("seed", range(6))
def test_generated_leaves_give_the_rows_of_the_definition(seed, monkeypatch):
    draw = Random(seed)
    monkeypatch.setattr(term_counting, "_RUN_KEYS", [10, 1 << 17][seed % 2])
    span = [Range(SMALL, SMALL), Range(LARGE, LARGE), Range(SMALL, 768)][seed % 3]
    leaves = [make_leaf(draw) for _ in range(150)]
    bundles = {bundle: draw.choices(leaves, k=80) for bundle in (span.bundles[-1], span.bundles[0], span.bundles[1])}
    assert make_shards(span, bundles) == make_shards_plainly(span, bundles)


def test_a_leaf_counts_once_for_two_digests_with_the_same_truncated_key():
    first, second = COLLIDING_DIGESTS
    assert make_key(b"digest", first) == make_key(b"digest", second)
    digests = {"digest": {"a": first, "b": second}}
    leaf = codec.encode([0, "lab", 7, {"predicateType": "a:b", "subject": [digests], "predicate": digests}])
    span, bundles = Range(0, SMALL), {3: [leaf] * 256}
    assert make_shards(span, bundles) == make_shards_plainly(span, bundles)
