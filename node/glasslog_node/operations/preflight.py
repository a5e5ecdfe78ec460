"""Read-only checks for ``glasslog node check``: keys, ports, clock, disk and peers."""

from __future__ import annotations

import ctypes
import logging
import os
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

import trio

from glasslog.codes import find_next_step
from glasslog.consensus.durable_state import Epoch
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.ledger.entry import Member
from glasslog.limits import CLOCK_SKEW_MS_MAX
from glasslog.rule_versions import NEWEST, Rules
from glasslog_host.errors import OperatingError, StoreError, refuse
from glasslog_host.files.genesis_file import NetworkGenesis, load_genesis
from glasslog_host.keys.key_files import Purpose, key_path
from glasslog_host.node_address import UNIX_PREFIX, split_address
from glasslog_host.shell_commands import format_command, join_words
from glasslog_node.api.app import open_listener
from glasslog_node.api.token_store import load_tokens
from glasslog_node.config import NodeConfig
from glasslog_node.decoder_check import check_decoder
from glasslog_node.later_keys import explain_missing_keys, has_replaced_keys, list_later_seeds
from glasslog_node.network import libp2p_imports
from glasslog_node.network.dialling import DNS_ADVICE, UNRESOLVED, UnreachableError, connect_first, resolve_name
from glasslog_node.network.link import DEFAULT_TIMEOUTS, Timeouts
from glasslog_node.network.transport import Endpoint
from glasslog_node.operations.explorer_site import check_site_files, count_copies
from glasslog_node.operations.lone_validator import check_state
from glasslog_node.operations.reconfiguration import read_epochs, skip_founding
from glasslog_node.operations.token_check import check_token_keys
from glasslog_node.operations.waiting_work import describe_loss, explain_loss
from glasslog_node.repair.scrub_check import find_unrepaired, scrub_store
from glasslog_node.scitt.receipt_keys import read_signers
from glasslog_node.startup import check_keys, find_member, list_peer_keys, read_seed
from glasslog_store.archive_reader import Archive
from glasslog_store.lmdb_environment import LOW_BYTES, check_room, free_bytes
from glasslog_store.store import Store, find_state_loss

_ARCHIVE_SECONDS = 10.0  # time spent verifying tiles; the rest are only checked to exist
_PROBE_SECONDS = 10.0
_TIME_ERROR = 5  # adjtimex's result if the clock is not synchronized
_RENEWED = "if its keys or yours were rotated, restore a backup made after that with `glasslog node restore`"
# Inconclusive rather than failed: the first two need running nodes, and only the clients know if anything is lost.
_INCONCLUSIVE_CODES = ("CLOCK-05", "NET-05", "SUBMIT-15")


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The result of one check, which passed if ``code`` is None."""

    what: str
    fact: str
    code: str | None = None
    next_step: str | None = None

    @property
    def is_open(self) -> bool:
        """True if the check was inconclusive, for example because peers are not running yet."""
        return self.code in _INCONCLUSIVE_CODES


async def check_node(path: Path, config: NodeConfig, status: Mapping[str, Any] | None) -> AsyncIterator[CheckResult]:
    """Run each check and yield its result. ``status`` is the node's own status if it is running."""
    member: Member | None = None
    epochs: Sequence[Epoch] = ()
    try:
        network, epochs = load_genesis(config.genesis), read_epochs(config)
        member = find_member(config, epochs)
    except OperatingError as error:
        yield _as_finding("genesis", error)
    else:
        role = member.role.name.lower()
        yield CheckResult("genesis", f"{config.name} ({role}) in {network.genesis.network}, {network.hash.hex()[:16]}…")
        for finding in _check_waived(path, config, network, epochs[-1]):
            yield finding
        yield _run_check("rules", partial(_check_rules, path, config, epochs[-1]))
        yield (keys := _run_check("keys", partial(_check_keys, config, member, network, epochs[-1])))
        for finding in _list_key_digests(config, member) if keys.code is None else ():
            yield finding
        if config.checkpoint_keys is not None and keys.code is None:
            yield await _check_checkpoint_keys(config, member, network)
    yield _run_check("governance key", partial(_check_governance_key, config))
    yield _run_check("token", partial(_check_token, config))
    if config.explorer.copies is not None:
        yield _run_check("copies", partial(_check_copies, Path(config.explorer.copies)))
    for finding in _check_ports(config, runs=status is not None):
        yield finding
    yield _run_check("disk", partial(_check_disk, config.data))
    for damage in find_unrepaired(config)[:1]:  # a scrub lists all
        yield _as_finding("store", damage)
    for finding in _check_submissions(config.data, member, status):
        yield finding
    for finding in (*_check_archive(config.data), *_check_transitions(config.data), *_check_cbor_library()):
        yield finding
    yield _run_check("clock", partial(_check_clock, status))
    if member is not None:
        for finding in (*await _check_peers(config, member, epochs, status), *_list_unconfigured(config, epochs)):
            yield finding


async def check_by_scrub(config: NodeConfig, status: Mapping[str, Any] | None) -> list[CheckResult]:
    """Scrub the node's store. A running node does that itself."""
    findings = await scrub_store(config, check_site_files, is_by_node=status is not None)
    return [CheckResult("scrub", each) if isinstance(each, str) else _as_finding("scrub", each) for each in findings]


def _run_check(what: str, check: Callable[[], str]) -> CheckResult:
    try:
        return CheckResult(what, check())
    except OperatingError as error:
        return _as_finding(what, error)


def _as_finding(what: str, error: OperatingError) -> CheckResult:
    return CheckResult(what, error.fact, error.code, error.next_step)


# --- on this machine --------------------------------------------------------------------------------


def _check_waived(path: Path, config: NodeConfig, network: NetworkGenesis, epoch: Epoch) -> Iterator[CheckResult]:
    """Yield the label of a log that is no consortium's, and a state loss from which its node cannot recover."""
    if (caution := epoch.members.independence.caution) is not None:
        yield CheckResult("independence", caution)
    try:
        check_state(config, network, path)
    except OperatingError as error:
        yield _as_finding("store", error)


def _check_rules(path: Path, config: NodeConfig, epoch: Epoch) -> str:
    version = skip_founding(config, epoch.members).version
    if version >= NEWEST.version:
        return f"version {version}, the newest"
    risks = ["one author can fill the disk"]
    if epoch.members.independence.operator is None:
        risks = ["one author can fill every node's disk", "one validator can halt the log for hours"]
    if not Rules.of(version).any_statement:
        risks.append("some valid in-toto statements are refused")
    propose = format_command("network", "change", "propose", "-o", "rules.change", node=path)
    step = f"follow the runbook 'Adopt the newest rules', beginning with {propose}"
    return refuse("RULES-02", f"the log has rules version {version}, under which {', and '.join(risks)}", step)


def _check_keys(config: NodeConfig, member: Member, network: NetworkGenesis, epoch: Epoch) -> str:
    check_keys(config, member, network)
    if has_replaced_keys(member, epoch.members):
        if find_state_loss(config.data, network.leaves) is None:
            raise explain_missing_keys(config, epoch.members.epoch)
        return f"they are newer than epoch {epoch.members.epoch}, so the node must catch up before it signs"
    checked = "they" if config.checkpoint_keys is None else "the key files"
    return f"{checked} match the log's keys for {config.name}"


async def _check_checkpoint_keys(config: NodeConfig, member: Member, network: NetworkGenesis) -> CheckResult:
    try:
        return CheckResult("checkpoint keys", await check_token_keys(config, member, network.genesis.network))
    except OperatingError as error:
        return _as_finding("checkpoint keys", error)


def _list_key_digests(config: NodeConfig, member: Member) -> Iterator[CheckResult]:
    """Yield the digests of the node's keys, in the form that a compromise notice uses."""
    if member.author_key is not None:
        yield CheckResult("author key", f"sha256:{sha256(member.author_key).hexdigest()}")
    for signer in read_signers(config.keys, config.name)[:1]:
        yield CheckResult("receipt key", f"sha256:{signer.public.kid.hex()}")


def _check_governance_key(config: NodeConfig) -> str:
    key = key_path(config.keys, Purpose.GOVERNANCE)
    if key.exists():
        folder = f"{config.name}.governance"
        approvals = sorted(config.keys.glob("approved-*"))  # they keep the key from approving two rival changes
        create = join_words(["mkdir", "-m", "700", folder])
        move = join_words(["mv", *map(str, approvals), str(key), folder])
        step = f"move it to a new folder, and take that folder offline: {create} && {move}"
        refuse("KEY-13", f"it is stored in {config.keys}, on the node's machine", step)
    return "not stored with the node's keys"


def _check_token(config: NodeConfig) -> str:
    tokens = load_tokens(config.http)
    default = "the default token is disabled" if tokens.default is None else "readable only by its owner"
    return f"{default}; {len(tokens.named)} named" if tokens.named else default


def _check_copies(path: Path) -> str:
    return f"{path} lists {count_copies(path)} for the explorer"


def _check_ports(config: NodeConfig, *, runs: bool) -> list[CheckResult]:
    """Briefly bind all of the node's addresses at once, because they may conflict with each other."""
    binds = {
        "network.listen": config.network.listen,
        "http.bind": config.http.bind,
        "http.admin_bind": config.http.admin_bind,
    }
    if runs:
        return [CheckResult(what, f"{bind} is in use by this running node") for what, bind in binds.items()]
    with ExitStack() as stack:
        return [_run_check(what, partial(_try_port, bind, stack)) for what, bind in binds.items()]


def _try_port(bind: str, stack: ExitStack) -> str:
    if not bind.startswith(UNIX_PREFIX):
        stack.enter_context(closing(open_listener(bind))).listen()
        return f"{bind} is free"
    folder = Path(bind.removeprefix(UNIX_PREFIX)).parent  # binding would create a file
    if not os.access(folder, os.W_OK):
        refuse("HTTP-21", f"cannot create a socket in {folder}")
    return f"a socket can be created in {folder}"


def _check_disk(data: Path) -> str:
    check_room(data)
    free = free_bytes(data)
    if free is None:
        refuse("DISK-01", f"cannot determine the free space for {data}", "check the path of `data`")
    if free < LOW_BYTES:
        refuse("DISK-01", f"only {free >> 20} MiB are free for {data}")
    return f"{free / (1 << 30):,.0f} GiB are free for {data}"


def _check_submissions(data: Path, member: Member | None, status: Mapping[str, Any] | None) -> Iterator[CheckResult]:
    """Yield what keeps a running node from accepting submissions, and since when it knows all that it accepted."""
    for cause in () if status is None else status["causes"]:
        if cause["code"] == "DISK-07":
            yield CheckResult("files", cause["fact"], cause["code"], cause["next"])
    if member is None or member.author_key is None:
        return
    loss = None
    with suppress(StoreError), Store.open(data, readonly=True) as store:
        loss = store.spool_loss()
    if loss is None:
        return
    recent = next(explain_loss(loss.noticed_ms, time.time_ns() // 1_000_000), None)
    if recent is None:
        yield CheckResult("submissions", describe_loss(loss.noticed_ms))
    else:
        yield CheckResult("submissions", recent.fact, recent.code, recent.next_step)


def _check_archive(data: Path) -> list[CheckResult]:
    """Check the archive, if there is one. Errors in the store itself were already reported."""
    with suppress(StoreError), Store.open(data, readonly=True) as store:
        if store.archive is not None:
            return [_run_check("archive", partial(_read_archive, store.archive, data))]
    return []


def _check_transitions(data: Path) -> list[CheckResult]:
    """List the ended epochs that lack a transition proof. A gap is no failure, because a repair leaves one for good."""
    with suppress(StoreError), Store.open(data, readonly=True) as store:
        ended = range(1, len(store.epochs()))
        gaps = ", ".join(f"epoch {epoch}" for epoch in ended if len(store.handover(epoch)) < 2)
        fact = f"{len(ended)} of {len(ended)} are stored"
        if gaps:
            fact = (
                f"missing for the end of {gaps}. The running node fetches a proof from any peer that has it. "
                "An epoch that a repair ended may have none"
            )
        return [CheckResult("transition proofs", fact)] if ended else []
    return []


def _check_cbor_library() -> list[CheckResult]:
    try:
        check_decoder()
    except OperatingError as error:
        return [_as_finding("cbor2", error)]
    return []


def _read_archive(archive: Archive, data: Path) -> str:
    tiles, read = archive.size // TILE_WIDTH, archive.check(_ARCHIVE_SECONDS)
    fact = f"{archive.folder} has all {tiles} tiles of the leaves below {archive.size}"
    if read == tiles:
        return f"{fact}, and they match the store's hashes"
    audit = format_command("audit", log=data)
    return f"{fact}. The first {read} match the store's hashes; to verify the rest, run {audit}"


def _check_clock(status: Mapping[str, Any] | None) -> str:
    """Compare the clock with the validators' if the node is running; otherwise check that NTP synchronizes it."""
    ahead = None if status is None else status["clock_ms"]
    if isinstance(ahead, int):
        if abs(ahead) > CLOCK_SKEW_MS_MAX:
            refuse(
                "CLOCK-01", f"{abs(ahead) / 1000:.0f} s {'ahead of' if ahead > 0 else 'behind'} the validators' clocks"
            )
        return f"within {max(1, round(abs(ahead) / 1000))} s of the validators' clocks"
    if not _is_clock_synchronized():
        refuse("CLOCK-05", "the system does not report that NTP synchronizes the clock")
    return "synchronized by NTP"


def _is_clock_synchronized() -> bool:
    """Return whether the kernel reports a synchronized clock. The call is read-only, because ``modes`` is 0."""
    try:
        return 0 <= int(ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(512))) < _TIME_ERROR
    except OSError, AttributeError:  # adjtimex is not available
        return False


# --- peers ------------------------------------------------------------------------------------------


def _list_unconfigured(config: NodeConfig, epochs: Sequence[Epoch]) -> Iterator[CheckResult]:
    """Yield the validators that this node cannot dial. That is no failure, because a validator may only dial out."""
    for name in (validator.name for validator in epochs[-1].members.validators):
        if name != config.name and name not in config.network.peers:
            fact = "network.peers has no address for this validator, so they connect only if it dials this node"
            step = f'to dial it, add "{name}" = "HOST:PORT" to [network.peers], and restart the node'
            yield CheckResult(name, f"{fact}; {step}")


async def _check_peers(
    config: NodeConfig, member: Member, epochs: Sequence[Epoch], status: Mapping[str, Any] | None
) -> list[CheckResult]:
    """Check all peers concurrently, because each unreachable one takes seconds."""
    results, keys = dict[str, CheckResult](), list_peer_keys(config, epochs)
    later = list_later_seeds(config, epochs[-1].members.epoch)
    try:
        seed = read_seed(config, Purpose.NETWORK, member.network_key)
    except OperatingError as error:
        fact = "not checked, because the network key is unusable"
        return [CheckResult("peers", fact, error.code, error.next_step)]

    async def ask(name: str, address: str) -> None:
        if name not in keys:
            results[name] = _as_finding(
                name, OperatingError("CONFIG-20", f"network.peers lists {name}, which is not a member")
            )
        elif status is not None:
            results[name] = await _probe(name, address, status)
        else:
            results[name] = await _greet(seed, later, name, keys[name][0], Endpoint(*split_address(address)))

    async with trio.open_nursery() as nursery:
        for name, address in config.network.peers.items():
            nursery.start_soon(ask, name, address)
    return [results[name] for name in config.network.peers]


async def _probe(name: str, address: str, status: Mapping[str, Any]) -> CheckResult:
    """Check the running node's connection to a peer, and the peer's address, because the peer may have dialled in."""
    peers: dict[str, dict[str, Any]] = {peer["name"]: peer for peer in status["peers"]}
    peer = peers.get(name, {})
    if not peer.get("connected"):
        return _report_unreachable(name, peer.get("last_error") or f"not connected to {address} yet")
    # There is no handshake, because the running node already uses this member's key.
    host, port = split_address(address)
    try:
        addresses = await resolve_name(host, DEFAULT_TIMEOUTS.resolve)
    except UnreachableError as error:
        return CheckResult(name, f"it is connected, but this node cannot dial {address}: {error}", "NET-05", DNS_ADVICE)
    with suppress(UnreachableError):
        _, stream = await connect_first(addresses, port, _PROBE_SECONDS)
        async with stream:
            return CheckResult(name, f"connected, {address}")
    step = f"ask {name} for its current address, and correct network.peers; or ask it to admit this node's connections"
    return CheckResult(name, f"it is connected, but nothing answers at {address}", "NET-05", step)


def _report_unreachable(name: str, fact: str) -> CheckResult:
    return _as_finding(
        name, OperatingError("NET-05", fact, DNS_ADVICE if UNRESOLVED in fact else find_next_step("NET-05"))
    )


async def _greet(
    seed: bytes,
    later_seeds: Sequence[bytes],
    name: str,
    key: bytes,
    endpoint: Endpoint,
    waits: Timeouts = DEFAULT_TIMEOUTS,
) -> CheckResult:
    """Complete a handshake with a peer and disconnect, which shows that each side accepts the other's key."""
    libp2p_imports.install()
    from glasslog_node.network.libp2p_host import MemberHost
    from glasslog_node.network.noise import RefusedError, peer_id_of

    logging.getLogger("libp2p").setLevel(logging.CRITICAL)  # it would log the rejection a second time

    async def leave(_: object) -> None:
        """Disconnect without opening a link."""

    try:
        await MemberHost(seed, lambda _: True, waits, later_seeds).dial(endpoint, peer_id_of(key), leave)
    except RefusedError as error:
        if str(error).startswith("cannot reach"):
            return _report_unreachable(name, str(error))
        fact = f"the server at {endpoint} is not {name}, or does not know this node"
        return _as_finding(name, OperatingError("NET-06", fact, f"{find_next_step('NET-06')}; {_RENEWED}"))
    return CheckResult(name, f"reachable at {endpoint}, and both keys are accepted")
