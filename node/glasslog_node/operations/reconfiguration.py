"""Carry out a reconfiguration on a node: close the epoch, decide the outcome and apply it.

Operator requests are written to disk first, so that they survive a crash.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from glasslog.consensus.closing_statement import ClosingStatement, check_tip, find_tip
from glasslog.consensus.durable_state import Epoch
from glasslog.consensus.effects import CloseNow, Drain, Undrain
from glasslog.consensus.messages import Certificate, Participation, Proposal
from glasslog.consensus.reconfiguration_file import ChangeFile
from glasslog.reconfiguration.messages import RULES_MIN
from glasslog.reconfiguration.validation import check_approvals
from glasslog.rule_versions import Rules
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.genesis_file import load_genesis
from glasslog_node.config import NodeConfig
from glasslog_store.lmdb_environment import store_exists
from glasslog_store.operator_requests import OperatorRequests
from glasslog_store.store import Store

if TYPE_CHECKING:  # offline commands import this module too, and need no runtime
    from glasslog_node.runtime import Runtime


def open_log(config: NodeConfig) -> Store:
    """Open a node's store read-only, even while the node runs.

    Raises:
        OperatingError: the genesis or the store cannot be read.
    """
    return Store.open(config.data, readonly=True, genesis=load_genesis(config.genesis).leaves)


def read_epochs(config: NodeConfig) -> tuple[Epoch, ...]:
    """Return all epochs that a node knows, the current one last. Raises as ``open_log``."""
    if not store_exists(config.data):
        return (Epoch(load_genesis(config.genesis).membership),)
    with open_log(config) as store:
        return store.epochs()


def begin_change(config: NodeConfig) -> ChangeFile:
    """Return an empty reconfiguration proposal for the node's current epoch.

    Raises:
        OperatingError: the genesis or the store cannot be read.
    """
    epoch = read_epochs(config)[-1]
    return ChangeFile(load_genesis(config.genesis).leaves[0], epoch.members, max(epoch.rules, RULES_MIN))


def decide_change(store: Store, file: ChangeFile) -> ChangeFile:
    """Complete a reconfiguration file: decide the epoch's last height from the closing statements and this store.

    Raises:
        ProtocolError: as ``ChangeFile.decide``; CLOSING-02, a later height is final here, so a statement is missing.
        OperatingError: CHANGE-14, the epoch's last height is not in this store.
    """
    found, final = find_tip(file.closings, file.present), store.load().finalize_certificate
    last, tip = store.finalized_height(store.height), found.certificate
    check_tip(found, final)
    if tip is None or (last is not None and tip.digest == last.digest):
        return file.decide(() if last is None else (last.proposal,))
    return file.decide(_find_run(store, tip))


def _find_run(store: Store, tip: Certificate) -> tuple[Proposal, ...]:
    """Return the consensus proposals after the last finalized height, up to the one that ``tip`` certifies."""
    durable, run, digest = store.load(), list[Proposal](), tip.digest
    while digest != durable.last_final.digest:
        if digest not in durable.proposals:
            fact = f"a closing statement refers to a height in view {tip.view} that this node does not have in full"
            refuse("CHANGE-14", fact)
        run.append(durable.proposals[digest].proposal)
        digest = run[-1].parent_digest
    return tuple(reversed(run))


def check_past(store: Store, change: ChangeFile) -> None:
    """Check that an epoch that has already ended on this node was ended by this reconfiguration.

    Raises:
        OperatingError: CHANGE-05, a different one ended it.
    """
    decision = store.decision(change.present.epoch)
    if decision is None or decision.change != change.change:
        refuse("CHANGE-05", f"epoch {change.present.epoch} was ended by a different reconfiguration")


@dataclass(frozen=True, slots=True)
class EpochProgress:
    """A node's progress in closing its epoch. ``change`` is a reconfiguration that waits for its last height."""

    epoch: int
    standing: Participation
    closing: ClosingStatement | None
    change: ChangeFile | None


class ReconfigurationService:
    """The handler of an operator's reconfiguration requests to a running node.

    ``read_peers`` loads the peer settings for the next runtime, and returns whether they have changed.
    """

    def __init__(self, runtime: Runtime, requests: OperatorRequests, read_peers: Callable[[], bool] = bool) -> None:
        self._runtime = runtime
        self._requests = requests
        self._read_peers = read_peers

    @property
    def _epoch(self) -> int:
        return self._runtime.replica.membership.epoch

    def state(self) -> EpochProgress:
        """Return the node's progress in closing its epoch.

        Raises:
            OperatingError: CLOSING-nn or CHANGE-nn, an earlier request has failed since; reported once.
        """
        refusal, self._runtime.refusal = self._runtime.refusal, None
        if refusal is not None:
            if refusal.code == "CLOSING-04" and not self._runtime.replica.transition.is_draining:
                self._requests.cancel_close()
            refuse(refusal.code, refusal.fact)
        standing = self._runtime.replica.status().participation
        return EpochProgress(self._epoch, standing, self._runtime.closing, self._requests.change())

    def close(self, *, at_once: bool = False) -> None:
        """Drain this validator and close the epoch once the log is idle, or ``at_once`` for a repair (Y4, Y5).

        Raises:
            OperatingError: CLOSING-nn, the epoch cannot be closed; FILE-08.
        """
        is_new = not self._requests.is_closing(self._epoch)
        token = self._requests.request_close(self._epoch)
        try:
            self._runtime.ask(CloseNow(token) if at_once else Drain(token))
        except OperatingError:
            if is_new:
                self._requests.cancel_close()
            raise

    def reopen(self) -> None:
        """Cancel the operator's request to close the epoch.

        Raises:
            OperatingError: CLOSING-03, this validator has already closed the epoch.
        """
        if self._runtime.closing is not None:
            refuse("CLOSING-03", f"this validator has already closed epoch {self._runtime.closing.epoch}")
        self._runtime.ask(Undrain())
        self._requests.cancel_close()

    def reload_peers(self) -> None:
        """Continue with the configuration file's peers. If they changed, the replica restarts from its store (Y3).

        Raises:
            OperatingError: the node could not start with the new settings, and keeps the old ones.
        """
        if self._read_peers():
            self._runtime.over.set()

    def apply(self, change: ChangeFile) -> None:
        """Apply an approved reconfiguration as soon as this node reaches its epoch and last height (Y9).

        Raises:
            ProtocolError: it is undecided, has too few approvals, or needs an unknown rules version.
            OperatingError: CHANGE-05, another one ended the epoch, or it is for another network; AGREE-04, it omits a
                finalized height; FILE-08.
        """
        check_approvals(change.decided(), change.approvals, change.present)
        Rules.of(change.version)
        if change.present.genesis_hash != self._runtime.replica.membership.genesis_hash:
            refuse("CHANGE-05", f"this reconfiguration is for {change.founded.network}, not for this node's network")
        if change.present.epoch < self._epoch:
            check_past(self._runtime.store, change)
            return
        self._requests.request_apply(change)
        if change.present.epoch > self._epoch:
            return
        try:
            self._runtime.ask(self._requests.apply(change))
        except OperatingError:
            self._requests.forget_change()
            raise
        halted = self._runtime.replica.halted
        if halted is not None:
            refuse(halted.code, halted.fact)  # the request stays on disk, so the node halts again after a restart
