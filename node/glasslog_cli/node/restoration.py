"""Restore a node's store from copies of its log, for ``node restore`` and ``init --restore`` (storage.md, S17)."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NoReturn

from glasslog.consensus.effects import CosignIntent
from glasslog.crypto.signed_note import Note
from glasslog.ledger.entry import Member
from glasslog.ledger.membership import Membership
from glasslog.ledger.timestamps import format_timestamp
from glasslog.trust.policy import make_policy
from glasslog_cli.node import newest_history
from glasslog_cli.node.log_copies import Trust, read_copy_genesis, stage_audited
from glasslog_cli.node.newest_history import Source
from glasslog_cli.output import print_error
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.genesis_file import NetworkGenesis, load_genesis
from glasslog_host.files.last_checkpoint import find_signing_time
from glasslog_host.files.node_owner import find_locked_out
from glasslog_host.shell_commands import format_command
from glasslog_host.unchecked_witnesses import skip_witnesses
from glasslog_node.config import NodeConfig, list_tokens, load_config
from glasslog_node.operations.bootstrap import RebuiltNode
from glasslog_node.operations.single_operator import choose_settings
from glasslog_node.repair.derived_files import discard_all
from glasslog_node.startup import check_keys, find_member
from glasslog_node.withholding.erasure import rewrite_files
from glasslog_reader.trust_files import load_policy
from glasslog_store.backup import StagedCopy
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.leaf_replacement import list_unerased
from glasslog_store.store import Store
from glasslog_store.withholding_orders import Order, WithholdingOrders

_LOSS = (
    "Whatever was logged after that is lost. A lost withdrawal allows its model again, and continuing forks the log "
    "for anybody who saw more."
)
_UNKNOWABLE = "This command cannot know of copies, proofs or checkpoints that it was not given."


@dataclass(frozen=True, slots=True)
class Target:
    """The node to restore.

    Attributes:
        config: The path of its configuration.
        settings: That configuration, which is only planned if the node is ``rebuilt``.
        rebuilt: The files to write, if the folder has only keys.
        is_founding_only: Whether to refuse any log but a single operator's that still has its first member and keys.
    """

    config: Path
    settings: NodeConfig
    rebuilt: RebuiltNode | None = None
    is_founding_only: bool = False

    @classmethod
    def load(cls, config: Path) -> Target:
        """Return the node with this configuration. Raises as ``load_config``."""
        return cls(config, load_config(config))

    @classmethod
    def from_keys(
        cls, folder: Path, bind: str | None = None, public_bind: str | None = None, token: str | None = None
    ) -> Target:
        """Return a single operator's node with a new configuration. Raises as ``RebuiltNode.plan``."""
        rebuilt = RebuiltNode.plan(folder, replace(choose_settings(bind, public_bind), checkpoint_keys=token))
        return cls(folder / "config.toml", rebuilt.config, rebuilt, is_founding_only=True)


@dataclass(frozen=True, slots=True)
class Comparison:
    """The result of checking a staged copy against all sources and, for a single operator, its witnesses."""

    is_single: bool
    agreeing: tuple[str, ...]
    unknown: tuple[str, ...] = ()  # witnesses that showed no checkpoint
    cosigned: CosignIntent | None = None


@dataclass(frozen=True, slots=True)
class Restored:
    """An installed copy. ``left_out`` counts the unpublished entries of a backup that were not restored."""

    target: Target
    network: NetworkGenesis
    copy: str
    staged: StagedCopy
    compared: Comparison
    left_out: int
    tokens: tuple[str, ...]

    def to_value(self) -> dict[str, object]:
        """Return the result as a JSON object."""
        staged, compared = self.staged, self.compared
        counts = {"size": staged.size, "height": staged.height, "waiting": staged.waiting, "left_out": self.left_out}
        checks = {"agreeing": compared.agreeing, "unknown": compared.unknown, "recovers": not compared.is_single}
        return {"restored": str(self.target.settings.data), "copy": self.copy, **counts, **checks}

    def describe_unpublished(self) -> Iterator[str]:
        """Yield what became of a backup's unpublished entries."""
        if waiting := self.staged.waiting:
            yield f"{waiting} unpublished entries were restored. The node skips those that the log has by now."
        if self.left_out:
            yield f"{self.left_out} unpublished entries in the backup were not restored."

    def warn_of_settings(self) -> None:
        """Say how the configuration may differ from the lost one, because the log records none of it."""
        config, http = self.target.config, self.target.settings.http
        if self.target.rebuilt is not None:
            print_error(
                f"warning: {config} is new, and has no named tokens or witnesses, so add any that you had. Point your "
                f"proxy and clients to {http.public_bind} (public) and {http.bind} (private), or edit those addresses."
            )
        keys, folder = self.target.settings.keys, self.target.settings.data.parent
        if keys.parent == folder and (owner := find_locked_out(keys)):
            chown = shlex.join(["chown", "-R", f"{owner.user}:{owner.group}", str(folder)])
            print_error(f"warning: {folder} belongs to root. To let the owner of its keys run the node: {chown}")
        if self.tokens:
            revoke = format_command("node", "token", "revoke", "NAME", node=config)
            print_error(
                f"warning: the configuration accepts these tokens: {', '.join(self.tokens)}. If you revoked one after "
                f"you saved it, revoke it again: {revoke}"
            )


def restore_store(
    target: Target,
    copies: Sequence[str],
    confirm: Callable[[str], None],
    *,
    policy: Path | None = None,
    ledger_only: bool = False,
) -> Restored:
    """Audit the newest copy, and install it. Nothing is kept or signed until ``confirm`` has returned.

    ``confirm`` is called with that copy's name for a single operator, and raises unless nothing newer exists.

    Raises:
        OperatingError: STORE-10 to STORE-14, KEY-nn; the configuration, a copy or the policy cannot be read.
    """
    settings = target.settings
    tokens = tuple(token.name for token in list_tokens(settings.http))
    sources = [newest_history.read_source(name) for name in copies] if len(copies) > 1 else []
    newest = newest_history.choose_newest(sources).name if sources else copies[0]
    network = _find_genesis(target, newest)
    trusted = make_policy(network.genesis.origin, network.genesis.network, network.membership)
    if policy is not None:
        trusted = skip_witnesses(load_policy(policy, witnesses=True), policy, "a restore needs every entry")
    trust = Trust(trusted, policy)
    with stage_audited(newest, settings, network.leaves, trust, ledger_only=ledger_only) as staged:
        compared = _compare(staged, newest, sources, target, network)
        if compared.is_single:
            _describe_comparison(compared, target)
            confirm(newest)
            if target.rebuilt is not None:
                target.rebuilt.write(network)
            staged.mark_complete(settings.name, compared.cosigned)
        discard_all(settings.data)  # the disk that lost the store may have damaged them too
        staged.put_in_place()
    _apply_orders(settings.data, network)
    if compared.is_single:
        _report_lost_notices(target, staged.size)
    left_out = max([staged.left_out, *(source.waiting for source in sources if source.name != newest)])
    return Restored(target, network, newest, staged, compared, left_out, tokens)


def _apply_orders(data: Path, network: NetworkGenesis) -> None:
    """Erase the entries that the node withholds, which an older copy still has (WH10)."""
    with Store.open(data, readonly=True, genesis=network.leaves) as store:
        stubs = list_unerased(store)
    if stubs:
        rewrite_files(data, network.leaves, stubs)
        print_error(f"The copy has entries that this node withholds, and they were erased again: {sorted(stubs)}.")


def _report_lost_notices(target: Target, size: int) -> None:
    """Keep the orders whose notices a single operator's log has lost, and let any new notice supersede them (WH9)."""
    file = WithholdingOrders(target.settings.data)
    orders = file.read()
    lost = {index: Order(order.stub, size - 1) for index, order in orders.items() if order.notice >= size}
    if lost:
        file.write({**orders, **lost})
    for index in sorted(index for index in lost if index < size):
        command = format_command("node", "withhold", str(index), "--reference", "TEXT", node=target.config)
        print_error(f"warning: the copy lacks the notice about entry {index}, so audits fail until you run {command}")


def _find_genesis(target: Target, copy: str) -> NetworkGenesis:
    """Return the node's genesis, or else the copy's. That is authentic if the node's own keys signed the copy."""
    settings = target.settings
    if target.rebuilt is not None and not settings.genesis.exists():
        with as_operating():
            network = read_copy_genesis(copy)
    else:
        network = load_genesis(settings.genesis)
    if target.is_founding_only and network.membership.independence.operator != settings.name:
        if network.membership.member(settings.name) is None:
            fact = f"{copy} was not restored: the keys belong to {settings.name}, which did not start that log"
            refuse("GENESIS-04", fact, "give a copy of the log that these keys belong to")
        _refuse_reconfigured(copy, target, "the log has several operators")
    return network


def _refuse_reconfigured(copy: str, target: Target, reason: str) -> NoReturn:
    step = format_command("node", "restore", copy, node=target.config)
    if target.rebuilt is not None:
        step = f"put your saved config.toml, genesis, policy and token back beside the keys, and run {step}"
    refuse("INIT-04", f"{copy} was not restored: {reason}", step)


def _has_other_members(members: Membership, network: NetworkGenesis) -> bool:
    """Return whether an epoch needs another configuration or trust policy than those that the genesis gives.

    Rules and quotas are in neither, so the founding reconfiguration does not count, nor does adopting later rules.
    """

    def identify(member: Member) -> Member:
        return replace(member, quota_entries=0, quota_bytes=0)

    return list(map(identify, members.members)) != list(map(identify, network.membership.members))


def _compare(
    staged: StagedCopy, copy: str, sources: Sequence[Source], target: Target, network: NetworkGenesis
) -> Comparison:
    origin, settings = network.genesis.origin, target.settings
    with Store.open(staged.folder, readonly=True, genesis=network.leaves) as log:
        members = log.epochs()[-1].members
        is_single = members.independence.operator == settings.name
        if target.is_founding_only and any(_has_other_members(epoch.members, network) for epoch in log.epochs()):
            _refuse_reconfigured(copy, target, "it shows that the log's members or keys have changed")
        if is_single:
            _describe_loss(log, copy)
            _require_no_growth(members, copy, settings)
            sources = [*sources, *newest_history.read_surviving(settings, log, origin)]
        newest_history.require_extended(log, origin, copy, sources)
        agreeing = [source.name for source in sources if source.name != copy and source.note is not None]
        if not is_single:
            _require_usable_keys(log, copy, target, network)
            return Comparison(is_single, tuple(agreeing))
        check_keys(settings, find_member(settings, log.epochs()), network)  # they may predate a key rotation
        answers = newest_history.ask_witnesses(log, origin, settings.witnessing.witnesses)
        newest_history.require_witnessed_history(log, origin, copy, answers)
        # A witness that confirms the copy's own checkpoint has seen exactly this history.
        known = [each.name for each in answers if each.size == log.published_size or each.note is not None]
        published = log.published()
        notes = [None if published is None else published.note, *(source.note for source in sources)]
        cosigned = newest_history.find_last_cosignature(log, network.genesis, notes)
    unknown = tuple(answer.name for answer in answers if answer.name not in known)
    return Comparison(is_single, (*agreeing, *known), unknown, cosigned)


def _require_usable_keys(log: Store, copy: str, target: Target, network: NetworkGenesis) -> None:
    """Refuse a copy for whose epoch the member has neither its keys nor later ones, because no node could start."""
    settings = target.settings
    if not any(settings.keys.glob("epoch-*")):
        return
    try:
        check_keys(settings, find_member(settings, log.epochs()), network)
    except OperatingError as error:
        if error.code != "KEY-09":
            return  # no other problem with the keys depends on the copy, and the node reports it when it starts
        epoch = log.epochs()[-1].members.epoch
        fact = f"{copy} was not restored: it ends in epoch {epoch}, and {settings.keys} lacks your keys of that epoch"
        command = format_command("node", "restore", "COPY", node=target.config)
        step = f"with your newest keys in place, run {command}, where COPY is a member's URL or a newer backup"
        raise OperatingError(error.code, fact, step) from error


def _require_no_growth(members: Membership, copy: str, settings: NodeConfig) -> None:
    """Refuse to continue alone from a copy that may be older than a reconfiguration."""
    peers = {*settings.network.peers, *settings.network.keys}
    if absent := sorted(name for name in peers if members.member(name) is None):
        fact = f"{copy} was not restored: it has one validator, and lacks the node's peers {', '.join(absent)}"
        refuse("STORE-14", fact)


def _describe_loss(log: Ledger, copy: str) -> None:
    published = log.published()
    signed = 0 if published is None else find_signing_time(Note.parse(published.note))
    date = f", last signed at {format_timestamp(1_000 * signed)}" if signed else ""
    print_error(f"The newest copy is {copy}, with log size {log.size}{date}.")
    print_error(_LOSS)


def _describe_comparison(compared: Comparison, target: Target) -> None:
    for name in compared.agreeing:
        print_error(f"  agrees   {name}")
    for name in compared.unknown:
        print_error(f"  unknown  {name} showed no checkpoint, and may have cosigned a newer one")
    if target.rebuilt is not None and (later := sorted(target.settings.keys.glob("epoch-*"))):
        print_error(f"  unknown  {later[0]} was made for a reconfiguration that this copy lacks")
    print_error(_UNKNOWABLE)
