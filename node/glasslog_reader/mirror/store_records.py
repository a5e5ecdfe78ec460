"""Rebuild a store's records from the public files of a node or mirror (specs/protocol/storage.md, S9).

The leaves determine every block and proposal. Certificates are not public: the cosigned checkpoint proves finality.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import islice

from glasslog.consensus.durable_state import LastFinalized, finalized_at_genesis
from glasslog.consensus.effects import EpochBegun, FinalHeight, HandoverNote, HeldBlock, PublishedNote, Record
from glasslog.consensus.epoch_transition import build_transition_height
from glasslog.consensus.messages import Proposal
from glasslog.crypto.signed_note import NOTE_BYTES_MAX
from glasslog.crypto.tiles import join_entries, split_entries
from glasslog.errors import MissingError, ProofError
from glasslog.ledger.block import decode_header_leaf, ref_of
from glasslog.ledger.date_list import DateList, note_path
from glasslog.ledger.entry import CHANGE_START, ENDING_START, HEADER_START
from glasslog.ledger.ledger import BlockSummary, HeightPosition, extend, genesis_state
from glasslog.ledger.membership import read_genesis
from glasslog.ledger.stub import hash_stored_leaves, measure_entries
from glasslog.light.epoch_transitions import EpochTransitionProof, change_path, read_ending
from glasslog.reconfiguration.approvals import decode_decision
from glasslog.reconfiguration.epoch_history import EpochMembership
from glasslog.reconfiguration.epoch_reader import read_epoch
from glasslog.trust.policy import Policy
from glasslog_reader.mirror.date_epoch_and_witness_files import Epochs, check_change, check_hand_over, check_note
from glasslog_reader.mirror.verified_copy import VerifiedCopy
from glasslog_reader.sources.static_tiles import TlogSource


def read_records(
    source: TlogSource, genesis: Sequence[bytes], policy: Policy, progress: Callable[[int, int], None]
) -> Iterator[Record]:
    """Yield the records that bring a new store up to the source's checkpoint, which ``policy`` must confirm.

    Every file is verified against that checkpoint before it is used. The caller audits the resulting store.

    Raises:
        ProtocolError: MIRROR-01, a file is missing or wrong; MIRROR-03, another log; POLICY-nn or NOTE-nn.
        OperatingError: the source cannot be read.
    """
    copy = VerifiedCopy(source)
    leaves = (leaf for run in copy.runs() for leaf in split_entries(run.bundle))
    if list(islice(leaves, len(genesis))) != list(genesis):
        raise ProofError("MIRROR-03", "it is another log: it does not begin with this node's genesis")
    policy.check(copy.parsed)
    replay, height = _Replay(copy, genesis), list[bytes]()
    for leaf in leaves:
        height.append(leaf)
        if leaf.startswith(ENDING_START):
            yield from (replay.end_epoch if height[0].startswith(CHANGE_START) else replay.add_height)(height)
            height = []
            progress(replay.state.size, copy.size)
    if replay.state.root != copy.stated.root:
        raise ProofError("MIRROR-01", "executing its heights does not give its checkpoint's root")
    days = {day: size for day, size in (source.dates() or DateList()).notes.items() if 0 < size <= copy.size}
    for day, size in days.items():
        if (note := source.read(note_path(day), size_max=NOTE_BYTES_MAX)) is not None:
            signers = replay.epochs.choose_policy(size, policy)
            check_note(note_path(day), size, copy.stated.origin, copy.trusted, signers, note)
            yield PublishedNote(size, note)
    yield PublishedNote(copy.size, copy.note)


class _Replay:
    """An executor of a log's heights, by the state machine that consensus uses."""

    def __init__(self, copy: VerifiedCopy, genesis: Sequence[bytes]) -> None:
        founded, members = read_genesis(genesis)
        self._copy = copy
        self._last = finalized_at_genesis(members, founded.time)
        self.epochs = Epochs(founded, (EpochMembership(members),))
        self.state, _ = genesis_state(genesis, founded.time)

    def add_height(self, leaves: Sequence[bytes]) -> Iterator[Record]:
        """Yield the blocks of an ordinary height, and then the height."""
        chains: dict[str, list[BlockSummary]] = {}
        start = 0
        for at, leaf in enumerate(leaves):
            if leaf.startswith(HEADER_START):
                header = decode_header_leaf(leaf)[0]
                ref, entries = ref_of(header, leaf), join_entries(leaves[start:at])
                size, hashes = measure_entries(leaves[start : at + 1]), hash_stored_leaves(leaves[start : at + 1])
                block = BlockSummary(ref, header.prev, header.first, at - start, size, hashes, leaf)
                chains.setdefault(header.author, []).append(block)
                start = at + 1
                yield HeldBlock(ref, leaf, entries)
        ending, last, first = read_ending(leaves[-1]), self._last, self.state.size
        place = HeightPosition(last.height + 1, ending.view, last.epoch, ending.time)
        advance, members = tuple(chain[-1].ref for chain in chains.values()), self.epochs.epoch_history[-1].members
        plan = extend(self.state, members, place, advance, lambda _tip, ref: chains[ref.author])
        assert plan is not None, "every block is present"
        self.state = state = plan.state
        position = place.epoch, place.view, place.height
        proposal = Proposal(*position, last.view, last.digest, place.time, advance, state.size, state.root)
        self._last = LastFinalized(*position, proposal.digest, place.time)
        refs, counts = tuple(block.ref for block in plan.blocks), tuple(block.count + 1 for block in plan.blocks)
        yield FinalHeight(
            proposal,
            proposal.digest,
            first,
            refs,
            counts,
            plan.ending,
            plan.tips,
            plan.tiles,
            state.edge,
            paid_until=plan.paid_until,
        )

    def end_epoch(self, leaves: Sequence[bytes]) -> Iterator[Record]:
        """Yield a reconfiguration, and the checkpoints of its transition proof if the source has one."""
        before, first = self.epochs.epoch_history[-1], self.state.size
        after = read_epoch(leaves[:-1], before, first + len(leaves))
        approved = self._copy.approved(before.epoch)
        if approved is None:
            fact = f"{change_path(before.epoch)} is missing: a node needs the approvals of each reconfiguration"
            raise MissingError("MIRROR-01", fact)
        check_change(before, after, approved)
        decision = decode_decision(approved)
        end = build_transition_height(self._last, self.state, decision.change, before.members, after.members)
        self.state, self._last = end.state, end.last_final
        self.epochs = Epochs(self.epochs.genesis, (*self.epochs.epoch_history, after))
        written = end.proposal, end.last_final.digest, first, end.leaves, end.tiles, end.state.edge
        yield EpochBegun((), decision, after.members, *written, is_state_found=False)
        if (data := self._copy.hand_over(before.epoch)) is not None:
            check_hand_over(self._copy.trusted, self.epochs, before, after, data)
            proof = EpochTransitionProof.decode(data)
            notes = {before.epoch: proof.closing, after.epoch: proof.opening}
            yield from (HandoverNote(by, note) for by, note in notes.items() if note)
