"""The native extension against Python: both accept the same entries, and derive the same keys from them.

An input is one leaf. Every target compares it under all rules versions, and counts it as accepted if its own version
accepts it. No engine sees the coverage of Rust code, so the mutators aim at the rules themselves. An installation
without the extension has none of these targets.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator, Sequence
from functools import cache, partial
from itertools import islice
from random import Random
from typing import Any

from glasslog.crypto.tiles import join_entries
from glasslog.encoding import codec
from glasslog.encoding.statement import ENVELOPE_TYPE, decode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.block import Ref
from glasslog.ledger.entry import SEALED_START, STATEMENT_START, check_entry, number_entry, read_entry, read_prefix
from glasslog.limits import LEAF_BYTES_MAX, STATEMENT_BYTES_MAX
from glasslog.rule_versions import KNOWN, NEWEST, Rules
from glasslog.search_index import search_keys
from glasslog.search_index.shards import LARGE, SMALL, Range
from glasslog_host.native_extension import derive_lookup_keys, find_entry_screen, has_native_extension
from glasslog_store.leaf_reader import Span
from glasslog_store.search_index import _decode_rows, _rows_of
from glasslog_store.site.index_steps import REFERENCE_STEPS, choose_steps
from glasslog_trials.bench.varied_attestations import VariedAttestations
from support.dense_entries import nest
from support.generated_entries import (
    DIGESTS,
    NAME_PARTS,
    OTHER_LEAVES,
    TYPES,
    build_range,
    is_valid,
    list_edge_cases,
    make_digests,
    make_leaf,
    make_name,
    make_predicate,
)
from system.fuzz import specimens
from system.fuzz.mutators import INTEGERS, mutate_cbor
from system.fuzz.target import Target, accepted
from system.fuzz.targets.values import CBOR_TOKENS

AUTHOR, NUMBER = "lab", 7  # of the generated entries
ENTRY_STARTS = STATEMENT_START, SEALED_START
KEYS = (
    "_type",
    "subject",
    "predicateType",
    "predicate",
    "name",
    "digest",
    "purl",
    "identifier",
    "organisation",
    "domain",
    "format",
    "statement",
    "glasslogStatementV1",
    "",
    "a",
    "é",
    "ab",
    "z" * 24,
)
TEXTS = (*TYPES, ENVELOPE_TYPE, "restated", "urn:glasslog:predicate:model:v2", "urn:glasslog:predicate::v1", "")
PLACEHOLDER = "\0placeholder\0"

# --- the comparison -------------------------------------------------------------------------------


def run_entry(rules: Rules, leaf: bytes) -> None:
    author, number = read_position(leaf)
    with accepted():  # no error of the comparison counts as a refusal
        for each in KNOWN:
            for position in {(author, number), (AUTHOR, NUMBER)}:
                compare_validation(leaf, *position, each)
        draw = Random(leaf)
        leaves = [leaf] * draw.choice((1, 1, 1, 2)) + draw.sample(list_neighbours(), draw.choice((0, 0, 1, 3)))
        draw.shuffle(leaves)
        is_final = all(is_valid(each, NEWEST, *read_position(each)) for each in leaves if each.startswith(ENTRY_STARTS))
        compare_lookup_rows(leaves, draw.choice((0, SMALL - 1, (1 << 32) - 1, 1 << 48)), is_final=is_final)
        compare_search_keys(leaves, draw.choice((Range(SMALL, SMALL), Range(LARGE, LARGE))), is_final=is_final)
    check_entry(leaf, author, number, rules)


def read_position(leaf: bytes) -> tuple[str, int]:
    """Return the author and the number that a leaf states, or else those of the generated entries."""
    try:
        return read_prefix(leaf)[1:]
    except ProtocolError:
        return AUTHOR, NUMBER


def compare_validation(leaf: bytes, author: str, number: int, rules: Rules) -> None:
    """Validate a leaf at this number and the adjacent ones. The extension leaves signed statements to Python."""
    numbers = range(max(0, number - 1), min(number + 1, codec.INT_MAX) + 1)
    unaccepted, _ = find_entry_screen()([leaf] * len(numbers), author, numbers.start, rules)
    for position, each in enumerate(numbers):
        is_valid_entry = leaf.startswith(ENTRY_STARTS) and is_valid(leaf, rules, author, each)
        assert is_valid_entry or position in unaccepted, f"only the extension accepts it under version {rules.version}"
        assert not (is_valid_entry and position in unaccepted), f"only Python accepts it under version {rules.version}"


def compare_lookup_rows(leaves: Sequence[bytes], first: int, *, is_final: bool) -> None:
    """Compare the LMDB rows. The extension may decline only leaves that no log can have (``is_final`` is false)."""
    bundle = join_entries(leaves)
    assert derive_lookup_keys(bundle[:-1], first, 1, 1) is None, "rows of a truncated bundle"
    if derive_lookup_keys(bundle, first, 1, 1) is None:
        assert not is_final, "the extension derives no rows from valid leaves"
        return
    span, native_pauses, python_pauses = Span(first, len(leaves), Ref(AUTHOR, 1, bytes(32)), bundle), [], []
    _author_row, *native = _rows_of(span, native_pauses.append)
    assert sorted(native) == sorted(_decode_rows(span, python_pauses.append)), "other LMDB rows"
    assert native_pauses == python_pauses, "other pauses"


def compare_search_keys(leaves: Sequence[bytes], span: Range, *, is_final: bool) -> None:
    """Compare the terms and name words, through the shards and name lists of a range that has these leaves twice."""
    steps, bundle = choose_steps(is_validated=False), join_entries(leaves)
    assert steps.cache._walk(bundle[:-1]) is None, "terms of a truncated bundle"
    if (keys := steps.cache._walk(bundle)) is None:
        assert not is_final, "the extension derives no terms from valid leaves"
        return
    places, reference = (span.bundles[-1], span.bundles[0]), REFERENCE_STEPS.cache._derive_keys(leaves)
    native_rows, native_names = build_range(steps, span, dict.fromkeys(places, keys))
    python_rows, python_names = build_range(REFERENCE_STEPS, span, dict.fromkeys(places, reference))
    assert native_rows == python_rows, "other search terms"
    assert native_names == python_names, "other name words"


# --- seeds ----------------------------------------------------------------------------------------


@cache
def list_neighbours() -> list[bytes]:
    """Return the leaves that share a bundle with an input: every kind of leaf, and two invalid entries."""
    draw = Random(0)
    entries = [make_leaf(draw) for _ in range(8)]
    return [*specimens.leaves(), *OTHER_LEAVES, *entries, entries[0][:-1], SEALED_START]


@cache
def list_unusual_leaves() -> list[bytes]:
    return [*list_edge_cases(), *list_neighbours()]


def list_varied_entries() -> list[bytes]:
    """Return the shortest entry of each form in the start of the benchmark's varied load."""
    load, by_form = VariedAttestations(AUTHOR, bytes(32)), {}
    for data in sorted([*load.list_admissions(), *islice(load, 400)], key=len):
        statement = decode_statement(data)
        predicate, name = statement["predicate"], statement["subject"][0]["name"]
        form = statement["predicateType"], predicate.get("predicateType"), "lossCurve" in predicate, name.isascii()
        by_form.setdefault(form, number_entry(AUTHOR, NUMBER, data))
    return list(by_form.values())


@cache
def list_candidates() -> list[bytes]:
    draw = Random(1)
    generated = [make_leaf(draw) for _ in range(120)]
    return [*generated, *list_varied_entries(), *specimens.signed_statements(), *list_unusual_leaves()]


@cache
def list_seeds(rules: Rules) -> list[bytes]:
    return [leaf for leaf in list_candidates() if is_valid(leaf, rules, *read_position(leaf))]


# --- mutators -------------------------------------------------------------------------------------


@cache
def list_boundary_characters() -> list[str]:
    """Return the characters at and beside the ends of each range in the tables that split a name into words."""
    ranges = search_keys.DROPPED.pattern + search_keys.SEPARATORS + search_keys.UNSPACED
    ends = [int(digits, 16) for digits in re.findall(r"\\[uU]([0-9a-f]+)", ranges)]
    return [chr(end + step) for end in ends for step in (-1, 0, 1) if end + step >= 0]


def draw_text(rng: Random) -> str:
    """Draw a name from all classes of characters. Some end just around the 255 characters that name lists read."""
    replaced = [chr(rng.choice([*table]) + rng.randint(-1, 1)) for table in (search_keys.FOLDED, search_keys.NARROWED)]
    anywhere = [chr(rng.randrange(0x80)), chr(rng.randrange(0xD800)), chr(rng.randrange(0xE000, 0x110000))]
    parts = [*replaced, *anywhere, *rng.sample(list_boundary_characters(), 3), *rng.sample(NAME_PARTS, 4), *"aZ0-"]
    start = rng.choice(["", "", "", "", "pkg:", "pkg:hf/", "urn:", rng.choice("aé模") * rng.randint(248, 255)])
    return start + "".join(rng.choices(parts, k=rng.randint(1, 10)))


def draw_digest(rng: Random) -> bytes | str:
    size = rng.choice((1, 2, 31, 32, 33, 63, 64, 65, 256))
    digits = "".join(rng.choices(rng.choice(("09afAF", "09afAF", "09afAFgG/:@` ")), k=size))
    return rng.choice((rng.choice(DIGESTS), rng.randbytes(size), digits))


def draw_value(rng: Random) -> Any:
    match rng.randrange(8):
        case 0:
            return rng.choice(TEXTS)
        case 1:
            return {"digest": make_digests(rng) | {rng.choice(KEYS): draw_digest(rng)}}
        case 2:
            return make_predicate(rng)
        case 3:
            return nest(rng.randint(1, 14), rng.choice(({}, [], 0, {"digest": make_digests(rng)})))
        case 4:
            return rng.choice((None, True, rng.random(), rng.choice(INTEGERS), -1 - rng.choice(INTEGERS[:-2])))
        case 5:
            return {"name": make_name(rng), "digest": make_digests(rng)}
        case _:
            return draw_text(rng)


def draw_float(rng: Random) -> bytes:
    """Draw a float in any width, whose exponent and lowest bit are often at a limit of a shorter format."""
    head, exponent_bits, fraction_bits = rng.choice(((0xF9, 5, 10), (0xFA, 8, 23), (0xFB, 11, 52)))
    bias = (1 << exponent_bits - 1) - 1
    power = rng.choice((-bias, -149, -126, -24, -14, 0, 15, 127, bias, rng.randint(-160, 130))) + rng.randint(-2, 2)
    exponent = max(0, min(power + bias, 2 * bias + 1))
    used = min(fraction_bits, rng.choice((0, 1, 2, 9, 10, 11, 22, 23, 24, rng.randrange(53))))
    fraction = rng.getrandbits(used) << fraction_bits - used
    bits = (rng.getrandbits(1) << exponent_bits | exponent) << fraction_bits | fraction
    return bytes([head]) + bits.to_bytes((1 + exponent_bits + fraction_bits) // 8)


def draw_encoding(rng: Random) -> bytes:
    """Draw an item that the encoder might never write: a float, a head, a text or a map, each valid or not."""
    match rng.randrange(6):
        case 0:
            info, width = rng.choice(((24, "B"), (25, "H"), (26, "I"), (27, "Q")))
            argument = rng.choice(INTEGERS) % (1 << 8 * struct.calcsize(width))
            return struct.pack(f">B{width}", rng.choice((0, 0, 1, 1, rng.randrange(8))) << 5 | info, argument)
        case 1:
            first = rng.choice(b"\x7f\x80\xc1\xc2\xdf\xe0\xed\xef\xf0\xf4\xf5")
            text = bytes([first, *rng.choices(b"\x7f\x80\x8f\x90\x9f\xa0\xbf\xc0", k=rng.randrange(4))])
            return codec.encode_head(3, len(text)) + text
        case 2:
            keys = rng.choices([*KEYS, "\uffff1", "\U00010000", 0, b"a"], k=rng.randint(2, 3))
            return codec.encode_head(5, len(keys)) + b"".join(codec.encode(key) + b"\0" for key in keys)
        case 3:
            return rng.randbytes(1)
        case _:
            return draw_float(rng)


def list_slots(container: Any, parent_key: Any = None) -> Iterator[tuple[Any, Any, Any]]:
    """Yield each value's container and key, and the key of that container."""
    for key in container if isinstance(container, dict) else range(len(container)):
        yield container, key, parent_key
        if isinstance(container[key], dict | list):
            yield from list_slots(container[key], key)


def change_value(leaf: bytes, rng: Random) -> bytes:
    """Replace, add, move or remove one value, anywhere in a statement with the same probability."""
    entry = read_entry(leaf)
    if entry is None or not isinstance(entry[1], dict) or not entry[1]:
        return mutate_cbor(leaf, rng)
    _, statement, at = entry
    container, key, parent_key = rng.choice(list(list_slots(statement)))
    free_key = rng.choice(KEYS) if isinstance(container, dict) else key
    match rng.randrange(8):
        case 0:
            del container[key]
        case 1 if isinstance(container, dict):
            container[free_key] = container.pop(key)
        case 1:
            container += [container[key]] * max(1, rng.choice((2, 64, 65)) - len(container))
        case 2 | 3:
            container[free_key] = PLACEHOLDER
        case 4 | 5:
            container[free_key] = draw_value(rng)
        case _:
            container[key] = draw_digest(rng) if parent_key == "digest" else draw_value(rng)
    return leaf[:at] + codec.encode(statement).replace(codec.encode(PLACEHOLDER), draw_encoding(rng))


def change_names(leaf: bytes, rng: Random) -> bytes:
    """Replace the texts that the index splits into words."""
    entry = read_entry(leaf)
    if entry is None or not isinstance(entry[1], dict):
        return make_leaf(rng)
    for container, key, _ in list(list_slots(entry[1])):
        if key in ("name", "purl", "identifier", "domain"):
            container[key] = draw_text(rng)
    return leaf[: entry[2]] + codec.encode(entry[1])


def change_statement(leaf: bytes, rng: Random) -> bytes:
    """Apply the general mutations to the statement alone, or sometimes pad it to just around its size limit."""
    if (entry := read_entry(leaf)) is None:
        return mutate_cbor(leaf, rng)
    _, statement, at = entry
    if rng.random() < 0.03 and isinstance(statement, dict) and isinstance(statement.get("predicate"), dict):
        statement["predicate"]["padding"] = "." * 256  # the head of a longer text has the same size
        missing = STATEMENT_BYTES_MAX + rng.randint(-1, 1) - len(codec.encode(statement))
        statement["predicate"]["padding"] += "." * missing
        return leaf[:at] + codec.encode(statement)
    return leaf[:at] + mutate_cbor(leaf[at:], rng)


def start_afresh(_leaf: bytes, rng: Random) -> bytes:
    return make_leaf(rng) if rng.random() < 0.7 else rng.choice(list_unusual_leaves())


MUTATORS = (change_value, change_value, change_value, change_names, change_statement, mutate_cbor, start_afresh)
TARGETS = tuple(
    Target(
        f"native-entries-{rules.version}",
        partial(run_entry, rules),
        partial(list_seeds, rules),
        tokens=CBOR_TOKENS,
        mutators=MUTATORS,
        size_max=LEAF_BYTES_MAX,
    )
    for rules in KNOWN
    if has_native_extension()
)
