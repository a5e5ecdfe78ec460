"""A small log with every form that version 1 of the rules has for leaves, and what is said of changed copies of it.

What the released code wrote and said lies in ``vectors/rules/1`` and never changes (``protocol/test_golden_log.py``).
It was made with a checkout of the released commit, so this module uses only what is in both:

    PYTHONPATH=RELEASE/protocol:tests python tests/support/golden_log.py tests/vectors/rules/1
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from itertools import groupby
from pathlib import Path
from typing import Any, cast

from glasslog.crypto.cose import signature_structure
from glasslog.crypto.identity import Ed25519Key, verify_ed25519
from glasslog.crypto.merkle import hash_leaf, root
from glasslog.crypto.tiles import join_entries, split_entries
from glasslog.encoding import codec
from glasslog.encoding.codec import Tagged, Value
from glasslog.encoding.statement import encode_statement, from_json
from glasslog.errors import ProtocolError
from glasslog.ledger.block import Ref, encode_header_leaf
from glasslog.ledger.entry import (
    Genesis,
    Member,
    MembershipLeaf,
    Role,
    SealedEntry,
    check_entry,
    encode_leaf,
    number_entry,
)
from glasslog.ledger.ledger import BlockSummary, HeightPosition, Tip, extend, genesis_state
from glasslog.ledger.membership import Membership, read_genesis
from support.paths import TESTS

try:
    from glasslog.ledger.block_body import Block, build_block
    from support.complete_blocks import verify_block  # in two steps today
except ImportError:
    from glasslog.ledger.block import Block, build_block, verify_block  # where the release has them

VECTORS = TESTS / "vectors" / "rules" / "1"
START = 1_800_000_000_000
LABS = ("lab-1.example", "lab-2.example")
DIGEST = "5e" * 32
PREDICATES = [
    "{}",
    '{"text":"plain","more":"\\u00fc\\u6c34\\ud83c\\udf0d","empty":"","control":"\\u0000"}',
    '{"integers":[0,23,24,255,256,65535,65536,4294967295,4294967296,18446744073709551615,-1,-24,-25,-9223372036854775808]}',
    '{"floats":[0.0,-0.0,1.5,65504.0,100000.0,1.1,5e-324,1.7976931348623157e308,1e300]}',
    '{"others":[true,false,null,[],{},[[[]]]]}',
    '{"digest":{"sha256":"'
    + DIGEST
    + '","note":"no hexadecimal","odd":"abc","sizes":[1]},"inside":[{"digest":"abcd"}]}',
    '{"deep":' + '{"x":' * 12 + "1" + "}" * 12 + "}",
]


def sign_as(name: str) -> Ed25519Key:
    return Ed25519Key(sha256(f"golden {name}".encode()).digest())


# --- the log --------------------------------------------------------------------------------------


def _make_member(name: str, role: Role, jurisdiction: str) -> Member:
    def key(use: str) -> bytes:
        return sign_as(f"{name} {use}").public

    voting = role is Role.VALIDATOR
    vote, log, cosign = (key(use) if voting else None for use in ("vote", "log", "cosign"))
    pq = key("pq") * 41 if voting else None
    author = None if voting else sign_as(name).public
    return Member(name, role, jurisdiction, key("network"), vote, log, cosign, pq, author, None, 100, 1 << 20)


def found() -> tuple[bytes, ...]:
    """Return the genesis and membership leaves."""
    members = [
        _make_member(f"v{at}.example", Role.VALIDATOR, place) for at, place in enumerate(("DE", "FR", "JP", "BR"))
    ]
    members += [_make_member(name, Role.AUTHOR, "KE") for name in LABS]
    leaves = [encode_leaf(MembershipLeaf(1, member)) for member in sorted(members, key=lambda member: member.name)]
    return encode_leaf(Genesis("golden", "log.example/golden", START, root(b"".join(map(hash_leaf, leaves))))), *leaves


def _make_statement(number: int, predicate: str | None) -> bytes:
    subjects = [{"name": f"file {number}", "digest": {"sha256": sha256(b"%d" % number).hexdigest()}}]
    if number % 3 == 0:
        subjects.append(
            {"name": "x", "digest": {"gitCommit": "ab" * 20, "tag": "HEAD"}, "uri": "https://lab.example/x"}
        )
    head = json.dumps(
        {"_type": "https://in-toto.io/Statement/v1", "subject": subjects, "predicateType": "https://x.example/v1"}
    )
    return encode_statement(from_json(head if predicate is None else f'{head[:-1]},"predicate":{predicate}}}'))


def _make_entry(author: str, number: int) -> bytes:
    """Return an entry: by its number one of each kind, and statements of each form."""
    if number % 10 == 8:
        return encode_leaf(SealedEntry(author, number, sha256(b"%d" % number).digest()))
    if number % 10 == 9:
        protected = codec.encode({1: -7 if number % 20 == 9 else "own", 15: {1: "issuer", 2: "subject"}})
        return codec.encode(Tagged(18, [protected, {}, None if number % 3 else b"payload", b"signature"]))
    form = number % 10
    return number_entry(author, number, _make_statement(number, PREDICATES[form] if form < len(PREDICATES) else None))


def _choose(chains: Mapping[str, Sequence[BlockSummary]]) -> Callable[[Tip, Ref], Sequence[BlockSummary]]:
    return lambda _, ref: chains[ref.author]


HEIGHTS: list[dict[str, tuple[int, ...]]] = [{LABS[0]: (1, 21), LABS[1]: (3,)}, {LABS[0]: (4,)}, {}]


def write_log() -> tuple[bytes, ...]:
    """Return the leaves: three heights, of several blocks, of one, and of none."""
    genesis = found()
    founded, membership = read_genesis(genesis)
    state, _ = genesis_state(genesis, founded.time)
    leaves = list(genesis)
    for height, counts in enumerate(HEIGHTS, 1):
        blocks = dict[str, list[Block]]()
        for author, sizes in counts.items():
            tip = state.tip(author, membership.genesis_hash)
            seq, prev, first = tip.seq, tip.hash, tip.next_entry
            for size in sizes:
                entries = [_make_entry(author, number) for number in range(first, first + size)]
                seq += 1
                made = build_block(
                    entries,
                    genesis_hash=membership.genesis_hash,
                    author=author,
                    seq=seq,
                    prev=prev,
                    first=first,
                    time=START + height,
                    sign=sign_as(author).sign,
                )
                blocks.setdefault(author, []).append(made)
                prev, first = made.hash, made.next_entry
        chains = {author: [BlockSummary.of(one) for one in made] for author, made in blocks.items()}
        advance = [chain[-1].ref for _, chain in sorted(chains.items())]
        place = HeightPosition(height, 2 * height, 1, START + 100 * height)
        plan = extend(state, membership, place, advance, _choose(chains))
        assert plan is not None
        for _, made_by in sorted(blocks.items()):
            for one in made_by:
                leaves += [*split_entries(one.entries), one.leaf]
        leaves.append(getattr(plan, "ending", None) or plan.seal)  # type: ignore[attr-defined]  # as the release calls it
        state = plan.state
    return tuple(leaves)


# --- changed copies -------------------------------------------------------------------------------


def vary(value: Value, known: Sequence[Value] = ()) -> Iterator[Value]:
    """Yield values near ``value``: of another length, sign, type or number of items, here or anywhere inside.

    Parts that are ``known`` stay whole: they are varied elsewhere.
    """
    yield from ([value], "\U0001f30d" if value is None else None)
    if isinstance(value, bytes):
        yield from (value + b"\x00", value[:-1], b"")
    elif isinstance(value, str):
        yield from (value + " ", value[:-1], value.upper(), "")
    elif isinstance(value, bool | int | float):
        yield from (-1 - min(value, codec.INT_MAX >> 1), 77, 1.5)
    elif isinstance(value, Tagged):
        yield from (Tagged(value.tag, other) for other in vary(value.value))
    elif isinstance(value, list):
        for index, item in enumerate(value):
            before, after = value[:index], value[index + 1 :]
            yield from ([*before, *after], [*before, item, item, *after])
            yield from ([*before, other, *after] for other in (([item],) if item in known else vary(item, known)))
    elif isinstance(value, dict):
        yield {**value, "more": 1}
        for key, item in value.items():
            yield {other: one for other, one in value.items() if other != key}
            yield from ({**value, key: other} for other in vary(item))


@dataclass(frozen=True)
class Found:
    """A block of the log: where its header stands, and the entries before it."""

    at: int
    header: bytes
    entries: tuple[bytes, ...]


def list_blocks(leaves: Sequence[bytes]) -> Iterator[Found]:
    entries = list[bytes]()
    for at, leaf in enumerate(leaves):
        if leaf[:2] == b"\x82\x03":
            yield Found(at, leaf, tuple(entries))
        entries = [*entries, leaf] if leaf[:2] in (b"\x84\x00", b"\x84\x01") or leaf[0] == 0xD2 else []


def _take_apart(header: bytes) -> tuple[bytes, bytes]:
    """Return the protected header and the payload of a block's header leaf."""
    leaf = cast("list[Value]", codec.decode(header, size_max=2_000))
    sign1 = codec.decode(cast("bytes", leaf[1]), size_max=2_000, tags=(18,))
    protected, _, payload, _ = cast("list[bytes]", cast("Tagged", sign1).value)
    return protected, payload


def _sign_anew(protected: bytes, payload: bytes, author: str, unprotected: Value) -> bytes:
    signature = sign_as(author).sign(signature_structure(protected, payload))
    return encode_header_leaf(codec.encode(Tagged(18, [protected, unprotected, payload, signature])))


def _judge(check: Callable[[], object]) -> str:
    """Return the code by which something is refused, or "accepted"."""
    try:
        check()
    except ProtocolError as error:
        return error.code
    return "accepted"


def judge_block(header: bytes, entries: Sequence[bytes], membership: Membership) -> str:
    known: dict[str, Any] = {
        "genesis_hash": membership.genesis_hash,
        "author_key": membership.author_key,
        "verify": verify_ed25519,
    }
    return _judge(partial(verify_block, header, join_entries(entries), **known))


def _change_header(header: bytes, author: str) -> Iterator[bytes]:
    """Yield copies of a header, all but the last two signed anew by its author."""
    protected, payload = _take_apart(header)
    for fields in vary(codec.decode(payload, size_max=2_000)):
        yield _sign_anew(protected, codec.encode(fields), author, {})
    stated = codec.decode(protected, size_max=99)
    for other in (*vary(stated), codec.encode({1: -19, 16: "application/vnd.glasslog.block+cbor"})):
        yield _sign_anew(other if isinstance(other, bytes) else codec.encode(other), payload, author, {})
    yield _sign_anew(protected, payload, author, {4: b"key"})
    yield header[:-1]
    yield header + b"\x00"


def judge_copies(leaves: Sequence[bytes]) -> dict[int, list[str]]:
    """Return what is said of changed copies of each entry and header, by its place in the log."""
    _, membership = read_genesis(leaves[: len(found())])
    verdicts = dict[int, list[str]]()
    for block in list_blocks(leaves):
        fields = cast("list[Value]", codec.decode(_take_apart(block.header)[1], size_max=2_000))
        author, first = cast("str", fields[1]), cast("int", fields[4])
        for number, entry in enumerate(block.entries, first):
            copies = [codec.encode(other) for other in vary(codec.decode(entry, size_max=65_535, tags=(18,)))]
            copies += [entry[:at] + bytes([entry[at] ^ 0x5A]) + entry[at + 1 :] for at in range(2, len(entry), 7)]
            at = block.at - len(block.entries) + number - first
            verdicts[at] = [_judge(partial(check_entry, copy, author, number)) for copy in copies]
        headers = _change_header(block.header, author)
        verdicts[block.at] = [judge_block(copy, block.entries, membership) for copy in headers]
    return verdicts


# --- files ----------------------------------------------------------------------------------------


def format_verdicts(verdicts: dict[int, list[str]]) -> str:
    """Return a line for each leaf: its place, and what is said of its copies in order, ``*3`` where three times."""
    return "".join(f"{at} {' '.join(_count(codes))}\n" for at, codes in verdicts.items())


def _count(codes: Sequence[str]) -> Iterator[str]:
    for code, run in groupby(codes):
        count = len(list(run))
        yield code if count == 1 else f"{code}*{count}"


def main() -> None:
    folder, leaves = Path(sys.argv[1]), write_log()
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "log").write_bytes(join_entries(leaves))
    (folder / "verdicts").write_text(format_verdicts(judge_copies(leaves)))


if __name__ == "__main__":
    main()
