"""``glasslog network change check`` and ``status``: a change and the network, as one's own node sees them (Y3)."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.agreement.change_file import ChangeFile
from glasslog.agreement.closing import decode_closing
from glasslog.agreement.durable import Epoch
from glasslog.change.deciding import list_new_keys
from glasslog.entry import Member
from glasslog.rules import Rules
from glasslog_cli.network.describing import describe_file, spell_fingerprint
from glasslog_cli.network.proposing import CONFIG_HELP
from glasslog_cli.node.connection import connect
from glasslog_cli.node.status import describe_peer
from glasslog_cli.output import print_json, print_line
from glasslog_host.candidates import MEMBER_KEYS, find_key, list_folders, signing_key
from glasslog_host.change_file import load_change
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.keys import Purpose, key_path, read_key
from glasslog_node.changing import open_log
from glasslog_node.config import NodeConfig, load_config

_REPAIRED = "Confirm that the last change was a repair, whose hand-over never becomes whole."
_BEHIND_MAX = 64  # heights, while the log grows: what is told of others is some seconds old


class UnreadyError(OperatingError):
    """A change is not ready; ``problems`` are why."""

    def __init__(self, file: Path, problems: list[str]) -> None:
        super().__init__("CHANGE-15", f"{file} is not ready: {problems[0]}")
        self.problems = tuple([f"{self.code} {problem}" for problem in problems])


@dataclass(frozen=True, slots=True)
class _Here:
    """What one's own node knows."""

    status: Mapping[str, Any]  # of the node
    ending: Mapping[str, Any]  # of its epoch
    epoch: Epoch
    logged: frozenset[bytes]  # its keys of this epoch and all earlier ones
    size: int  # published
    handover: Mapping[int, bytes]  # from the epoch before
    before: Member | None = None  # what it was then

    @property
    def is_whole(self) -> bool:
        """Whether the last hand-over is whole, if there was one."""
        return self.epoch.members.epoch == 1 or len(self.handover) == 2


def _look(path: Path, settings: NodeConfig) -> _Here:
    with connect(path, None, None, write=True) as node:
        status, ending = node.get("/v1/status").json(), node.get("/v1/epoch").json()
    with open_log(settings) as store:
        epochs = store.epochs()
        known = [member for epoch in epochs if (member := epoch.members.member(settings.name))]
        logged = frozenset(key for member in known for key in member.key_fields if key is not None)
        handover = store.handover(epochs[-1].members.epoch - 1)
        before = next((epoch.members.member(settings.name) for epoch in epochs[-2:-1]), None)
        return _Here(status, ending, epochs[-1], logged, store.published_size, handover, before)


def check(
    file: Annotated[Path, typer.Argument(help="The change.")],
    after_repair: Annotated[bool, typer.Option("--after-repair", help=_REPAIRED)] = False,
    config: Annotated[Path, typer.Option(help=CONFIG_HELP)] = Path("config.toml"),
) -> None:
    """Ask your own node whether a change can be: who must follow does, and nothing lies above its last height."""
    settings = load_config(config)
    change, here = load_change(file), _look(config, settings)
    with as_operating():
        if change.change is not None:
            change.decided()
        Rules.of(change.version)
        problems = [*_find_strangeness(change, here)] or [
            *_find_foreign_keys(change, settings),
            *_find_missing(change, here), *_find_old_rules(change, here), *_find_open_ends(change, here),
        ]  # fmt: skip
        if not (here.is_whole or after_repair):
            problems.append("the last hand-over is not whole yet: light clients could not follow two")
        if problems:
            raise UnreadyError(file, problems)
        for line in describe_file(change):
            print_line(line)
        for line in _warn_of_old_followers(change, here):
            print_line(line)
    print_line("Ready, as this node sees it")


def _find_foreign_keys(change: ChangeFile, settings: NodeConfig) -> Iterator[str]:
    """Y3: anybody can ask for keys in a member's name, and only its own node can tell that it has not."""
    name, folder = settings.name, settings.keys
    member = change.following.member(name)
    if member is None:
        return
    new = {MEMBER_KEYS[place]: member.key_fields[place] for place in list_new_keys(member, change.present.member(name))}
    new.pop(Purpose.GOVERNANCE, None)  # it lies offline
    if foreign := [purpose.value for purpose, key in new.items() if find_key(folder, purpose, name, key) is None]:
        yield f"it gives {name} keys that are not in {folder} ({', '.join(foreign)}): tell all not to approve it"


def _find_strangeness(change: ChangeFile, here: _Here) -> Iterator[str]:
    if change.present != here.epoch.members:
        yield f"it ends epoch {change.present.epoch} of {change.founded.network}, and this node is elsewhere"
    elif change.version < here.epoch.rules:
        yield f"it goes back from version {here.epoch.rules} of the rules to {change.version}"


def _find_missing(change: ChangeFile, here: _Here) -> Iterator[str]:
    """Y3: who is new must follow already; of the others so many may be away as the next epoch bears.

    A newcomer that still recovers counts as away: it has no token, so it crosses as lost (Y10).
    """
    own = {"connected": True, "height": here.status["height"], "standing": here.ending["standing"]}
    peers = {peer["name"]: peer for peer in here.status["peers"]} | {here.status["name"]: own}
    least = here.status["height"] - (0 if change.change else _BEHIND_MAX)
    away = list[str]()
    for member in change.following.validators:
        peer = peers.get(member.name)
        if peer and peer["connected"] and (peer["height"] or 0) >= least:
            if peer["standing"] == "lost" and change.present.index_of(member.name) is None:
                away.append(member.name)
        elif _is_new(member, change.present.member(member.name)):
            state = "not linked" if peer is None or not peer["connected"] else f"at height {peer['height']}"
            yield f"{member.name} is new, and {state}: it has to follow the log first"
        else:
            away.append(member.name)
    if len(away) > change.following.faults:
        why = "they are away, behind, or still recover from their copies"
        yield f"{', '.join(away)} would not vote, and only {change.following.faults} may fail: {why}"


def _is_new(member: Member, before: Member | None) -> bool:
    """Whether a validator is new, or has a new vote or network key."""
    return before is None or (before.vote_key, before.network_key) != (member.vote_key, member.network_key)


def _find_old_rules(change: ChangeFile, here: _Here) -> Iterator[str]:
    """Y3: a newer version of the rules needs software that knows it, at every next validator."""
    for name in _list_outdated(change, here):
        if change.following.index_of(name) is not None:
            yield f"the software of {name} does not know version {change.version} of the rules: it has to be upgraded"


def _warn_of_old_followers(change: ChangeFile, here: _Here) -> Iterator[str]:
    """Name labs and observers whose nodes will stay behind. They hold up no change."""
    for name in _list_outdated(change, here):
        if change.following.index_of(name) is None:
            fact = f"The software of {name} does not know version {change.version} of the rules"
            yield f"{fact}: its node stays behind until it is upgraded, and what it submits waits"


def _list_outdated(change: ChangeFile, here: _Here) -> Iterator[str]:
    """Yield the next members that the node has met, and whose software does not know a newer version of the rules."""
    if change.version <= here.epoch.rules:
        return
    peers = {peer["name"]: peer.get("rules") for peer in here.status["peers"]}
    for member in change.following.members:
        known = peers.get(member.name)
        if known is not None and not known[0] <= change.version <= known[1]:
            yield member.name


def _find_open_ends(change: ChangeFile, here: _Here) -> Iterator[str]:
    """Y6 and Y10: once a change is decided, nothing lies above its last height, and the node's own word is in it."""
    if change.change is None:
        return
    size = change.run[-1].size if change.run else 0
    if not change.change.by_copies and here.size > size:
        yield f"{here.size} leaves are published, and the epoch would end at {size}: a closing statement is missing"
    name = here.status["name"]
    if change.present.index_of(name) is None:
        return
    if here.ending["closing"] is None:
        yield f"{name} has not closed the epoch: glasslog network change close"
        return
    closing, tip = decode_closing(b64decode(here.ending["closing"])), change.run[-1:]
    view = tip[0].view if tip and tip[0].epoch == change.present.epoch else 0
    if (name, closing.token) not in change.change.tokens:
        yield f"{name} closed the epoch with another statement than the one in the change: put in the one it has now"
    elif closing.certificate is not None and closing.certificate.view > view and not change.change.by_copies:
        fact = f"{name} knows a certified height of view {closing.certificate.view}, and the epoch would end at {view}"
        yield f"{fact}: close again, and put in the statement that it has now"


def status(
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
    after_repair: Annotated[bool, typer.Option("--after-repair", help=_REPAIRED)] = False,
    config: Annotated[Path, typer.Option(help=CONFIG_HELP)] = Path("config.toml"),
) -> None:
    """Show who follows, how far the epoch's end is, and which old keys are to be destroyed."""
    settings = load_config(config)
    here = _look(config, settings)
    is_over = here.is_whole or after_repair
    old = _list_old_keys(settings, here) if is_over else []
    if json:
        value = {"epoch": here.epoch.members.epoch, "rules": here.epoch.rules, "standing": here.ending["standing"]}
        value |= {"closed": here.ending["closing"] is not None, "change": here.ending["change"]}
        value |= {"handover": here.is_whole, "destroy": [str(path) for path in old], "peers": here.status["peers"]}
        print_json(value)
        return
    members = here.epoch.members
    rules = f"version {here.epoch.rules} of the rules"
    print_line(f"Epoch {members.epoch}: {len(members.validators)} validators, a quorum of {members.quorum}, {rules}")
    print_line(f"{settings.name} {_STANDINGS[here.ending['standing']]}, at height {here.status['height']}")
    for line in here.status["why"]:
        print_line(line)
    if here.ending["change"] is not None:
        fingerprint = spell_fingerprint(bytes.fromhex(here.ending["change"]))
        print_line(f"A change waits until this node has every height before it: {fingerprint}")
    if not here.is_whole:
        print_line("The last hand-over is not whole. Until it is, keep old keys, and the nodes of members that left")
        print_line("After a repair it may stay so: then --after-repair names the old keys")
    for line in map(describe_peer, here.status["peers"]):
        print_line(line)
    for path in old:
        print_line(f"Destroy this old key, and every copy of it: {path}")
    if is_over and _has_old_governance_key(settings.name, here):
        print_line(f"Your governance key of epoch {members.epoch - 1} counts no more: destroy it where it lies offline")


_STANDINGS = {
    "votes": "takes part",
    "drains": "appends nothing more, and closes once a quorum does so",
    "closed": "has closed the epoch, or halted",
    "lost": "lost its state, and recovers",
}


def _has_old_governance_key(name: str, here: _Here) -> bool:
    """Say whether the last change replaced the institute's governance key, or left it without one."""
    member = here.epoch.members.member(name)
    old = None if here.before is None else here.before.governance_key
    return old is not None and (member is None or member.governance_key != old)


def _list_old_keys(settings: NodeConfig, here: _Here) -> list[Path]:
    """Return the keys that no epoch needs any more, once the hand-over is whole (Y11). A newcomer's are yet to come."""
    members = here.epoch.members
    member = members.member(settings.name)
    if members.epoch == 1:
        return []
    ahead = settings.keys / f"epoch-{members.epoch + 1}"
    held = {
        key_path(folder, purpose): signing_key(read_key(folder, purpose, settings.name)).public
        for folder in list_folders(settings.keys)
        for purpose in MEMBER_KEYS
        if folder != ahead and key_path(folder, purpose).exists()
    }
    return [path for path, key in held.items() if (key not in member.key_fields if member else key in here.logged)]
