"""Any change of a small published replica, in each of its forms: a store's rows, a mirror's files, a bundle's items.

What is changed is drawn, not listed: a byte anywhere; a row, file, leaf, line or item dropped, doubled or put for
another. Either it is found, or what was changed is what specs/protocol/auditing.md says that nobody trusts.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, fields
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from hypothesis import strategies as st

from glasslog.audit import audit
from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.verifier import verify_bundle
from glasslog.crypto.tiles import join_entries, split_entries
from glasslog.encoding import codec
from glasslog.errors import ProtocolError
from glasslog_host.errors import OperatingError
from glasslog_reader.sources import open_source
from glasslog_store import Store, create_guard, default_guard_path, schema
from glasslog_store.lmdb_environment import LedgerDatabases, open_environment
from support.audit_ledger import LAB, ORIGIN, OTHER_LAB, World, flip
from system.tamperings.published import ServedFiles, files_of

Parts = dict[str, bytes]


@cache
def world() -> World:
    """Two labs, 300 leaves, a skipped view."""
    made = World()
    for count in (3, 270, 4):
        made.add_height([*made.make_blocks(LAB, (count, 2)), *made.make_blocks(OTHER_LAB, (1,))], skip_views=1)
    made.publish()
    return made


def audit_of(work: Callable[[], int]) -> str:
    """``intact``, or how it is found."""
    try:
        return "intact" if work() == 0 else "broken"
    except (ProtocolError, OperatingError) as error:
        return error.code


# --- a store's rows -------------------------------------------------------------------------------------


@cache
def rows() -> Parts:
    """Every row of a replica's store, under the name of its database and its key."""
    found: Parts = {}
    with TemporaryDirectory() as name:
        folder = Path(name) / "store"
        create_guard(default_guard_path(folder), world().membership.genesis_hash)
        with Store.open(folder, create=True, genesis=world().genesis) as store:
            for records in world().records:
                store.commit(records)
        environment = open_environment(folder, readonly=True)
        with environment.read() as txn:
            for database in [member.name for member in fields(LedgerDatabases)]:
                with txn.cursor(getattr(environment.db, database)) as cursor:
                    found |= {f"{database}/{bytes(key).hex()}": bytes(value) for key, value in cursor}
        environment.close()
    del found[f"meta/{schema.META_JOURNALED.hex()}"]  # a flag of the node's spool, which has no byte to change
    return found


def audit_rows(parts: Parts) -> str:
    with TemporaryDirectory() as name:
        environment = open_environment(Path(name), create=True)
        with environment.env.begin(write=True) as txn:
            for part, value in parts.items():
                database, _, key = part.partition("/")
                txn.put(bytes.fromhex(key), value, db=getattr(environment.db, database))
        environment.close()

        def work() -> int:
            with open_source(name) as source:
                return audit(source, world().policy).status

        return audit_of(work)


READ_FROM = {"blocks": 4, "heights": 8, "meta/published": 8}  # the numbers before that are the node's own
PUBLISHED = f"meta/{b'published'.hex()}"
NODE_S_OWN = ("chains", "indices", "meta/finalize", "meta/floor", "meta/generation", "meta/genesis", "notes")
NODE_S_OWN += ("meta/spool-epoch",)
CHECKS = ("meta/checksums", "meta/epoch-start/")  # only the node compares its rows with these (storage.md, S21)
SCHEMA = f"meta/{b'schema'.hex()}"


def trusted_rows(parts: Parts) -> Parts:
    """What an audit goes by, as specs/protocol/auditing.md says: without what a node finds its own leaves by.

    A certificate that is not there is not missed: an archive holds what its node received.
    """
    found: Parts = {}
    for name, value in parts.items():
        database, _, key = name.partition("/")
        kind = f"meta/{bytes.fromhex(key).decode(errors='replace')}" if database == "meta" else database
        if kind.startswith(CHECKS):
            continue
        if kind not in NODE_S_OWN and (database != "certificates" or rows().get(name) != value):
            found[name] = value[READ_FROM.get(kind, 0) :]
    if found.get(SCHEMA) in [schema.u64(version) for version in range(1, schema.SCHEMA_VERSION)]:
        found[SCHEMA] = schema.u64(schema.SCHEMA_VERSION)  # all versions have one layout
    spans = sorted(name for name in found if name.startswith("spans/"))
    found |= {name: found[name][:1] + found[name][5:] for name in spans[:-1]}  # the last one's count makes the size
    return found | ({PUBLISHED: trusted_note(found[PUBLISHED])} if PUBLISHED in found else {})


def trusted_note(note: bytes) -> bytes:
    """The whole note, where signature lines alone are missing from it and a quorum's are left (L10)."""
    whole = world().note
    assert whole is not None
    lines, left = whole.splitlines(), iter(whole.splitlines())
    kept = note.splitlines()
    if not note.endswith(b"\n") or kept[:4] != lines[:4] or not all(line in left for line in kept):
        return note
    signers = {line.split()[1] for line in kept[4:]}
    return whole if ORIGIN.encode() in signers and len(signers) > 3 else note


# --- a mirror's files -----------------------------------------------------------------------------------


def audit_files(parts: Parts) -> str:
    return audit_of(lambda: audit(ServedFiles(parts), world().policy).status)


def trusted_files(parts: Parts) -> Parts:
    return parts | {"checkpoint": trusted_note(parts["checkpoint"])} if "checkpoint" in parts else parts


# --- a bundle's items -----------------------------------------------------------------------------------


@cache
def items() -> Parts:
    """The items of a bundle's array, each as its own CBOR, by number."""
    value = codec.decode(make_dated_bundle(world().reader(), 150), size_max=1 << 20)
    assert isinstance(value, list)
    return {f"{number:02}": codec.encode(item) for number, item in enumerate(value)}


def verify_items(parts: Parts) -> str:
    """Put the items together again, in order: an array of fewer than 24."""
    data = bytes([0x80 + len(parts)]) + b"".join(parts[name] for name in sorted(parts))

    def work() -> int:
        verify_bundle(data, world().policy)
        return 0

    return audit_of(work)


# --- changes --------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Change:
    """What was done, in words, and what came out."""

    how: str
    parts: Parts = field(repr=False)


@st.composite
def changes(draw: st.DrawFn, parts: Parts) -> Change:
    kinds = sorted({name.partition("/")[0] for name in parts})
    kind = draw(st.sampled_from(kinds))  # as often a tip as one of many spans
    name = draw(st.sampled_from(sorted(one for one in parts if one.partition("/")[0] == kind)))
    other = draw(st.sampled_from(sorted(parts)))
    value, changed = parts[name], dict(parts)
    how = draw(st.sampled_from(("byte", "byte", "byte", "drop", "swap", "copy", "cut", "add", "pieces")))
    match how:
        case "byte":
            at = draw(st.integers(0, len(value) - 1))
            how = f"byte {at} of {len(value)}"
            changed[name] = flip(value, at, draw(st.integers(1, 255)))
        case "drop":
            del changed[name]
        case "swap":
            changed[name], changed[other] = changed[other], changed[name]
        case "copy":
            changed[other] = value
        case "cut":
            changed[name] = value[: draw(st.integers(0, len(value) - 1))]
        case "add":
            changed[name] = value + draw(st.binary(min_size=1, max_size=40))
        case _:
            changed[name] = draw(other_pieces(value))
    return Change(f"{how}: {name}, {other}", changed)


@st.composite
def other_pieces(draw: st.DrawFn, value: bytes) -> bytes:
    """Drop, double or swap a leaf of an entry bundle, or a line of a note."""
    try:
        pieces, framed = split_entries(value), True
    except ProtocolError:
        pieces, framed = value.splitlines(keepends=True), False
    at, other = (draw(st.integers(0, len(pieces) - 1)) for _ in range(2))
    match draw(st.sampled_from(("drop", "double", "swap"))):
        case "drop":
            del pieces[at]
        case "double":
            pieces.insert(other, pieces[at])
        case _:
            pieces[at], pieces[other] = pieces[other], pieces[at]
    return join_entries(pieces) if framed else b"".join(pieces)


@dataclass(frozen=True)
class Form:
    """One form of the replica: ``make`` gives its parts, ``judge`` a word, ``trusted`` what an audit goes by."""

    make: Callable[[], Parts]
    judge: Callable[[Parts], str]
    trusted: Callable[[Parts], Parts] = lambda parts: parts

    def check(self, change: Change) -> None:
        """Assert that a change is found, if it is of anything that is trusted."""
        passed = self.judge(change.parts) == "intact"
        is_same = self.trusted(change.parts) == self.trusted(self.make())
        assert passed == is_same, change.how


FORMS = {
    "a store's rows": Form(rows, audit_rows, trusted_rows),
    "a mirror's files": Form(lambda: files_of(world()), audit_files, trusted_files),
    "a bundle's items": Form(items, verify_items),
}
