"""Changes of the network at a node: the members that it knows, and what people ask of it when an epoch ends.

What they ask for is kept on disk first (``store.wishes``), so that a crash forgets none of it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from glasslog.agreement.change_file import ChangeFile
from glasslog.agreement.closing import ClosingStatement, check_tip, find_tip
from glasslog.agreement.durable import Epoch
from glasslog.agreement.effects import CloseNow, Drain, Undrain
from glasslog.agreement.messages import Certificate, Participation, Proposal
from glasslog.change.deciding import check_approvals
from glasslog.change.forms import RULES_MIN
from glasslog.rules import Rules
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.genesis import load_genesis
from glasslog_node.config import NodeConfig
from glasslog_store.environment import store_exists
from glasslog_store.operator_requests import Wishes
from glasslog_store.store import Store

if TYPE_CHECKING:  # commands import this too, while the log rests: they need no runtime
    from glasslog_node.runtime import Runtime


def open_log(config: NodeConfig) -> Store:
    """Open a node's store for reading, also while the node runs.

    Raises:
        OperatingError: the genesis or the store cannot be read.
    """
    return Store.open(config.data, readonly=True, genesis=load_genesis(config.genesis).leaves)


def read_epochs(config: NodeConfig) -> tuple[Epoch, ...]:
    """Return every epoch that a node knows, the present one last; errors as of ``open_log``."""
    if not store_exists(config.data):
        return (Epoch(load_genesis(config.genesis).membership),)
    with open_log(config) as store:
        return store.epochs()


def begin_change(config: NodeConfig) -> ChangeFile:
    """Return a change that asks for nothing yet, of the epoch that this node is in.

    Raises:
        OperatingError: the genesis or the store cannot be read.
    """
    epoch = read_epochs(config)[-1]
    return ChangeFile(load_genesis(config.genesis).leaves[0], epoch.members, max(epoch.rules, RULES_MIN))


def decide_change(store: Store, file: ChangeFile) -> ChangeFile:
    """Return the file with the change that its closing statements lead to, on the heights in this store.

    Raises:
        ProtocolError: as ``ChangeFile.decide``; CLOSING-02, a higher one is final here, so that a statement is missing.
        OperatingError: CHANGE-14, the last height is not in this store.
    """
    found, final = find_tip(file.closings, file.present), store.load().finalize_certificate
    last, tip = store.finalized_height(store.height), found.certificate
    check_tip(found, final)
    if tip is None or (last is not None and tip.digest == last.digest):
        return file.decide(() if last is None else (last.proposal,))
    return file.decide(_find_run(store, tip))


def _find_run(store: Store, tip: Certificate) -> tuple[Proposal, ...]:
    """Return the heights above the last final one that end in the one of this certificate."""
    durable, run, digest = store.load(), list[Proposal](), tip.digest
    while digest != durable.floor.digest:
        if digest not in durable.proposals:
            fact = f"a closing statement names a height of view {tip.view}, which is not whole on this node"
            refuse("CHANGE-14", fact)
        run.append(durable.proposals[digest].proposal)
        digest = run[-1].parent_digest
    return tuple(reversed(run))


def check_past(store: Store, change: ChangeFile) -> None:
    """Check that an epoch that has ended here was ended by this very change: others had told the node of it.

    Raises:
        OperatingError: CHANGE-05, it was another.
    """
    decision = store.decision(change.present.epoch)
    if decision is None or decision.change != change.change:
        refuse("CHANGE-05", f"epoch {change.present.epoch} was ended by another change")


@dataclass(frozen=True, slots=True)
class Ending:
    """How far a node is on its way out of its epoch. ``change`` waits for its tip."""

    epoch: int
    standing: Participation
    closing: ClosingStatement | None
    change: ChangeFile | None


class ChangeDesk:
    """Takes what people ask of a running node."""

    def __init__(self, runtime: Runtime, wishes: Wishes) -> None:
        self._runtime = runtime
        self._wishes = wishes

    @property
    def _epoch(self) -> int:
        return self._runtime.replica.membership.epoch

    def state(self) -> Ending:
        """Return how far the node is.

        Raises:
            OperatingError: CLOSING-nn or CHANGE-nn, something that was asked for is not done after all: told once.
        """
        refusal, self._runtime.refusal = self._runtime.refusal, None
        if refusal is not None:
            if refusal.code == "CLOSING-04" and not self._runtime.replica.ending.is_draining:
                self._wishes.take_back()
            refuse(refusal.code, refusal.fact)
        standing = self._runtime.replica.status().standing
        return Ending(self._epoch, standing, self._runtime.closing, self._wishes.change())

    def close(self, *, at_once: bool = False) -> None:
        """Let this validator drain, and close once the log rests; or close ``at_once``, for a repair (Y4, Y5).

        Raises:
            OperatingError: CLOSING-nn, it cannot; FILE-08.
        """
        is_new = not self._wishes.is_closing(self._epoch)
        token = self._wishes.ask_to_close(self._epoch)
        try:
            self._runtime.ask(CloseNow(token) if at_once else Drain(token))
        except OperatingError:
            if is_new:
                self._wishes.take_back()
            raise

    def reopen(self) -> None:
        """Take ``close`` back, as long as this validator has not closed.

        Raises:
            OperatingError: CLOSING-03, it has.
        """
        if self._runtime.closing is not None:
            refuse("CLOSING-03", f"epoch {self._runtime.closing.epoch} is closed here")
        self._runtime.ask(Undrain())
        self._wishes.take_back()

    def apply(self, change: ChangeFile) -> None:
        """Apply an approved change once its tip is reached here (Y9); one of a later epoch waits for that.

        Raises:
            ProtocolError: it is not decided, too few approve it, or its rules are not known here.
            OperatingError: CHANGE-05, another one ended this epoch, or it is of another network; AGREE-04, it leaves
                out what is final here; FILE-08.
        """
        check_approvals(change.decided(), change.approvals, change.present)
        Rules.of(change.version)
        if change.present.genesis_hash != self._runtime.replica.membership.genesis_hash:
            refuse("CHANGE-05", f"it is a change of {change.founded.network}, and not of this node's network")
        if change.present.epoch < self._epoch:
            check_past(self._runtime.store, change)
            return
        self._wishes.ask_to_apply(change)
        if change.present.epoch > self._epoch:
            return
        try:
            self._runtime.ask(self._wishes.apply(change))
        except OperatingError:
            self._wishes.forget_change()
            raise
        halted = self._runtime.replica.halted
        if halted is not None:
            refuse(halted.code, halted.fact)  # the change stays: after a start the node is to halt again
