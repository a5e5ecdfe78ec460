"""Log a node's withholding notice, and wait until the node has carried it out (withholding.md, WH2 and WH9)."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import closing
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from glasslog.claims.index.stub_description import make_stub
from glasslog.claims.index.typed_attestation import read_entry
from glasslog.crypto.tiles import split_entries
from glasslog.encoding.statement import encode_statement, to_json
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import STATEMENT_START
from glasslog.ledger.stub import STUB_START, Stub, read_stub
from glasslog.withholding.notices import NOTICE_MARK, Action, Notice, make_notice, read_notice
from glasslog_cli.node.client import NodeClient, connect_admin, is_unsent
from glasslog_host.advice import remove_waivers
from glasslog_host.errors import OperatingError, TemporaryError, refuse
from glasslog_host.files.genesis_file import load_genesis
from glasslog_host.http.client_errors import NO_ANSWER, ClientError
from glasslog_node.config import load_config
from glasslog_store.followed_store import FollowedStore
from glasslog_store.leaf_replacement import check_replaceable
from glasslog_store.store import Store

_POLL_SECONDS = 0.2
_PROBLEM_SECONDS = 8.0  # longer than the node waits before it first tries again
_WORK_SECONDS = 60.0  # by then a node that answers has begun to rewrite its store, or found no peer with the entry


class Target(NamedTuple):
    """The entry in question. ``statement`` is its JSON, unless the store has only its stub."""

    title: str
    stub: Stub
    statement: str | None
    is_only_copy: bool


class Outcome(NamedTuple):
    """The log index of the notice, and the folders of earlier stores."""

    notice: int
    set_aside: list[Path]


def carry_out(config: Path, index: int, reference: str, confirm: Callable[[Target], None], *, lift: bool) -> Outcome:
    """Withhold an entry or lift its order. ``confirm`` is called before a notice is logged, and raises to stop.

    Raises:
        OperatingError: WITHHOLD-nn; the node cannot be reached, or refuses the notice.
    """
    settings = load_config(config)
    action: Action = "lift" if lift else "withhold"
    genesis = load_genesis(settings.genesis).leaves
    with connect_admin(config) as node, closing(FollowedStore(settings.data, genesis, follows=True)) as followed:
        with followed.read() as store:
            _require_author(store, settings.name)
            target = _read_target(store, index)
            last = _find_last_notice(store, settings.name, index)
            order = store.orders.read().get(index)
            if lift and last is None and order is None:
                refuse("WITHHOLD-02", f"this node has never withheld entry {index}", "check the index")
            if not lift:
                _refuse_needed_notice(store, settings.name, index)
            if (target.statement is None) == lift:
                check_replaceable(store, [index])
        # An order outlasts its notice, if that was lost in a restore or is withheld itself.
        if last is not None and last.says.action == action and (order is None or order.notice <= last.at):
            notice = last.at
        else:
            statement = _encode_notice(action, index, target.stub, reference)
            node.request_json("/v1/status")  # fail before the question if the node does not run
            confirm(target)
            notice = _log_notice(node, statement, after=0 if last is None else last.at)
        _await_rewrite(node, followed, index, lift=lift)
    return Outcome(notice, sorted(settings.data.glob("damaged-*")))


def _require_author(store: Store, name: str) -> None:
    member = store.epochs()[-1].members.member(name)
    if member is None or member.author_key is None:
        fact = f"{name} is not an author of this log, so it cannot log a notice"
        refuse("WITHHOLD-02", fact, "ask the consortium to make it an author first")


def _refuse_needed_notice(store: Store, name: str, index: int) -> None:
    """Keep the notices on which this node's orders and stubs rest. Without them, no reader would trust its copy."""
    notice = read_notice(index, store.entry(index) or b"")
    if notice is None:
        return
    order = store.orders.read().get(notice.says.index)
    if notice.author == name or (order is not None and notice.describes(notice.says.index, order.stub)):
        fact = f"entry {index} is a notice about entry {notice.says.index}, and this node's copy of the log needs it"
        refuse("WITHHOLD-02", fact, f"if the order concerns that entry, give the index {notice.says.index}")


def _encode_notice(action: Action, index: int, stub: Stub, reference: str) -> bytes:
    step = "give the order's case number with --reference"
    if not reference.strip():
        refuse("WITHHOLD-02", "the reference is empty", step)
    try:
        return encode_statement(make_notice(action, index, stub, reference))
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, step) from error


def _read_target(store: Store, index: int) -> Target:
    leaf = store.entry(index)
    if leaf is None:
        refuse("WITHHOLD-02", f"there is no entry {index}: the log has {store.size:,} items")
    place = store.locate(index)
    if place is None or place.ref is None or not leaf.startswith((STATEMENT_START, STUB_START)):
        refuse("WITHHOLD-02", f"the item at log index {index} is not an attestation, and only those can be withheld")
    stub = read_stub(leaf)
    statement = None if stub is not None else to_json(read_entry(leaf)[2])
    is_only_copy = len(store.epochs()[-1].members.members) == 1
    return Target(
        f"entry {index} by {place.ref.author}", stub or make_stub(leaf, store.genesis_hash), statement, is_only_copy
    )


def _find_last_notice(store: Store, name: str, index: int) -> Notice | None:
    """Return the member's last notice that withholds an entry or lifts that."""
    for block in store.blocks_of(name):
        if block.start < index:
            break
        span = next(store.spans(block.start, block.stop))
        if NOTICE_MARK not in span.bundle:
            continue
        for at, leaf in reversed(list(enumerate(split_entries(span.bundle), span.first_index))):
            notice = read_notice(at, leaf)
            if notice is not None and notice.says.index == index and notice.says.action != "confirm":
                return notice
    return None


def _log_notice(node: NodeClient, statement: bytes, after: int) -> int:
    """Submit a notice, and return its log index once it is published. The key differs after each lifted order."""
    key = f"withholding-{sha256(statement + after.to_bytes(8)).hexdigest()[:48]}"
    try:
        node.submit(statement, "application/cbor-seq", key)
    except ClientError as error:
        if error.code.startswith("GATE-"):
            fact = remove_waivers(error.fact)
            raise OperatingError(error.code, fact, "give a reference without it, such as the case number") from error
        raise
    try:
        return int(node.wait_published(key)["runs"][0]["index"])
    except ClientError as error:
        _advise_repeating(error)
        raise


def _advise_repeating(error: ClientError) -> None:
    """Say that the node has accepted the notice, because it carries that out whenever it runs again."""
    error.reword(
        lambda fact: f"the node has accepted the notice, but then: {fact}",
        lambda step: f"{step}; then run this command again",
    )


def _await_rewrite(node: NodeClient, followed: FollowedStore, index: int, *, lift: bool) -> None:
    """Wait until the store has the stub, or the entry. The node does not answer while it rewrites the store."""
    polls = 0
    while True:
        with followed.read() as store:
            if (store.entry(index) or b"").startswith(STUB_START) != lift:
                return
        try:
            causes = node.request_json("/v1/status")["causes"]
        except ClientError as error:
            if error.code != NO_ANSWER or is_unsent(error):  # otherwise it still listens
                _advise_repeating(error)
                raise
            continue
        polls += 1
        problem = next((cause for cause in causes if cause["code"] == "WITHHOLD-03"), None)
        if problem is not None and polls * _POLL_SECONDS > _PROBLEM_SECONDS:
            refuse("WITHHOLD-03", f"the notice is logged, but {problem['fact']}")
        if polls * _POLL_SECONDS > _WORK_SECONDS:
            cause = "no other copy has supplied the entry yet" if lift else "the node has not erased the entry yet"
            raise TemporaryError("WITHHOLD-06", f"the notice is logged, but {cause}")
        time.sleep(_POLL_SECONDS)
