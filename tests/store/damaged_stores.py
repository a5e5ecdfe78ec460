"""A real store with something of everything in it, what reading it must give, and other copies of its log."""

from __future__ import annotations

import mmap
import os
import shutil
import struct
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog.audit import Verdict, audit
from glasslog.consensus.effects import CosignIntent, HeldBlock, OwnVote, SavedCertificate, SavedProposal
from glasslog.consensus.messages import BlockBody, Proposal, SignedProposal, Vote, VoteKind, vote_bytes
from glasslog.consensus.wire import decode_proposal
from glasslog.ledger.block import Ref
from glasslog.ledger.entry import number_entry
from glasslog.ledger.ledger import Tip
from glasslog_reader.sources import open_source
from glasslog_store import Store, create_guard, default_guard_path
from glasslog_store.archive_writer import archive_store
from glasslog_store.log_repair import LogRepair
from glasslog_store.page_reader import PageReader
from glasslog_store.scrub import Place, scrub_step
from glasslog_store.spool import AdoptTip, CloseBlock, SpoolBatch
from support.audit_ledger import LAB, OTHER_LAB, World, flip, make_statement

PAGE = mmap.PAGESIZE
DAY_MS = 86_400_000
_FREE_ROOT = struct.Struct("=80xQ")  # in one of LMDB's first two pages


class Copies:
    """The peers or the mirror of a world's log. If they ``lie``, each true answer comes after a changed one."""

    def __init__(self, world: World, *, has_peers: bool = True, has_mirror: bool = True, lie: bool = False) -> None:
        self._world, self._has_peers, self._has_mirror, self._lie = world, has_peers, has_mirror, lie
        records = [record for records in world.records for record in records]
        self._blocks = {record.ref: record for record in records if isinstance(record, HeldBlock)}
        self._proposals = [decode_proposal(encoded) for _, encoded in world.proposals.values()]

    def find_block(self, ref: Ref) -> Iterator[BlockBody]:
        block = self._blocks.get(ref)
        if block is not None and self._has_peers:
            if self._lie:
                yield BlockBody(block.header, flip(block.entries, len(block.entries) - 1))
            yield BlockBody(block.header, block.entries)

    def find_chain(self, _epoch: int, _view: int, digest: bytes) -> Iterator[tuple[Proposal, ...]]:
        for count, proposal in enumerate(self._proposals, 1):
            if proposal.digest == digest and self._has_peers:
                chain = tuple(self._proposals[:count][-5:])
                if self._lie:
                    yield (replace(chain[0], time=1), *chain[1:])
                yield chain

    def find_leaves(self, start: int, end: int) -> Iterator[list[bytes]]:
        leaves = self._world.leaves[start:end]
        if self._has_mirror:
            if self._lie:
                yield [flip(leaves[0], 1), *leaves[1:]]
            yield leaves


class Sample:
    """A closed store of the author ``LAB`` that also votes. ``reset`` undoes all changes to its folder.

    Attributes:
        history: The store's file after each commit.
        next_height: The records of a height that the store does not have yet.
        answers: What each read gives, before and after that height, by the store's last height.
    """

    def __init__(self, folder: Path, *, is_archived: bool = False) -> None:
        self.folder, self._kept = folder / "node", folder / "kept"
        self.data, self.archive = self.folder / "data", self.folder / "archive"
        self.journal = self.folder / "data.spool"
        self.file = self.data / "data.mdb"
        self.world = _make_world()
        self.history: list[bytes] = []
        self.batches = [_make_batch(number, count) for number, count in enumerate((3, 2, 40, *[1] * 60, 5))]

        self.folder.mkdir(parents=True)
        create_guard(default_guard_path(self.data), self.world.membership.genesis_hash)
        with Store.open(self.data, create=True, genesis=self.world.genesis) as store:
            for records in self.world.records:
                self._commit(store, records)
        if is_archived:
            archive_store(self.data, self.archive, 512)
            self.history.clear()
        with Store.open(self.data) as store:
            self._add_own_rows(store)
        shutil.copytree(self.folder, self._kept)

        self.pages = _list_live_pages(self.file)
        self.answers: dict[int, dict[str, object]] = {}
        with Store.open(self.data) as store:
            self.generation, self.height = store.generation, store.height
            for records in ((), self.next_height):
                store.commit(records)
                self.answers[store.height] = {name: read() for name, read in self.list_reads(store).items()}
        self.reset()

    def _commit(self, store: Store, records) -> None:
        store.commit(records)
        self.history.append(self.file.read_bytes())

    def _add_own_rows(self, store: Store) -> None:
        world, tip = self.world, self.world.tips[LAB]
        self._commit(store, [AdoptTip(LAB, tip), CosignIntent(world.state.size, world.state.root, 1)])
        for start in range(0, len(self.batches), 16):
            store.spool_submit_all(self.batches[start : start + 16]).result()
            self._commit(store, [])
        own = []
        for batch in self.batches[:2]:
            entries = [number_entry(LAB, number, item) for number, item in enumerate(batch.items, tip.next_entry)]
            block = world.make_block(entries, tip=tip)
            closed = CloseBlock(block.ref, tip.hash, tip.next_entry, len(entries), block.leaf, block.entries)
            self._commit(store, [closed, HeldBlock(block.ref, block.leaf, block.entries)])
            tip = Tip(block.header.seq, block.hash, block.next_entry)
            own.append(block)
        others = world.make_blocks(OTHER_LAB, (2, 30))
        self._commit(store, [HeldBlock(block.ref, block.leaf, block.entries) for block in others])

        world.add_height([own[0], others[0]])
        self.next_height = world.records[-1]
        proposal = decode_proposal(world.proposals[world.state.height][1])
        notarized = self._vote(world.view, VoteKind.NOTARIZE, proposal.digest)
        led = self._vote(world.view, VoteKind.NOTARIZE, proposal.digest, world.membership.leader(world.view))
        self._commit(store, [SavedProposal(SignedProposal(proposal, led.signature)), OwnVote(notarized)])
        self._commit(store, [SavedCertificate(world.certify(world.view, VoteKind.NOTARIZE, proposal.digest))])
        self._commit(store, [OwnVote(self._vote(world.view + 1, VoteKind.NULLIFY, b""))])

    def _vote(self, view: int, kind: VoteKind, digest: bytes, voter: int = 0) -> Vote:
        members = self.world.membership
        message = vote_bytes(members.genesis_hash, members.epoch, view, kind, digest)
        signature = self.world.keys_of(members.validators[voter].name).vote.sign(message)
        return Vote(members.epoch, view, kind, digest, voter, signature)

    def reset(self) -> None:
        shutil.rmtree(self.folder)
        shutil.copytree(self._kept, self.folder)

    def list_reads(self, store: Store) -> dict[str, Callable[[], object]]:
        """Return calls that together read everything, by names whose first word is the method's."""
        world, reads = self.world, dict[str, Callable[[], object]]()
        size = len(world.leaves)

        def add(method: str, *arguments: object) -> None:
            def read() -> object:
                found = getattr(store, method)
                found = found(*arguments) if callable(found) else found
                return list(found) if isinstance(found, Iterator) else found

            reads[f"{method} {arguments}"] = read

        for method in _WITHOUT_ARGUMENTS:
            add(method)
        add("leaves", 0, size)
        for index in range(0, size, 23):
            for method in ("entry", "locate", "height_of_index"):
                add(method, index)
        for index in range(size // 256):
            add("entry_bundle", index)
            reads[f"proof {index}"] = partial(_prove, store, index * 256 + 5)
        for height, (digest, encoded) in world.proposals.items():
            proposal = decode_proposal(encoded)
            add("finalized_height", height)
            add("certificate", proposal.epoch, proposal.view, VoteKind.FINALIZE)
            for ref in proposal.advance:
                add("block", ref)
            if height % 9 == 1:
                add("run", height)
                add("ending", height)
                add("chain", proposal.epoch, proposal.view, digest)
        for author in (LAB, OTHER_LAB):
            add("tip", author)
            add("blocks_of", author)
            add("entry_index", author, 7)
        for ended in (1, 2):
            add("decision", ended)
            add("handover", ended)
        for least in (1, size // 2, size - 50):
            add("kept_note", least)
        for batch in self.batches:
            add("submission", batch.key)
        return reads


_WITHOUT_ARGUMENTS = [
    *("size", "height", "edge", "published", "kept_notes", "epochs", "evidence", "load", "own_tip"),
    *("unfinal_blocks", "spool_depth", "spool_pending", "oldest_waiting_ms", "rejected_total"),
]


def _prove(store: Store, index: int) -> list[bytes]:
    return store.hash_reader(store.size).inclusion_proof(index)


def _make_world() -> World:
    world = World(speak=True, governs=True)
    for step in range(36):
        blocks = [*world.make_blocks(LAB, (120, 3) if step % 9 == 2 else (2,)), *world.make_blocks(OTHER_LAB, (1,))]
        day = world.state.time + DAY_MS if step % 12 == 5 else None
        world.add_height(blocks, skip_views=step % 2, time=day)
        if day is not None or step == 35:
            world.publish()
        if step in (10, 22):
            world.change(renew=["institute-1.example"])
    return world


def _make_batch(number: int, count: int) -> SpoolBatch:
    items = tuple(make_statement(1_000 * (number + 1) + place) for place in range(count))
    return SpoolBatch(b"key-%03d" % number, sha256(b"".join(items)).digest(), items)


class _RecordingReader(PageReader):
    pages: set[int]

    def _read(self, offset: int, count: int) -> bytes | None:
        self.pages.update(range(offset // PAGE, (offset + count - 1) // PAGE + 1))
        return super()._read(offset, count)


def _list_live_pages(path: Path) -> dict[str, list[int]]:
    """Return the pages of each table that has any, and those of LMDB itself."""
    with path.open("rb") as file:
        reader = _RecordingReader(file)
        reader.pages = set()
        snapshot = reader.list_snapshots()[0]
        reader.pages = set()
        roots = {name: root for name, (root, _) in reader.list_tables(snapshot).items()}
        pages = {"LMDB's first": [0, 1], "LMDB's tables": sorted(reader.pages)}
        roots["LMDB's free"] = _FREE_ROOT.unpack_from(path.read_bytes(), snapshot.commit % 2 * PAGE)[0]
        for name, root in roots.items():
            reader.pages = set()
            if list(reader.list_rows(snapshot, root)):
                pages[name] = sorted(reader.pages)
    return pages


def scrub(store: Store, copies: Copies | None = None) -> list[Place]:
    """Scrub a whole store, repair it from the copies if there are any, and return the places that were damaged."""
    repair = None if copies is None else LogRepair(store, copies)
    damaged: list[Place] = []
    last: Place | None = Place()
    while last is not None:
        progress = scrub_step(store.environment, last, 60)
        assert progress.unreachable is None
        for place, _ in progress.damaged:
            damaged.append(place)
            if repair is not None:
                repair.repair(place)
        last = progress.last
    return damaged


def require_audited(data: Path, world: World) -> None:
    with open_source(str(data)) as source:
        report = audit(source, world.policy)
    assert (report.findings.kept, report.verdict) == ([], Verdict.INTACT)


def flip_everywhere(file, content):
    """Change the last bit of some content, wherever the file has it."""
    data = file.read_bytes()
    assert content in data
    file.write_bytes(data.replace(content, flip(content, len(content) - 1)))


@contextmanager
def mount_small_disk(folder):
    folder.mkdir()
    command = ["mount", "-t", "tmpfs", "-o", "size=32m", "none", folder]
    if subprocess.run(command, capture_output=True, check=False).returncode:
        pytest.skip("mounting a tmpfs needs root")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def fill_disk(folder, *, leaving):
    room = os.statvfs(folder)
    filler = folder / "filler"
    filler.write_bytes(bytes(room.f_bavail * room.f_frsize - leaving))
    return filler
