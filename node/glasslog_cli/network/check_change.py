"""``glasslog network change check`` and ``status``: test whether a reconfiguration is ready, and follow it (Y3)."""

from __future__ import annotations

import time
from base64 import b64decode
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.consensus.closing_statement import decode_closing
from glasslog.consensus.durable_state import Epoch
from glasslog.ledger.entry import Member
from glasslog.reconfiguration.validation import list_new_keys
from glasslog.reconfiguration_file import ChangeFile
from glasslog.rule_versions import Rules
from glasslog_cli.network.epoch_transition import NO_VOTES, describe_wait
from glasslog_cli.network.review_change import (
    ADD_STATEMENT,
    change_value,
    count_validators,
    describe_file,
    format_fingerprint,
)
from glasslog_cli.node.client import STARTING_SECONDS, connect_admin
from glasslog_cli.node.status import describe_peer
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_error, print_json, print_line, print_lines
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.file_io import destroy
from glasslog_host.files.reconfiguration_file import load_change, require_unexpired
from glasslog_host.http.client_errors import ClientError
from glasslog_host.keys.checkpoint_keys import CHECKPOINT_KEYS, parse_token_uri
from glasslog_host.keys.governance_key import open_token
from glasslog_host.keys.key_files import Purpose, key_path, read_key
from glasslog_host.keys.login_record import locate_node_record
from glasslog_host.keys.membership_requests import MEMBER_KEYS, find_key, find_optional_key, list_folders, signing_key
from glasslog_node.config import NodeConfig, load_config
from glasslog_node.operations.reconfiguration import open_log

_REPAIRED = "Confirm that the last reconfiguration was a repair, whose epoch transition proof stays incomplete."
AfterRepair = Annotated[bool, typer.Option("--after-repair", help=_REPAIRED)]
_POLL_SECONDS = 1.0
_BEHIND_MAX = 64  # heights; reports about peers are a few seconds old while the log grows


class UnreadyError(OperatingError):
    """A reconfiguration that is not ready; ``problems`` lists the reasons."""

    def __init__(self, file: Path, problems: list[str]) -> None:
        super().__init__("CHANGE-15", f"{file} is not ready: {problems[0]}")
        self.problems = tuple([f"{self.code} {problem}" for problem in problems])


@dataclass(frozen=True, slots=True)
class _LocalState:
    """The local node's view of the network and of the current epoch."""

    status: Mapping[str, Any]  # from /v1/status
    ending: Mapping[str, Any]  # from /v1/epoch
    epoch: Epoch
    logged: frozenset[bytes]  # the node's keys in this epoch and all earlier ones
    size: int  # the published log size
    handover: Mapping[int, bytes]  # the transition proof from the previous epoch
    before: Member | None = None  # the node's membership in the previous epoch

    @property
    def has_transition_proof(self) -> bool:
        """True if the last epoch transition proof is complete, or there has been no transition."""
        return self.epoch.members.epoch == 1 or len(self.handover) == 2

    @property
    def approved(self) -> list[Mapping[str, Any]]:
        """The approved reconfigurations that wait for consensus."""
        return list(self.ending["approved"])

    def has_finished(self, *, after_repair: bool) -> bool:
        """Return whether the node has applied every decided reconfiguration, and no longer needs old keys."""
        return self.ending["change"] is None and (self.has_transition_proof or after_repair)


def read_local_state(path: Path, settings: NodeConfig) -> _LocalState:
    """Ask a node about its peers and its epoch. Errors are those of ``connect_admin`` and ``open_log``."""
    with connect_admin(path) as node:
        status, ending = node.request_json("/v1/status"), node.request_json("/v1/epoch")
    with open_log(settings) as store:
        epochs = store.epochs()
        known = [member for epoch in epochs if (member := epoch.members.member(settings.name))]
        logged = frozenset(key for member in known for key in member.key_fields if key is not None)
        handover = store.handover(epochs[-1].members.epoch - 1)
        before = next((epoch.members.member(settings.name) for epoch in epochs[-2:-1]), None)
        return _LocalState(status, ending, epochs[-1], logged, store.published_size, handover, before)


def _watch_local_state(path: Path, settings: NodeConfig) -> Iterator[_LocalState]:
    """Yield a node's state once a second. A node may be silent for a while, as it is between two epochs."""
    deadline = time.monotonic() + STARTING_SECONDS
    while True:
        try:
            local = read_local_state(path, settings)
        except ClientError as error:
            is_away = error.code == "CLIENT-01" or error.status == HTTPStatus.SERVICE_UNAVAILABLE
            if not is_away or time.monotonic() >= deadline:
                raise
        else:
            yield local
            deadline = time.monotonic() + STARTING_SECONDS
        time.sleep(_POLL_SECONDS)


def _wait_for_passing_problems(
    change: ChangeFile, path: Path, settings: NodeConfig, *, after_repair: bool
) -> _LocalState:
    """Return the node's state once the change is ready, or has a problem that somebody must fix."""
    states, reported = _watch_local_state(path, settings), set[str]()
    while True:
        local = next(states)
        lasting, passing = list_problems(change, settings, local, after_repair=after_repair)
        if lasting or not passing:
            return local
        for problem in passing:
            if problem not in reported:
                print_error(f"Waiting, because {problem}")
        reported = set(passing)


def _wait_for_transition(path: Path, settings: NodeConfig, *, after_repair: bool) -> _LocalState:
    """Return the node's state once no reconfiguration is pending, and the last transition proof is complete."""
    states, is_reported = _watch_local_state(path, settings), False
    while not (local := next(states)).has_finished(after_repair=after_repair) or local.approved:
        if not is_reported:
            usual = "Waiting for the epoch transition. After a repair it may never complete: add --after-repair"
            for line in [*map(_describe_approved, local.approved)] or [usual]:
                print_error(line)
        is_reported = True
    return local


def check(
    file: Annotated[Path, typer.Argument(help="The change file.")],
    after_repair: AfterRepair = False,
    config: ConfigOption = Path("config.toml"),
    json: JsonFlag = False,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait while validators are absent or behind. Other problems fail at once.")
    ] = False,
) -> None:
    """Check with your node that a reconfiguration is ready.

    New validators must already follow the log, and nothing may be published above the epoch's last height.
    """
    settings = load_config(config)
    change = load_change(file)
    with as_operating():
        if change.change is not None:
            change.decided()
        Rules.of(change.version)
        require_unexpired(change.expires)
        if wait:
            local = _wait_for_passing_problems(change, config, settings, after_repair=after_repair)
        else:
            local = read_local_state(config, settings)
        lasting, passing = list_problems(change, settings, local, after_repair=after_repair)
        if lasting or passing:
            raise UnreadyError(file, [*lasting, *passing])
        warnings = [*_warn_of_old_followers(change, local), *_warn_of_closing(change, local)]
        if json:
            print_json({**change_value(change), "ready": True, "warnings": warnings})
            return
        print_lines([*describe_file(change), *warnings])
    print_line("Ready, according to this node", verdict="pass")


def list_problems(
    change: ChangeFile, settings: NodeConfig, local: _LocalState, *, after_repair: bool = False
) -> tuple[list[str], list[str]]:
    """Return why a reconfiguration is not ready: the problems that somebody must fix, and those that may pass."""
    lasting, passing = [*_find_wrong_epoch(change, local)], list[str]()
    if not lasting:
        lasting = [*_find_foreign_keys(change, settings), *_find_old_rules(change, local)]
        lasting += _find_open_ends(change, local)
        passing += _find_missing(change, local)
    if not (local.has_transition_proof or after_repair):
        passing.append(
            "the last epoch transition proof is not complete yet: light clients could not follow a second change"
        )
    return lasting, passing


def _find_foreign_keys(change: ChangeFile, settings: NodeConfig) -> Iterator[str]:
    """Report new keys that a change assigns to this member but that its node lacks.

    No other node can detect that (Y3).
    """
    name, folder = settings.name, settings.keys
    member = change.following.member(name)
    if member is None:
        return
    new = {MEMBER_KEYS[place]: member.key_fields[place] for place in list_new_keys(member, change.present.member(name))}
    new.pop(Purpose.GOVERNANCE, None)  # it is stored offline
    places = folder if settings.checkpoint_keys is None else f"{folder} or its token"
    if foreign := [purpose.value for purpose, key in new.items() if not _has_key(settings, purpose, key)]:
        yield (
            f"the change gives {name} keys that are not in {places} ({', '.join(foreign)}): warn the others not "
            "to approve it"
        )


def _has_key(settings: NodeConfig, purpose: Purpose, public: bytes | None) -> bool:
    if settings.checkpoint_keys is None or purpose not in CHECKPOINT_KEYS or public is None:
        return find_key(settings.keys, purpose, settings.name, public) is not None
    if find_optional_key(settings.keys, purpose, settings.name, public) is not None:
        return True
    with open_token(parse_token_uri(settings.checkpoint_keys), locate_node_record(settings.data)) as token:
        return token.find_public(settings.name, public) is not None


def _find_wrong_epoch(change: ChangeFile, local: _LocalState) -> Iterator[str]:
    if change.present != local.epoch.members:
        yield (
            f"the change ends epoch {change.present.epoch} of {change.founded.network}, but this node is in another "
            "epoch or network"
        )
    elif change.version < local.epoch.rules:
        yield f"the change would downgrade the rules from version {local.epoch.rules} to {change.version}"


def _find_missing(change: ChangeFile, local: _LocalState) -> Iterator[str]:
    """Report new validators that do not follow the log yet, and more absences than the next epoch tolerates (Y3).

    A new validator that is still recovering counts as absent: it has no token, so it enters the epoch as lost (Y10).
    """
    own = {"connected": True, "height": local.status["height"], "standing": local.ending["standing"]}
    peers = {peer["name"]: peer for peer in local.status["peers"]} | {local.status["name"]: own}
    least = local.status["height"] - (0 if change.change else _BEHIND_MAX)
    away = list[str]()
    for member in change.following.validators:
        peer = peers.get(member.name)
        if peer and peer["connected"] and (peer["height"] or 0) >= least:
            if peer["standing"] == "lost" and change.present.index_of(member.name) is None:
                away.append(member.name)
        elif _is_new(member, change.present.member(member.name)):
            state = "not connected" if peer is None or not peer["connected"] else f"at height {peer['height']}"
            yield f"{member.name} is new and {state}: it must catch up with the log first"
        else:
            away.append(member.name)
    if len(away) > change.following.faults:
        why = "they are offline, behind or still recovering"
        yield f"{', '.join(away)} would not vote, and only {change.following.faults} may fail: {why}"


def _is_new(member: Member, before: Member | None) -> bool:
    """Return whether a validator is new, or has a new vote or network key."""
    return before is None or (before.vote_key, before.network_key) != (member.vote_key, member.network_key)


def _find_old_rules(change: ChangeFile, local: _LocalState) -> Iterator[str]:
    """Report validators of the next epoch whose software does not support its version of the rules (Y3)."""
    for name in _list_outdated(change, local):
        if change.following.index_of(name) is not None:
            yield f"the software of {name} does not support rules version {change.version}: it must be upgraded"


def _warn_of_old_followers(change: ChangeFile, local: _LocalState) -> Iterator[str]:
    """Warn of authors and observers whose outdated nodes will fall behind. They do not block the change."""
    for name in _list_outdated(change, local):
        if change.following.index_of(name) is None:
            fact = f"The software of {name} does not support rules version {change.version}"
            yield f"{fact}: its node and its submissions stall until it is upgraded"


def _warn_of_closing(change: ChangeFile, local: _LocalState) -> Iterator[str]:
    """Warn of validators that would not vote for a change that needs no closing. The file may yet be used for one."""
    standings = {peer["name"]: peer["standing"] for peer in local.status["peers"]}
    standings[local.status["name"]] = local.ending["standing"]
    names = [member.name for member in change.present.validators if standings.get(member.name) in ("drains", "closed")]
    if names and change.expires is not None:
        yield f"The change may have to wait, because these have stopped appending: {', '.join(names)}. {NO_VOTES}"


def _list_outdated(change: ChangeFile, local: _LocalState) -> Iterator[str]:
    """Yield the next epoch's members whose software is known not to support its newer version of the rules."""
    if change.version <= local.epoch.rules:
        return
    peers = {peer["name"]: peer.get("rules") for peer in local.status["peers"]}
    for member in change.following.members:
        known = peers.get(member.name)
        if known is not None and not known[0] <= change.version <= known[1]:
            yield member.name


def _find_open_ends(change: ChangeFile, local: _LocalState) -> Iterator[str]:
    """Report heights past the epoch's agreed end, or a change without this node's latest epoch closing (Y6, Y10)."""
    if change.change is None:
        return
    size = change.run[-1].size if change.run else 0
    if not change.change.by_copies and local.size > size:
        yield (
            f"the published log size is {local.size}, but the epoch would end at {size}: a closing statement is missing"
        )
    name = local.status["name"]
    if change.present.index_of(name) is None:
        return
    if local.ending["closing"] is None:
        yield f"{name} has not closed the epoch: glasslog network change close"
        return
    closing, tip = decode_closing(b64decode(local.ending["closing"])), change.run[-1:]
    view = tip[0].view if tip and tip[0].epoch == change.present.epoch else 0
    if change.adopted is not None:
        view = change.adopted.proposal.view
    if not change.needs(closing):
        return
    if (name, closing.token) not in change.change.tokens and not change.is_overridden:
        yield f"the change lacks the current closing statement of {name}: {ADD_STATEMENT}"
    elif closing.certificate is not None and closing.certificate.view > view and not change.change.by_copies:
        fact = (
            f"{name} has a certified height in view {closing.certificate.view}, but the epoch would end in view {view}"
        )
        yield f"{fact}: close the epoch again for a new statement, and {ADD_STATEMENT}"


def status(
    json: JsonFlag = False,
    after_repair: AfterRepair = False,
    config: ConfigOption = Path("config.toml"),
    wait: Annotated[bool, typer.Option("--wait", help="Wait until the epoch transition is complete.")] = False,
    destroy_old_keys: Annotated[
        bool, typer.Option("--destroy-old-keys", help="Overwrite and delete the old keys in the node's key folder.")
    ] = False,
) -> None:
    """Show the progress of the epoch transition, each peer's state, and the old keys to destroy."""
    settings = load_config(config)
    local = (
        _wait_for_transition(config, settings, after_repair=after_repair)
        if wait
        else read_local_state(config, settings)
    )
    is_over = local.has_transition_proof or after_repair
    old, destroyed = _list_old_keys(settings, local) if is_over else [], list[Path]()
    if destroy_old_keys:
        if not local.has_finished(after_repair=after_repair):
            refuse("CHANGE-17", "no key was destroyed, because the epoch transition is not complete")
        old, destroyed = [], [path for path in old if destroy(path)]
    if json:
        value = {"epoch": local.epoch.members.epoch, "rules": local.epoch.rules, "standing": local.ending["standing"]}
        value |= {"closed": local.ending["closing"] is not None, "change": local.ending["change"]}
        value |= {
            "approved": local.approved,
            "handover": local.has_transition_proof,
            "destroy": [str(path) for path in old],
            "destroyed": [str(path) for path in destroyed],
            "peers": local.status["peers"],
            "independence": local.epoch.members.independence.to_value(),
        }
        print_json(value)
        return
    members = local.epoch.members
    rules = f"rules version {local.epoch.rules}"
    print_line(f"Epoch {members.epoch}: {count_validators(members)}, a quorum of {members.quorum}, {rules}")
    print_lines(filter(None, [members.independence.caution]))
    standing = _STANDINGS[local.ending["standing"]] if members.member(settings.name) else "is not a member"
    print_line(f"{settings.name} {standing}, at height {local.status['height']}")
    print_lines(local.status["why"])
    if local.ending["change"] is not None:
        fingerprint = format_fingerprint(bytes.fromhex(local.ending["change"]))
        print_line(f"A reconfiguration is pending until this node has caught up: {fingerprint}")
    print_lines(map(_describe_approved, local.approved))
    if not local.has_transition_proof:
        print_line(
            "The last epoch transition proof is not complete. Until it is, keep the old keys, and keep former "
            "members' nodes running"
        )
        print_line("After a repair it may never complete: use --after-repair to list the old keys")
    print_lines(map(describe_peer, local.status["peers"]))
    for path in old:
        print_line(f"Destroy this old key, and every copy of it: {path}")
    for path in destroyed:
        print_line(f"Destroyed {path}")
    if destroy_old_keys:
        print_line("Next: destroy every copy of these keys" if destroyed else "This node has no old keys to destroy")
    if destroy_old_keys and settings.checkpoint_keys is not None:
        print_line("Keys in a token are not destroyed: delete those that you have replaced with the token's own tool")
    if is_over and _has_old_governance_key(settings.name, local):
        print_line(f"Your governance key of epoch {members.epoch - 1} is no longer valid: destroy its offline copies")


_STANDINGS = {
    "votes": "is active",
    "drains": "has stopped appending, and closes the epoch once a quorum has stopped too",
    "closed": "has closed the epoch, or halted",
    "lost": "lost its state and is recovering",
}


def _describe_approved(approved: Mapping[str, Any]) -> str:
    fingerprint = format_fingerprint(bytes.fromhex(approved["fingerprint"]))
    return f"The reconfiguration {fingerprint} is approved until {approved['expires']}, and {describe_wait(approved)}"


def _has_old_governance_key(name: str, local: _LocalState) -> bool:
    """Return whether the last reconfiguration replaced or removed the institute's governance key."""
    member = local.epoch.members.member(name)
    old = None if local.before is None else local.before.governance_key
    return old is not None and (member is None or member.governance_key != old)


def _list_old_keys(settings: NodeConfig, local: _LocalState) -> list[Path]:
    """Return the key files that a complete epoch transition proof makes obsolete (Y11), except a new member's."""
    members = local.epoch.members
    member = members.member(settings.name)
    if members.epoch == 1:
        return []
    ahead = settings.keys / f"epoch-{members.epoch + 1}"
    public_keys = {
        key_path(folder, purpose): signing_key(read_key(folder, purpose, settings.name)).public
        for folder in list_folders(settings.keys)
        for purpose in MEMBER_KEYS
        if folder != ahead and key_path(folder, purpose).exists()
    }
    return [
        path for path, key in public_keys.items() if (key not in member.key_fields if member else key in local.logged)
    ]
