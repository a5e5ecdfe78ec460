"""Steps 5 to 7 of VF2, and step 6 of VF4: blocks that the validators have logged, whether valid or not."""

from types import SimpleNamespace

from cbor2 import CBORTag

from conformance_tools.log_builder import LAB, OTHER_LAB, WRONG_HASH, Log, Member, cbor, make_members, make_statement
from conformance_tools.registry import (
    CASES,
    REFUSED,
    UNDATED,
    UNDETERMINED,
    VERIFIED,
    Case,
    add_case,
    bundle_inputs,
    case,
    mirror_inputs,
)


def in_bundle_and_mirror(rule, outcome, *, in_mirror=None):
    def add(function):
        log, index = function()
        add_case(function, rule, UNDATED if outcome == VERIFIED else outcome, bundle_inputs(log, index))
        add_case(function, "VF4.6", in_mirror or outcome, mirror_inputs(log))

    return add


def logged(*contents, **header):
    log = Log()
    return log, log.attest(*contents, **header)


def logged_in_epoch_two(*contents, **header):
    log = Log()
    log.attest()
    log.reconfigure()
    return log, log.attest(*contents, **header)


def with_raw_value(hexadecimal):
    """Return an entry whose predicate has one value with exactly this encoding."""
    leaf = cbor([0, LAB, 0, make_statement(predicate={"value": "PLACEHOLDER"})])
    return lambda _: leaf.replace(cbor("PLACEHOLDER"), bytes.fromhex(hexadecimal))


def with_subject(**subject):
    return make_statement(subjects=[subject])


def signed_statement(unprotected=None, protected="a2 03 00 01 27"):
    """Return a third party's entry. The keys of its protected header are not sorted, which is allowed."""
    return lambda _: cbor(CBORTag(18, [bytes.fromhex(protected), unprotected or {}, b"claim", b"not checked"]))


def padded_statement(size):
    padding = size - len(cbor(make_statement(predicate={"text": "x" * 1_000}))) + 1_000
    return make_statement(predicate={"text": "x" * padding})


@in_bundle_and_mirror("VF2.5", REFUSED)
def header_signed_by_another_member():
    """The header is signed with another member's key."""
    return logged(key=Member(OTHER_LAB).key("author"))


@in_bundle_and_mirror("VF2.5", REFUSED)
def header_signed_with_retired_key():
    """The header is signed with the key that its author had in the previous epoch."""
    return logged_in_epoch_two(key=Member(LAB).key("author"))


@in_bundle_and_mirror("VF2.5", REFUSED)
def header_of_another_network():
    """The header has another genesis hash."""
    return logged_in_epoch_two(genesis_hash=WRONG_HASH)


@in_bundle_and_mirror("VF2.5", REFUSED)
def header_of_another_epoch():
    """A header in epoch 2 names epoch 3."""
    return logged_in_epoch_two(epoch=3)


@in_bundle_and_mirror("VF2.5", REFUSED)
def header_of_earlier_rules():
    """A header in epoch 2 has the format of rules version 1."""
    return logged_in_epoch_two(epoch=1)


@in_bundle_and_mirror("VF2.5", UNDETERMINED, in_mirror=REFUSED)
def header_with_unknown_algorithm():
    """A header in epoch 2 names the algorithm -48."""
    return logged_in_epoch_two(algorithm=-48)


@case("VF2.5", REFUSED)
def header_in_another_name():
    """A member signed a header and an entry that name another member."""
    return bundle_inputs(*logged(lambda _: cbor([0, OTHER_LAB, 0, make_statement()]), name=OTHER_LAB))


@case("VF2.5", REFUSED)
def block_zero():
    """The block has the number 0."""
    return bundle_inputs(*logged(seq=0))


@case("VF2.5", REFUSED)
def first_block_with_predecessor():
    """The `prev` of block 1 is not the genesis hash."""
    return bundle_inputs(*logged(prev=WRONG_HASH))


@case("VF2.5", REFUSED)
def first_block_skips_entries():
    """Block 1 begins with entry 5."""
    return bundle_inputs(*logged(first=5))


@case("VF2.5", REFUSED)
def author_key_of_small_order():
    """The author key is the neutral element, for which some libraries accept one signature over every message."""
    neutral = (1).to_bytes(32, "little")
    log = Log([*make_members()[:4], Member(LAB, listed={"author": neutral})])
    return bundle_inputs(log, log.attest(key=SimpleNamespace(sign=lambda _: neutral + bytes(32))))


@in_bundle_and_mirror("VF2.6", VERIFIED)
def entry_of_a_third_party():
    """A signed statement takes an entry number between two attestations."""
    log, index = logged(make_statement(), signed_statement(), make_statement())
    return log, index + 1


@in_bundle_and_mirror("VF2.6", VERIFIED)
def entry_with_every_type():
    """The predicate has floats of three widths, extreme integers, and digests that stay text."""
    values = [1.5, 100_000.0, 0.1, -0.0, 2**64 - 1, -(2**63), True, None, "\N{SNOWMAN}", "00ff"]
    return logged(make_statement(predicate={"z": values, "digest": {"a": "ABCD", "b": "abc", "c": b"\1"}}))


@in_bundle_and_mirror("VF2.6", VERIFIED)
def entry_of_rules_two():
    """In epoch 2, a statement has an unnamed subject and a further field."""
    return logged_in_epoch_two(with_subject(digest={"sha256": WRONG_HASH}) | {"comment": "kept"})


@in_bundle_and_mirror("VF2.6", REFUSED)
def entry_with_empty_subject_name():
    """In epoch 1, a subject's name is empty."""
    return logged(with_subject(name="", digest={"sha256": WRONG_HASH}))


@in_bundle_and_mirror("VF2.6", REFUSED)
def entry_with_wrong_number():
    """The author's first entry has the number 1."""
    return logged(lambda _: cbor([0, LAB, 1, make_statement()]))


@in_bundle_and_mirror("VF2.6", REFUSED)
def entry_of_another_author():
    """The entry names another author than its header."""
    return logged(lambda _: cbor([0, OTHER_LAB, 0, make_statement()]))


@in_bundle_and_mirror("VF2.6", REFUSED, in_mirror=UNDETERMINED)
def entry_of_unknown_kind():
    """The entry has the kind 7."""
    return logged(lambda _: cbor([7, LAB, 0, make_statement()]))


@in_bundle_and_mirror("VF2.6", REFUSED)
def entry_with_repeated_key():
    """A map in the entry has a key twice."""
    return logged(with_raw_value("a2 6161 00 6161 01"))


@in_bundle_and_mirror("VF2.7", REFUSED)
def entry_not_signed():
    """The header signs other entries than the logged ones."""
    return logged(entries_root=WRONG_HASH)


VALID_ENTRIES = {
    "16 levels of nesting": with_raw_value("81" * 13 + "00"),
    "a statement of 60000 bytes": padded_statement(60_000),
}
INVALID_ENTRIES = {
    "17 levels of nesting": with_raw_value("81" * 14 + "00"),
    "a statement of 60001 bytes": padded_statement(60_001),
    "an overlong integer": with_raw_value("1801"),
    "an integer out of range": with_raw_value("3b8000000000000000"),
    "an overlong float": with_raw_value("fa3fc00000"),
    "an infinite float": with_raw_value("f97c00"),
    "unsorted keys": with_raw_value("a2 626161 00 6162 00"),
    "an indefinite length": with_raw_value("9fff"),
    "a tag": with_raw_value("c100"),
    "bytes outside a digest": with_raw_value("4100"),
    "a hexadecimal digest as text": with_subject(name="example", digest={"sha256": WRONG_HASH.hex()}),
    "a subject without digests": with_subject(name="example", digest={}),
    "a fifth statement field in epoch 1": make_statement() | {"comment": "too early"},
    "another statement type": make_statement() | {"_type": "https://in-toto.io/Statement/v0.1"},
    "an unprotected header": signed_statement({4: b"key"}),
    "a protected header of indefinite length": signed_statement(protected="bf 01 27 ff"),
}
for outcome, entries in ((UNDATED, VALID_ENTRIES), (REFUSED, INVALID_ENTRIES)):
    for what, entry in entries.items():
        name = f"bundle/entry-with-{what.replace(' ', '-')}"
        CASES.append(Case(name, "VF2.6", f"The entry has {what}.", outcome, bundle_inputs(*logged(entry))))
