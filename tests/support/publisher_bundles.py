"""Valid and invalid publisher bundles, from one in-memory log whose members relay whatever they are given.

`PYTHONPATH=tests python -m support.publisher_bundles` rewrites tests/vectors/publisher-bundles.json.xz.
"""

import json
import lzma
from copy import copy, deepcopy
from dataclasses import replace
from functools import cache

from glasslog.bundle.builder import make_bundle, make_dated_bundle, make_publisher_bundle
from glasslog.bundle.encoding import PUBLISHER_DOMAIN, PublisherBundle, with_opening
from glasslog.encoding import codec
from glasslog.encoding.statement import decode_statement, encode_statement
from glasslog.predicates.base import TYPE_PREFIX, statement_id
from glasslog.predicates.field_types import STATEMENT
from glasslog.publishers.statements import commit_as_publisher, encode_key, make_sealed
from glasslog.sealing.commitments import StatementOpening, compute_commitment, statement_root
from support.audit_ledger import LAB, OTHER_LAB, World, make_sealed_entry, make_statement
from support.paths import ROOT
from support.publishers import FakePublisher

VECTORS = ROOT / "tests" / "vectors" / "publisher-bundles.json.xz"
NAME = f"acme@{LAB}"
INNER = decode_statement(make_statement(1))
BEACON = {**INNER, "predicateType": f"{TYPE_PREFIX}beacon:v1"}


def log(world, author, statement):
    """Append a height with one statement, and return its log index."""
    index = world.state.size
    world.add_height([world.say(author, statement)])
    return index


def read_vectors():
    """Return the trust policy, and each case's `name`, `bundle` (hex), and `code`: None if it is valid."""
    return json.loads(lzma.decompress(VECTORS.read_bytes()))


def _opening(statement):
    return StatementOpening(salt=bytes(range(32)), statement=encode_statement(statement))


def _alter(statement, /, **fields):
    altered = deepcopy(statement)
    altered["predicate"].update(fields)
    return altered


def _list_entries(genesis):
    """Return the log's entries in order, by name: a statement of the sponsor's, or an author and a statement."""
    acme, other = FakePublisher(NAME, genesis), FakePublisher(NAME, genesis, seed="other")
    foreign, moved = FakePublisher(NAME, bytes(32)), f"acme@{OTHER_LAB}"
    keys, envelope = acme.key_set(names=[NAME, moved]), acme.envelope(INNER)

    def seal(publisher, statement):
        opening = _opening(statement)
        return make_sealed(commit_as_publisher(genesis, publisher.id, opening.salt, statement_root(opening.statement)))

    return {
        "keys": keys,
        "admission": acme.admission(),
        "moved admission": (OTHER_LAB, acme.admission(moved)),
        "unlisted admission": acme.admission(f"evil@{LAB}"),
        "foreign keys": foreign.key_set(),
        "altered keys": _alter(keys, keys=[encode_key(other.key().public)]),
        "admission by another": (OTHER_LAB, acme.admission()),
        "rebound admission": other.admission(),
        "borrowed keys": _borrow(acme, other),
        "keys via another": (OTHER_LAB, acme.key_set()),
        "suspension": acme.admission(status="suspended"),
        "resumption": acme.admission(),
        "envelope": envelope,
        "moved": (OTHER_LAB, acme.envelope(INNER, name=moved)),
        "sealed": acme.envelope(seal(acme, INNER)),
        "sealed beacon": acme.envelope(seal(acme, BEACON)),
        "sealed for another": acme.envelope(seal(other, INNER)),
        "altered predicate": _alter(envelope, predicate={"changed": True}),
        "altered subject": {**envelope, "subject": decode_statement(make_statement(2))["subject"]},
        "altered type": _alter(envelope, predicateType="https://example.com/other"),
        "altered seq": _alter(envelope, seq=7),
        "altered name": _alter(envelope, name=f"evil@{LAB}"),
        "altered key": _alter(envelope, key=encode_key(acme.key(1).public)),
        "altered id": _alter(envelope, publisher=other.envelope(INNER)["predicate"]["publisher"]),
        "beacon": _alter(
            envelope, predicateType=BEACON["predicateType"], statement={"digest": {STATEMENT: statement_id(BEACON)}}
        ),
        "foreign": foreign.envelope(INNER),
        "relayed by another": (OTHER_LAB, envelope),
        "unlisted key": acme.envelope(INNER, key=1),
        "unlisted name": acme.envelope(INNER, name=f"evil@{LAB}"),
        "plain": INNER,
        "later keys": acme.key_set(),
        "later admission": acme.admission(),
    }


def _borrow(owner, borrower):
    """Return a key set in which one publisher lists another's key."""
    borrower = copy(borrower)
    borrower.key = owner.key
    return borrower.key_set()


# name: the envelope, key set and admission, and the error code
_CASES = {
    "valid": ("envelope", "keys", "admission", None),
    "valid after a resumption": ("envelope", "keys", "resumption", None),
    "valid with a key set relayed by another member": ("envelope", "keys via another", "admission", None),
    "valid under a second sponsor": ("moved", "keys", "moved admission", None),
    "valid and sealed": ("sealed", "keys", "admission", None),
    **{
        name: (name, "keys", "admission", "ENVELOPE-03")
        for name in ("altered predicate", "altered subject", "altered type", "altered seq", "altered key")
    },
    "altered name": ("altered name", "keys", "unlisted admission", "ENVELOPE-03"),
    "altered id, to a publisher that lists the key": (
        "altered id",
        "borrowed keys",
        "rebound admission",
        "ENVELOPE-03",
    ),
    "altered key set": ("envelope", "altered keys", "admission", "ENVELOPE-03"),
    "member-only type": ("beacon", "keys", "admission", "ENVELOPE-02"),
    "envelope of another network": ("foreign", "keys", "admission", "ENVELOPE-03"),
    "key set of another network": ("envelope", "foreign keys", "admission", "ENVELOPE-03"),
    "relayed by the wrong sponsor": ("relayed by another", "keys", "admission", "ENVELOPE-04"),
    "admitted by the wrong sponsor": ("envelope", "keys", "admission by another", "ENVELOPE-04"),
    "name rebound to another ID": ("envelope", "keys", "rebound admission", "ENVELOPE-05"),
    "suspended": ("envelope", "keys", "suspension", "ENVELOPE-06"),
    "admission of another name": ("envelope", "keys", "moved admission", "ENVELOPE-06"),
    "admitted afterwards": ("envelope", "keys", "later admission", "ENVELOPE-06"),
    "key set logged afterwards": ("envelope", "later keys", "admission", "ENVELOPE-07"),
    "another publisher's key set": ("envelope", "borrowed keys", "admission", "ENVELOPE-07"),
    "unlisted key": ("unlisted key", "keys", "admission", "ENVELOPE-07"),
    "unlisted name": ("unlisted name", "keys", "unlisted admission", "ENVELOPE-07"),
    "no envelope": ("plain", "keys", "admission", "BUNDLE-11"),
    "parts swapped": ("envelope", "admission", "keys", "BUNDLE-11"),
}


@cache
def make_cases():
    """Return the log, the log index of each named entry, and each case's bundle and error code."""
    world = World()
    genesis = world.membership.genesis_hash
    entries = {name: item if isinstance(item, tuple) else (LAB, item) for name, item in _list_entries(genesis).items()}
    at = {name: log(world, *item) for name, item in entries.items()}
    world.publish()
    earlier = make_bundle(world.reader(), at["keys"])
    hidden, number = _opening(entries["admission"][1]), world.state.tip(LAB, genesis).next_entry
    commitment = compute_commitment(genesis, LAB, number, hidden.salt, statement_root(hidden.statement))
    at["hidden admission"] = world.state.size
    world.add_height([world.make_block([make_sealed_entry(world, number, commitment)])])
    at["last"] = log(world, *entries["envelope"])
    world.publish()
    reader = world.reader()

    def join(envelope, keys="keys", admission="admission", make=make_bundle):
        return make_publisher_bundle(reader, make(reader, at[envelope]), at[keys], at[admission])

    cases = {name: (join(*parts), code) for name, (*parts, code) in _CASES.items()}
    valid = join("envelope")
    envelope, keys, admission = (part.encode() for part in PublisherBundle.decode(valid).parts)
    late = PublisherBundle.decode(join("last", admission="hidden admission"))
    cases |= {
        "valid and dated": (join("envelope", make=make_dated_bundle), None),
        "valid and revealed": (with_opening(join("sealed"), _opening(INNER)), None),
        "other content revealed": (with_opening(join("sealed"), _opening(BEACON)), "BUNDLE-08"),
        "commitment under another ID": (with_opening(join("sealed for another"), _opening(INNER)), "BUNDLE-08"),
        "opening without a commitment": (with_opening(valid, _opening(INNER)), "BUNDLE-08"),
        "member-only type revealed": (with_opening(join("sealed beacon"), _opening(BEACON)), "ENVELOPE-02"),
        "sealed admission": (replace(late, admission=replace(late.admission, opening=hidden)).encode(), "BUNDLE-11"),
        "two checkpoints": (codec.encode([PUBLISHER_DOMAIN, envelope, earlier, admission]), "BUNDLE-11"),
        "a part is missing": (codec.encode([PUBLISHER_DOMAIN, envelope, keys]), "BUNDLE-01"),
        "nested": (codec.encode([PUBLISHER_DOMAIN, valid, keys, admission]), "BUNDLE-01"),
        "trailing byte": (valid + b"\0", "BUNDLE-01"),
    }
    return world, at, cases


if __name__ == "__main__":
    made, _, by_name = make_cases()
    listed = [{"name": name, "bundle": data.hex(), "code": code} for name, (data, code) in by_name.items()]
    publisher = FakePublisher(NAME, b"").id.hex()
    document = {"policy": made.policy.format().decode(), "publisher": publisher, "cases": listed}
    VECTORS.write_bytes(lzma.compress(json.dumps(document).encode()))
