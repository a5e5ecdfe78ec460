"""What a lab hands to others: bundles, tlog-proofs, consistency proofs, receipts, and the policy they are read with."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cache

from glasslog.bundle.builder import export_tlog_proof, make_bundle, make_dated_bundle
from glasslog.bundle.encoding import Bundle
from glasslog.bundle.verifier import read_policy, verify_bundle
from glasslog.crypto import merkle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.ledger.entry import HeightEnd, decode_leaf, encode_leaf
from glasslog.predicates.network_members import state_rules
from glasslog.scitt.receipt import CONSISTENCY, INCLUSION, CoseReceipt, count_signers, sign_root, with_proof
from glasslog.scitt.receipt_keys import Es256Signer, ReceiptKey
from glasslog.sealing.commitments import StatementOpening
from glasslog.trust.policy import Policy
from glasslog.trust.tlog_proof import TlogProof
from support.audit_ledger import (
    LAB,
    ORIGIN,
    World,
    flip,
    make_dated_world,
    make_keys,
    make_statement,
    make_world,
    seed,
)
from support.small_log import SmallLog
from system.tamperings.replicas import FIRST, SIZE, every_kind
from system.tamperings.row import Original, Tampering, refusal

BundleRow, BytesRow = Tampering[Bundle], Tampering[bytes]

# --- bundles --------------------------------------------------------------------------------------------


@cache
def bundle_of(index: int) -> Bundle:
    return Bundle.decode(make_bundle(every_kind().reader(), index))


def put(index: int, *fields: str) -> Callable[[Bundle], Bundle]:
    """Put these parts of the bundle of another leaf in the place of its own."""
    return lambda bundle: replace(bundle, **{name: getattr(bundle_of(index), name) for name in fields})


def change(**fields: object) -> Callable[[Bundle], Bundle]:
    return lambda bundle: replace(bundle, **fields)  # type: ignore[arg-type]  # its members


def edit(name: str, at: int) -> Callable[[Bundle], Bundle]:
    return lambda bundle: change(**{name: flip(getattr(bundle, name), at)})(bundle)


def signed_by(*signers: int) -> Callable[[Bundle], Bundle]:
    state = every_kind().state
    return lambda bundle: replace(
        bundle, checkpoint=every_kind().sign_note(Checkpoint(ORIGIN, state.size, state.root), signers)
    )


def turn_genesis_path(bundle: Bundle) -> Bundle:
    return replace(bundle, genesis_path=bundle.genesis_path[::-1])


PROVEN = FIRST  # the leaf that the bundle is of
ANOTHER = FIRST + 4  # an entry of the other lab
SECOND = FIRST + 1  # the next entry of the same block
BUNDLES = (
    BundleRow(
        "the attestation's text is changed",
        "BUNDLE-05",
        f"leaf {PROVEN}",
        lambda bundle: replace(bundle, entry=bundle.entry.replace(b"step-000000", b"step-000001")),
    ),
    BundleRow(
        "the entry is replaced by another of the same block",
        "BUNDLE-06",
        f"leaf {PROVEN}",
        put(SECOND, "entry", "position", "block_path"),
    ),
    BundleRow("the log index is changed", "BUNDLE-06", f"leaf {SECOND}", change(index=SECOND)),
    BundleRow("the entry's inclusion proof is changed", "BUNDLE-06", f"leaf {PROVEN}", edit("entry_path", 3)),
    BundleRow(
        "the signed header is replaced by another author's",
        "BUNDLE-04",
        "the block header",
        put(ANOTHER, "header", "header_path"),
    ),
    BundleRow(
        "the header's signature is changed",
        "BUNDLE-04",
        "the block header",
        lambda bundle: replace(bundle, header=flip(bundle.header, len(bundle.header) - 1)),
    ),
    BundleRow(
        "the author is replaced by another member",
        "BUNDLE-04",
        "the block header",
        put(ANOTHER, "member", "member_path", "member_index"),
    ),
    BundleRow(
        "the header's inclusion proof is another header's",
        "BUNDLE-06",
        f"the block header as leaf {FIRST + 3}",
        put(ANOTHER, "header_path"),
    ),
    BundleRow("the author's leaf is replaced by another member's", "BUNDLE-03", "leaf 5", put(ANOTHER, "member")),
    BundleRow(
        "the hashes of the genesis leaf's inclusion proof are reordered",
        "BUNDLE-02",
        "the genesis leaf",
        turn_genesis_path,
    ),
    BundleRow("the author's key is changed", "BUNDLE-03", "leaf 5", edit("member", 100)),
    BundleRow("the genesis leaf is changed", "BUNDLE-02", "the genesis leaf", edit("genesis", 12)),
    BundleRow(
        "an opening is added to an entry that was never sealed",
        "BUNDLE-08",
        "was given for an entry",
        change(opening=StatementOpening(seed("salt"), make_statement(1))),
    ),
    BundleRow("the checkpoint has only two of four signatures", "POLICY-02", "2 of 4", signed_by(0, 2)),
)

# --- the date in a bundle -------------------------------------------------------------------------------


@cache
def dated_log() -> World:
    """``make_dated_world`` and two heights more: in the first the lab, too, says how it votes."""
    world = make_dated_world()
    world.add_height([world.say(LAB, state_rules(LAB, seed("vote")))])
    world.add_height(world.make_blocks(LAB, (1,)))
    world.publish()
    return world


def find(start: bytes, word: bytes = b"") -> list[int]:
    """Where leaves that begin so lie, and have the word."""
    return [at for at, leaf in enumerate(dated_log().leaves) if leaf.startswith(start) and word in leaf]


def dated_bundle() -> Bundle:
    """Of an entry of height 3: its date rests on what validators 0, 1 and 2 said in heights 1 and 2."""
    return Bundle.decode(make_dated_bundle(dated_log().reader(), find(b"\x87\x02")[2] - 2))


def date_by(before: int, closing: int) -> Callable[[Bundle], Bundle]:
    """Put in the seals of these heights, each rightly proved."""

    def alter(bundle: Bundle) -> Bundle:
        assert bundle.date is not None
        first, last = (dated_log().place(find(b"\x87\x02")[height - 1]) for height in (before, closing))
        return replace(bundle, date=replace(bundle.date, before=first, ending=last))

    return alter


def rest_on(*numbers: int) -> Callable[[Bundle], Bundle]:
    """Put in these leaves, each rightly proved.

    0 to 4 are the words of validators 0 and 1, 2, 3 (height 3), and 0 again; 5 is the lab's, 6 is no word on votes.
    """

    def alter(bundle: Bundle) -> Bundle:
        assert bundle.date is not None
        leaves = [*find(b"\x84\x00", b"validator-rules"), find(b"\x84\x00", b"step-")[-1]]
        rules = tuple([dated_log().place(leaves[number]) for number in numbers])
        return replace(bundle, date=replace(bundle.date, rules=rules))

    return alter


def other_seal(bundle: Bundle) -> Bundle:
    """The seal of height 3 of another log, with its path there."""
    other = make_world(heights=3)
    assert bundle.date is not None
    return replace(bundle, date=replace(bundle.date, ending=other.place(len(other.leaves) - 1)))


def later_time(bundle: Bundle) -> Bundle:
    assert bundle.date is not None
    ending = decode_leaf(bundle.date.ending.leaf)
    assert isinstance(ending, HeightEnd)
    changed = encode_leaf(replace(ending, time=ending.time + 60_000))
    return replace(bundle, date=replace(bundle.date, ending=replace(bundle.date.ending, leaf=changed)))


DATES = (
    BundleRow("the entry's height-end leaf is replaced by the next one", "BUNDLE-10", "heights 2 and 4", date_by(2, 4)),
    BundleRow(
        "it is dated by the leaves around a later height", "BUNDLE-10", "a height after the entry's", date_by(3, 4)
    ),
    BundleRow(
        "it is dated by the leaves around an earlier height", "BUNDLE-10", "a height before the entry's", date_by(1, 2)
    ),
    BundleRow("a height-end leaf is replaced by one of another log", "BUNDLE-10", "the date proof's leaf", other_seal),
    BundleRow("the time in the height-end leaf is changed", "BUNDLE-10", "the date proof's leaf", later_time),
    BundleRow(
        "a clock-rule declaration is replaced by a lab's",
        "BUNDLE-10",
        f"{LAB}, which is not a validator",
        rest_on(0, 1, 5),
    ),
    BundleRow(
        "a clock-rule declaration is duplicated",
        "BUNDLE-10",
        "a second clock-rule declaration by institute-0",
        rest_on(0, 1, 4),
    ),
    BundleRow(
        "a clock-rule declaration comes from the entry's own height",
        "BUNDLE-10",
        "not in a height before",
        rest_on(0, 1, 3),
    ),
    BundleRow(
        "a clock-rule declaration is replaced by an unrelated entry",
        "BUNDLE-10",
        "is not a clock-rule declaration",
        rest_on(0, 1, 6),
    ),
)

# --- C2SP tlog-proofs -----------------------------------------------------------------------------------


def edit_proof(**fields: object) -> Callable[[bytes], bytes]:
    return lambda data: replace(TlogProof.parse(data), **fields).format()  # type: ignore[arg-type]  # its members


def cut_path(data: bytes) -> bytes:
    proof = TlogProof.parse(data)
    return replace(proof, path=proof.path[:-1]).format()


def swap_path(data: bytes) -> bytes:
    proof = TlogProof.parse(data)
    return replace(proof, path=proof.path[::-1]).format()


PROOFS = (
    BytesRow("the index is changed to the next leaf", "PROOF-03", f"leaf {SECOND}", edit_proof(index=SECOND)),
    BytesRow("the index is beyond the end of the log", "PROOF-01", f"leaf {SIZE + 7}", edit_proof(index=SIZE + 7)),
    BytesRow("a hash of its path is removed", "PROOF-02", "hashes, but needs 5", cut_path),
    BytesRow("the hashes of its path are reordered", "PROOF-03", f"leaf {PROVEN}", swap_path),
)


def check_proof(data: bytes) -> object:
    leaf_hash = merkle.hash_leaf(every_kind().leaves[PROVEN])
    return TlogProof.parse(data).verify(leaf_hash, every_kind().policy, strict=True)


# --- consistency ----------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Extension:
    """That a log of ``newer`` begins with one of ``older``."""

    older: Checkpoint
    newer: Checkpoint
    path: tuple[bytes, ...]

    def check(self) -> None:
        merkle.verify_consistency(self.older.size, self.newer.size, self.path, self.older.root, self.newer.root)


@cache
def grown_log() -> tuple[SmallLog, Checkpoint, tuple[bytes, ...]]:
    """300 entries, the checkpoint of the first 11, and entry 3's path in that."""
    log = SmallLog()
    log.append([f"entry {number}".encode() for number in range(11)])
    older, path = log.checkpoint, tuple(log.reader.inclusion_proof(3))
    log.append([f"entry {number}".encode() for number in range(11, 300)])
    return log, older, path


def extension() -> Extension:
    log, older, _ = grown_log()
    return Extension(older, log.checkpoint, tuple(log.reader.consistency_proof(older.size)))


ExtensionRow = Tampering[Extension]
EXTENSIONS = (
    ExtensionRow(
        "the older root is changed",
        "PROOF-03",
        "the root of [0, 11)",
        lambda one: replace(one, older=replace(one.older, root=seed("other"))),
    ),
    ExtensionRow(
        "the newer root is changed",
        "PROOF-03",
        "the root at 300",
        lambda one: replace(one, newer=replace(one.newer, root=seed("other"))),
    ),
    ExtensionRow(
        "the older size is reduced by one",
        "PROOF-02",
        "hashes, but needs 8",
        lambda one: replace(one, older=replace(one.older, size=10)),
    ),
    ExtensionRow(
        "a hash of the path is changed",
        "PROOF-03",
        "the root of [0, 11)",
        lambda one: replace(one, path=(seed("other"), *one.path[1:])),
    ),
)

# --- receipts -------------------------------------------------------------------------------------------

SIGNERS = [Es256Signer(seed("receipt", number)) for number in range(4)]
KEYS: dict[str, Sequence[ReceiptKey]] = {f"institute-{n}": [signer.public] for n, signer in enumerate(SIGNERS)}


@cache
def receipt_of(number: int, index: int = 3) -> CoseReceipt:
    """Validator ``number``'s receipt for an entry."""
    log, _, _ = grown_log()
    signed = sign_root(log.checkpoint, f"institute-{number}", SIGNERS[number])
    return with_proof(signed, INCLUSION, (300, index), log.reader.inclusion_proof(index))


ReceiptRow, QuorumRow = Tampering[CoseReceipt], Tampering[list[bytes]]


def consistency(receipt: CoseReceipt) -> CoseReceipt:
    """The same signature over a proof that the log goes on from an older one."""
    log, _, _ = grown_log()
    return with_proof(receipt, CONSISTENCY, (11, 300), log.reader.consistency_proof(11))


RECEIPTS = (
    ReceiptRow(
        "its signature is changed",
        "RECEIPT-05",
        "institute-0",
        lambda receipt: replace(receipt, signature=flip(receipt.signature, 9)),
    ),
    ReceiptRow(
        "it is attributed to another validator",
        "RECEIPT-05",
        "institute-1",
        lambda receipt: replace(receipt_of(1), signature=receipt.signature),
    ),
    ReceiptRow(
        "the path is that of the next entry",
        "PROOF-03",
        "leaf 3",
        lambda receipt: replace(receipt, path=receipt_of(0, 4).path),
    ),
    ReceiptRow(
        "the tree size is reduced by one",
        "RECEIPT-04",
        "299 leaves",
        lambda receipt: replace(receipt, numbers=(299, 3)),
    ),
    ReceiptRow(
        "the inclusion proof is replaced by a consistency proof",
        "RECEIPT-04",
        "inclusion where consistency is asked",
        consistency,
    ),
)


def check_receipt(receipt: CoseReceipt) -> None:
    CoseReceipt.parse(receipt.encode()).verify_inclusion(b"entry 3", SIGNERS[0].public)


def older_receipt(number: int) -> bytes:
    _, older, path = grown_log()
    signed = sign_root(older, f"institute-{number}", SIGNERS[number])
    return with_proof(signed, INCLUSION, (11, 3), path).encode()


QUORUM = (
    QuorumRow(
        "one validator's receipt replaces another's",
        "RECEIPT-06",
        "2 validators",
        lambda receipts: [receipts[0], receipts[0], receipts[1]],
    ),
    QuorumRow(
        "one of three receipts is for an older tree",
        "RECEIPT-06",
        "2 validators",
        lambda receipts: [older_receipt(0), *receipts[1:]],
    ),
    QuorumRow(
        "one of three receipts is for another entry",
        "RECEIPT-06",
        "2 validators",
        lambda receipts: [receipt_of(0, 4).encode(), *receipts[1:]],
    ),
)


def check_quorum(receipts: Sequence[bytes]) -> object:
    return count_signers(receipts, b"entry 3", grown_log()[0].checkpoint.origin, KEYS, needed=3)


# --- policies -------------------------------------------------------------------------------------------


def edit_policy(old: bytes, new: bytes) -> Callable[[bytes], bytes]:
    def alter(text: bytes) -> bytes:
        assert old in text
        return text.replace(old, new, 1)

    return alter


def drop_line(start: bytes) -> Callable[[bytes], bytes]:
    return lambda text: b"".join(line for line in text.splitlines(keepends=True) if not line.startswith(start))


def other_key(text: bytes) -> bytes:
    """Put a key of somebody else's under the first validator's name."""
    policy = Policy.parse(text)
    keys = make_keys("thief.example").cosign
    first = replace(policy.bft().members[0], ed25519=keys.ed25519.public)
    return Policy.build(ORIGIN, "audited", [first, *policy.bft().members[1:]]).format()


def policy_text() -> bytes:
    return every_kind().policy.format()


def check_policy(text: bytes) -> object:
    """Read a policy and verify a bundle with it."""
    return verify_bundle(make_bundle(every_kind().reader(), PROVEN), read_policy(text))


POLICIES = (
    BytesRow(
        "the quorum is lowered from three to two",
        "POLICY-11",
        "bft requires 2 of 4",
        edit_policy(b"group bft 3", b"group bft 2"),
    ),
    BytesRow(
        "a validator's two keys are made to count as two",
        "POLICY-10",
        "group institute-0.example@DE",
        edit_policy(b" any institute-0.example@DE/ed", b" all institute-0.example@DE/ed"),
    ),
    BytesRow(
        "a validator is left out of the quorum's group",
        "POLICY-10",
        "bft does not list each validator",
        edit_policy(b" institute-3.example@BR\nquorum", b"\nquorum"),
    ),
    BytesRow("the quorum line is removed", "POLICY-08", "no quorum line", drop_line(b"quorum")),
    BytesRow(
        "any one validator is made the quorum",
        "POLICY-10",
        "quorum must be its last group, named bft",
        edit_policy(b"quorum bft", b"quorum institute-0.example@DE"),
    ),
    BytesRow(
        "a validator is moved to another jurisdiction in one of its lines",
        "POLICY-06",
        "line 17",
        edit_policy(b"group institute-0.example@DE any", b"group institute-0.example@FR any"),
    ),
    BytesRow("an attacker's key is listed under a validator's name", "NOTE-04", "institute-0.example", other_key),
)

SHOWN = (
    Original(
        "Proof bundles",
        "A proof bundle proves one attestation offline. This one is of the log's first entry.",
        lambda: bundle_of(PROVEN),
        lambda bundle: refusal(lambda: verify_bundle(bundle.encode(), every_kind().policy)),
        BUNDLES,
    ),
    Original(
        "Timestamps in proof bundles",
        "In version 2, the two height-end leaves around an entry date it. The "
        "clock-rule declarations of a quorum of validators give the timestamp its lower bound.",
        dated_bundle,
        lambda bundle: refusal(lambda: verify_bundle(bundle.encode(), dated_log().policy)),
        DATES,
    ),
    Original(
        "C2SP tlog-proofs",
        "An inclusion proof for third-party tools, without the author's signature.",
        lambda: export_tlog_proof(bundle_of(PROVEN).encode()),
        lambda data: refusal(lambda: check_proof(data)),
        PROOFS,
    ),
    Original(
        "Consistency proofs",
        "A proof that a log of 300 leaves extends an earlier log of 11 leaves.",
        extension,
        lambda one: refusal(one.check),
        EXTENSIONS,
    ),
    Original(
        "COSE receipts",
        "One validator's signed claim that an entry is in the log.",
        lambda: receipt_of(0),
        lambda receipt: refusal(lambda: check_receipt(receipt)),
        RECEIPTS,
    ),
    Original(
        "A quorum of receipts",
        "Receipts from three of four validators, where three are required.",
        lambda: [receipt_of(number).encode() for number in range(3)],
        lambda receipts: refusal(lambda: check_quorum(receipts)),
        QUORUM,
    ),
    Original(
        "Trust policies",
        "The trust policy lists whose signatures count. A proof bundle is verified against it.",
        policy_text,
        lambda text: refusal(lambda: check_policy(text)),
        POLICIES,
    ),
)
