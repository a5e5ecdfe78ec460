"""``glasslog node restore``: replace a lost store with the newest copy of the log."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_error, print_json, print_lines
from glasslog_host.errors import refuse
from glasslog_host.shell_commands import format_command
from glasslog_node.config import NodeConfig, load_config, load_witnessing

if TYPE_CHECKING:
    from glasslog.consensus.effects import CosignIntent
    from glasslog.membership import Membership
    from glasslog_cli.node.newest_history import Source
    from glasslog_host.genesis_file import NetworkGenesis
    from glasslog_store.backup import StagedCopy

_COPY_HELP = "A backup, a copy of another member's store, a mirror's folder, or the URL of a node or mirror."
_OTHERS_HELP = "Further copies and proof files. The newest copy is restored, and must extend all of them."
_WITNESSES_HELP = "For a single operator: a file with the [witnessing] table, if the configuration does not have it."
_YES_HELP = "For a single operator: confirm that no newer copy, proof or checkpoint exists."
_UNKNOWABLE = (
    "This command cannot know of copies, proofs or checkpoints that it was not given. If anybody has a newer one, "
    "continuing from here forks the log, and they can prove that."
)


@dataclass(frozen=True, slots=True)
class _Comparison:
    """The result of checking a staged copy against all sources and, for a single operator, its witnesses."""

    is_single: bool
    agreeing: tuple[str, ...]
    unknown: tuple[str, ...] = ()  # witnesses that showed no checkpoint
    cosigned: CosignIntent | None = None


def restore(
    copy: Annotated[str, typer.Argument(metavar="COPY", help=_COPY_HELP)],
    others: Annotated[list[str] | None, typer.Argument(metavar="MORE...", help=_OTHERS_HELP)] = None,
    *,
    config: ConfigOption,
    policy: Annotated[
        Path | None,
        typer.Option(help="The trust policy to audit the copy with. Default: derived from the genesis."),
    ] = None,
    ledger_only: Annotated[
        bool,
        typer.Option("--log-only", "--ledger-only", help="Do not restore the unpublished entries of a full backup."),
    ] = False,
    witnesses: Annotated[Path | None, typer.Option(metavar="FILE", help=_WITNESSES_HELP)] = None,
    yes: Annotated[bool, typer.Option("--yes", help=_YES_HELP)] = False,
    json: JsonFlag = False,
) -> None:
    """Replace a lost store with a copy of the log. The copy is audited first, and nothing is overwritten.

    A single operator has no other validators to ask, so give every backup, mirror and proof file that you have.
    """
    from glasslog.policy import make_policy
    from glasslog_cli.node.log_copies import Trust, stage_audited
    from glasslog_cli.node.newest_history import choose_newest, read_source
    from glasslog_host.genesis_file import load_genesis
    from glasslog_reader._trust_files import load_policy

    settings = load_config(config)
    if witnesses is not None:
        settings = settings.model_copy(update={"witnessing": load_witnessing(witnesses)})
    network = load_genesis(settings.genesis)
    founders = make_policy(network.genesis.origin, network.genesis.network, network.membership)
    trust = Trust(founders if policy is None else load_policy(policy), policy, follows=policy is None)
    sources = [read_source(name) for name in (copy, *others)] if others else []
    newest = choose_newest(sources).name if sources else copy
    with stage_audited(newest, settings, network.leaves, trust, ledger_only=ledger_only) as staged:
        compared = _compare(staged, newest, sources, settings, network)
        if compared.is_single:
            _confirm(staged, newest, compared, is_confirmed=yes)
            staged.mark_complete(compared.cosigned)
        staged.put_in_place()
    left_out = max([staged.left_out, *(source.waiting for source in sources if source.name != newest)])
    if json:
        counts = {"size": staged.size, "height": staged.height, "waiting": staged.waiting, "left_out": left_out}
        checks = {"agreeing": compared.agreeing, "unknown": compared.unknown, "recovers": not compared.is_single}
        print_json({"restored": str(settings.data), "copy": newest, **counts, **checks})
        return
    print_lines([*_describe_restored(staged, settings, left_out), *_advise(settings, config, compared)])


def _compare(
    staged: StagedCopy, copy: str, sources: Sequence[Source], settings: NodeConfig, network: NetworkGenesis
) -> _Comparison:
    from glasslog_cli.node import newest_history
    from glasslog_node.startup import check_keys, find_member
    from glasslog_store.store import Store

    origin = network.genesis.origin
    with Store.open(staged.folder, readonly=True, genesis=network.leaves) as log:
        members = log.epochs()[-1].members
        is_single = members.independence.operator == settings.name
        if is_single:
            _require_no_growth(members, copy, settings)
            sources = [*sources, *newest_history.read_surviving(settings)]
        newest_history.require_extended(log, origin, copy, sources)
        agreeing = [source.name for source in sources if source.name != copy and source.note is not None]
        if not is_single:
            return _Comparison(is_single, tuple(agreeing))
        check_keys(settings, find_member(settings, log.epochs()), network)  # they may predate a key rotation
        answers = newest_history.ask_witnesses(log, origin, settings.witnessing.witnesses)
        newest_history.require_witnessed_history(log, origin, copy, answers)
        # A witness that confirms the copy's own checkpoint has seen exactly this history.
        known = [each.name for each in answers if each.size == log.published_size or each.note is not None]
        published = log.published()
        notes = [None if published is None else published.note, *(source.note for source in sources)]
        cosigned = newest_history.find_last_cosignature(log, network.genesis, notes)
    unknown = tuple(answer.name for answer in answers if answer.name not in known)
    return _Comparison(is_single, (*agreeing, *known), unknown, cosigned)


def _require_no_growth(members: Membership, copy: str, settings: NodeConfig) -> None:
    """Refuse to continue alone from a copy that may be older than a reconfiguration."""
    peers = {*settings.network.peers, *settings.network.keys}
    if absent := sorted(name for name in peers if members.member(name) is None):
        fact = f"{copy} was not restored: it has one validator, and lacks the node's peers {', '.join(absent)}"
        refuse("STORE-14", fact)


def _confirm(staged: StagedCopy, copy: str, compared: _Comparison, *, is_confirmed: bool) -> None:
    print_error(f"The newest copy is {copy}, with log size {staged.size}.")
    for name in compared.agreeing:
        print_error(f"  agrees   {name}")
    for name in compared.unknown:
        print_error(f"  unknown  {name} showed no checkpoint, and may have cosigned a newer one")
    print_error(_UNKNOWABLE)
    if not is_confirmed and not (sys.stdin.isatty() and typer.confirm("Continue the log from here?", err=True)):
        refuse("STORE-13", f"{copy} was not restored: you did not confirm that nothing newer exists")


def _describe_restored(staged: StagedCopy, settings: NodeConfig, left_out: int) -> Iterator[str]:
    yield f"{settings.data}: restored log size {staged.size}, up to height {staged.height}. The copy passed the audit."
    if staged.waiting:
        yield (
            f"{staged.waiting} unpublished entries were restored. Any that were finalized after the backup are logged "
            "twice."
        )
    if left_out:
        yield f"{left_out} unpublished entries in the backup were not restored."


def _advise(settings: NodeConfig, config: Path, compared: _Comparison) -> Iterator[str]:
    start = format_command("node", "run", node=config)
    if not compared.is_single:
        yield "The node starts in recovery, and rejoins once other validators have answered it."
        yield f"Next: {start}; then, in another terminal, {format_command('node', 'recover', node=config)}"
        return
    yield "The log continues from here. Never start the old store again."
    listing = f"publish again whatever is missing from {format_command('log', 'list', node=config)}"
    yield f"Next: {listing}" if settings.on_demand else f"Next: {start}; then {listing}"
