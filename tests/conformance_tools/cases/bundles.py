"""VF2: the parts of an undated bundle, and the epoch of its checkpoint."""

from conformance_tools.log_builder import (
    LAB,
    OBSERVER,
    WRONG_HASH,
    Log,
    Member,
    cbor,
    digest,
    flip,
    make_members,
    make_statement,
    merkle_path,
    merkle_root,
    write_bundle,
    write_policy,
)
from conformance_tools.registry import REFUSED, UNDATED, UNDETERMINED, Inputs, bundle_inputs, case

BASE = Log()
INDEX = BASE.attest(*[make_statement()] * 3) + 1
PARTS = BASE.prove(INDEX)
SALT = digest(b"salt")
SECRET = cbor(make_statement(predicate={"score": "0.91"}))
FIELDS = [cbor([digest(name.encode()), name, 7]) for name in ("a", "b", "c")]


def with_wrong_path(part):
    *others, path = PARTS[part]
    return bundle_inputs(BASE, INDEX, **{part: [*others, flip(path)]})


def sealed(content, opening):
    """Return a bundle of a sealed entry whose content root is the hash of `content`."""
    log = Log()
    commitment = digest(cbor(["glasslog/seal/v1", log.genesis_hash, LAB, 0, SALT, digest(content)]))
    return bundle_inputs(log, log.attest(lambda _: cbor([1, LAB, 0, commitment])), opening=opening)


def with_opened_field(field):
    root = merkle_root(FIELDS)
    return sealed(b"\2" + len(FIELDS).to_bytes(8) + root, [1, SALT, 3, root, 1, field, merkle_path(FIELDS, 1)])


def with_final_size(size):
    return bundle_inputs(BASE, INDEX, policy=write_policy(make_members(generation=2), [(size, BASE.members)]))


@case("VF2.1", UNDATED)
def honest():
    """The bundle proves the second of three entries in a block."""
    return bundle_inputs(BASE, INDEX)


@case("VF2.1", REFUSED)
def trailing_byte():
    """A byte follows the bundle."""
    return Inputs("bundle", {"input": write_bundle(PARTS) + b"\0", "policy": BASE.policy})


@case("VF2.1", REFUSED)
def truncated():
    """The bundle lacks its last byte."""
    return Inputs("bundle", {"input": write_bundle(PARTS)[:-1], "policy": BASE.policy})


@case("VF2.1", REFUSED)
def further_field():
    """The header's array has a third item."""
    return bundle_inputs(BASE, INDEX, header=[*PARTS["header"], 0])


@case("VF2.1", UNDETERMINED)
def newer_version():
    """The bundle has version 99."""
    return bundle_inputs(BASE, INDEX, label="glasslog/bundle/v99")


@case("VF2.1", UNDETERMINED)
def undated_with_members():
    """A bundle of version 1 has membership leaves."""
    return bundle_inputs(BASE, INDEX, members=BASE.membership)


@case("VF2.2", UNDATED)
def earlier_epoch():
    """The validators of an earlier epoch in the policy signed that epoch's final size."""
    return with_final_size(len(BASE.leaves))


@case("VF2.2", UNDATED)
def keys_kept_across_epochs():
    """The policy lists the same keys for an earlier epoch and for the current one."""
    return bundle_inputs(BASE, INDEX, policy=write_policy(BASE.members, [(8, BASE.members)]))


@case("VF2.2", UNDETERMINED)
def beyond_the_final_size():
    """The validators of an earlier epoch signed a size beyond its end."""
    return with_final_size(len(BASE.leaves) - 1)


@case("VF2.2", UNDETERMINED)
def epoch_not_in_the_policy():
    """The policy has only later validators."""
    return bundle_inputs(BASE, INDEX, policy=write_policy(make_members(generation=2)))


@case("VF2.2", UNDATED)
def opening_checkpoint_of_earlier_epoch():
    """The validators of epoch 2 signed the final size of epoch 1, and the policy is that of epoch 3."""
    log = Log()
    index = log.attest()
    log.reconfigure()
    policy = write_policy(make_members(generation=3), [*log.earlier, (1_000, log.members)])
    return bundle_inputs(log, index, policy=policy)


@case("VF2.3", REFUSED)
def genesis_not_included():
    """The path of the genesis leaf is wrong."""
    return with_wrong_path("genesis")


@case("VF2.3", REFUSED)
def genesis_of_another_origin():
    """The genesis leaf has another origin than the checkpoint."""
    log = Log(origin="other.example/log")
    return bundle_inputs(log, log.attest())


@case("VF2.4", REFUSED)
def author_not_included():
    """The path of the author's membership leaf is wrong."""
    return with_wrong_path("author")


@case("VF2.4", REFUSED)
def author_admitted_later():
    """The author's membership leaf comes after the entry."""
    log = Log(make_members()[:4])
    index = log.attest()
    log.leaves.append(Member(LAB).leaf(1))
    return bundle_inputs(log, index)


@case("VF2.4", REFUSED)
def author_is_an_observer():
    """The author is an observer, whose record has an author key all the same."""
    log = Log([*make_members()[:4], Member(LAB, OBSERVER, listed={"author": Member(LAB).key("author").public})])
    return bundle_inputs(log, log.attest())


@case("VF2.8", REFUSED)
def entry_not_included():
    """The entry's path to the log's root is wrong."""
    return with_wrong_path("entry")


@case("VF2.8", REFUSED)
def header_not_included():
    """The header's path is wrong."""
    return with_wrong_path("header")


@case("VF2.8", REFUSED)
def path_with_spare_hash():
    """The header's path has one hash too many."""
    leaf, path = PARTS["header"]
    return bundle_inputs(BASE, INDEX, header=[leaf, path + WRONG_HASH])


@case("VF2.9", UNDATED)
def opened_statement():
    """The opening reveals the committed statement."""
    return sealed(b"\0" + SECRET, [0, SALT, SECRET])


@case("VF2.9", REFUSED)
def opened_other_statement():
    """The opening reveals another statement than the committed one."""
    return sealed(b"\0" + SECRET, [0, SALT, SECRET.replace(b"0.91", b"0.99")])


@case("VF2.9", REFUSED)
def opened_invalid_statement():
    """The committed content is not a statement."""
    return sealed(b"\0" + cbor({}), [0, SALT, cbor({})])


@case("VF2.9", UNDATED)
def opened_field():
    """The opening reveals one of three committed fields."""
    return with_opened_field(FIELDS[1])


@case("VF2.9", REFUSED)
def opened_other_field():
    """The opened field has another value than the committed one."""
    return with_opened_field(flip(FIELDS[1]))


@case("VF2.9", REFUSED)
def opening_of_public_entry():
    """An entry that is not sealed has an opening."""
    return bundle_inputs(BASE, INDEX, opening=[0, SALT, SECRET])
