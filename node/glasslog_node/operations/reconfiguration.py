"""Carry out a reconfiguration on a node: close the epoch, decide the outcome and apply it.

Operator requests are written to disk first, so that they survive a crash.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from glasslog.consensus.change_validation import check_approved
from glasslog.consensus.closing_statement import ClosingStatement, check_tip, find_tip
from glasslog.consensus.durable_state import DurableState, Epoch
from glasslog.consensus.effects import CloseNow, Drain, Undrain
from glasslog.consensus.messages import ApprovedChange, Participation, Proposal
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import ChangeTerms, check_approvals
from glasslog.reconfiguration.messages import RULES_MIN
from glasslog.reconfiguration.validation import decide_members
from glasslog.reconfiguration_file import AdoptedProposal, ChangeFile
from glasslog.rule_versions import Rules
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.genesis_file import load_genesis
from glasslog_host.files.reconfiguration_file import require_unexpired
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
    """Return an empty reconfiguration proposal for the node's current epoch, which keeps its rules if it can.

    Raises:
        OperatingError: the genesis or the store cannot be read.
    """
    present = skip_founding(config, read_epochs(config)[-1].members)
    return ChangeFile(load_genesis(config.genesis).leaves[0], present, max(present.version, RULES_MIN))


def skip_founding(config: NodeConfig, present: Membership) -> Membership:
    """Return the members with which a node will work: those of epoch 2 if it has yet to apply its founders' decision.

    Raises:
        OperatingError: FILE-01 or FOUND-14, that decision cannot be read.
    """
    founding = OperatorRequests(config.data).founding(present)
    if founding is None:
        return present
    return decide_members(present, (), (), founding.decision.change.version)


def decide_change(store: Store, file: ChangeFile) -> ChangeFile:
    """Complete a reconfiguration file: decide the epoch's last height from the closing statements and this store.

    Raises:
        ProtocolError: as ``ChangeFile.decide``; CLOSING-02, a later height is final here, so a statement is missing.
        OperatingError: CHANGE-14, the epoch's last height is not in this store; CHANGE-05, the epoch has ended.
    """
    decision = store.decision(file.present.epoch)
    if decision is not None and decision.finality is not None:
        fact = f"epoch {file.present.epoch} has already ended, by a reconfiguration that needed no closing"
        refuse("CHANGE-05", fact, "see the current members with `glasslog network change status`, and start again")
    found, durable = find_tip(file.closings, file.present), store.load()
    check_tip(found, durable.finalize_certificate)
    last, tip = store.finalized_height(store.height), found.certificate
    finalized = () if last is None else (last.proposal,)
    if tip is None:
        return file.decide(finalized)
    signed = durable.proposals.get(tip.digest)
    if signed is None or signed.support is None:
        return file.decide(_find_run(durable, tip.digest, tip.view) or finalized)
    adopted = AdoptedProposal(signed.proposal, signed.support.approved.leaves)
    return file.decide(_find_run(durable, adopted.change.tip, tip.view) or finalized, adopted)


def _find_run(durable: DurableState, digest: bytes, view: int) -> tuple[Proposal, ...]:
    """Return the consensus proposals after the last finalized height, up to the one with this digest."""
    run = list[Proposal]()
    while digest != durable.last_final.digest:
        if digest not in durable.proposals:
            fact = f"a closing statement refers to a height in view {view} that this node does not have in full"
            refuse("CHANGE-14", fact)
        run.append(durable.proposals[digest].proposal)
        digest = run[-1].parent_digest
    return tuple(reversed(run))


def check_past(store: Store, change: ChangeFile) -> None:
    """Check that an epoch that has already ended on this node was ended by this reconfiguration.

    Raises:
        OperatingError: CHANGE-05, a different one ended it.
    """
    decision, terms = store.decision(change.present.epoch), change.terms
    if decision is None or decision.change != (change.change if terms is None else terms.at(decision.change.tip)):
        refuse("CHANGE-05", f"epoch {change.present.epoch} was ended by a different reconfiguration")


@dataclass(frozen=True, slots=True)
class EpochProgress:
    """A node's progress in closing its epoch. ``change`` is a reconfiguration that waits for its last height.

    ``unready`` has the reconfigurations that wait for consensus, each with the validators that are not ready (RC3).
    """

    epoch: int
    standing: Participation
    closing: ClosingStatement | None
    change: ChangeFile | None
    unready: Mapping[ChangeTerms, list[str]]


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
        pool = self._runtime.replica.change_pool
        unready = {pending.approved.terms: pool.list_unready(pending) for pending in pool.list_unexpired()}
        return EpochProgress(self._epoch, standing, self._runtime.closing, self._requests.change(), unready)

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
        """Give approved terms to consensus (RC2), or apply a closing's decision once this node has its tip (Y9).

        Raises:
            ProtocolError: it is undecided, has too few approvals, or needs an unknown rules version.
            OperatingError: CHANGE-05, another one ended the epoch, or it is for another network; AGREE-04, it omits a
                finalized height; CHANGE-19, it has expired; FILE-08.
        """
        check_approvals(change.approvable(), change.approvals, change.present)
        Rules.of(change.version)
        if change.present.genesis_hash != self._runtime.replica.membership.genesis_hash:
            refuse("CHANGE-05", f"this reconfiguration is for {change.founded.network}, not for this node's network")
        if change.present.epoch < self._epoch:
            check_past(self._runtime.store, change)
            return
        if (approved := change.approved) is not None:
            self._offer(approved)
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

    def _offer(self, approved: ApprovedChange) -> None:
        replica = self._runtime.replica
        if replica.halted is not None:
            refuse(replica.halted.code, replica.halted.fact)
        if approved.terms.ends == self._epoch:
            check_approved(approved, replica.membership)
            heard = sum(member.name in replica.connected for member in replica.membership.validators)
            # A node that is cut off may have missed this reconfiguration, and then needs its network keys.
            if heard + 1 >= replica.membership.quorum:
                require_unexpired(approved.terms.expires, replica.clocks.common(replica.now))
        self._requests.keep_approved(approved)
        self._runtime.offer_change(approved)
