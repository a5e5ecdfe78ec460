"""What can be known of a node before it runs, or beside it: keys, ports, clock, disk and peers. Nothing is changed."""

from __future__ import annotations

import ctypes
import logging
import os
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

import trio

from glasslog.agreement.durable import Epoch
from glasslog.codes import find_next_step
from glasslog.entry import Member
from glasslog.limits import CLOCK_SKEW_MS_MAX
from glasslog.tiles import TILE_WIDTH
from glasslog_explorer.page import read_copies
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, StoreError, refuse
from glasslog_host.genesis import NetworkGenesis, load_genesis
from glasslog_host.keys import Purpose, key_path, read_token
from glasslog_host.node_address import UNIX_PREFIX, split_address
from glasslog_node.api.app import open_listener
from glasslog_node.changing import read_epochs
from glasslog_node.config import NodeConfig
from glasslog_node.network import no_fastecdsa
from glasslog_node.network.link import DEFAULT_WAITS, Waits
from glasslog_node.network.transport import Endpoint
from glasslog_node.node import check_keys, find_member, list_peer_keys, read_seed
from glasslog_node.scitt.keys import read_signers
from glasslog_store.archive_reader import Archive
from glasslog_store.environment import LOW_BYTES, check_room, free_bytes
from glasslog_store.store import Store

_ARCHIVE_SECONDS = 10.0  # for so long its tiles are read; the others are only looked for
_TIME_ERROR = 5  # what adjtimex returns where nothing keeps the clock
_RENEWED = "if a change has renewed its keys or yours, put a copy from after it in place with `glasslog node restore`"
_OPEN_CODES = ("CLOCK-05", "NET-05")  # nothing here has to be mended first: others or a running node will tell


@dataclass(frozen=True, slots=True)
class Finding:
    """One thing that was looked at. Without a code it is well."""

    what: str
    fact: str
    code: str | None = None
    next_step: str | None = None

    @property
    def is_open(self) -> bool:
        """Whether it may be well: others do not answer yet, or it cannot be told from here."""
        return self.code in _OPEN_CODES


async def check_node(path: Path, config: NodeConfig, status: Mapping[str, Any] | None) -> AsyncIterator[Finding]:
    """Yield what is found, one by one; ``status`` is what the node says of itself if it runs."""
    member: Member | None = None
    epochs: Sequence[Epoch] = ()
    try:
        network, epochs = load_genesis(config.genesis), read_epochs(config)
        member = find_member(config, epochs)
    except OperatingError as error:
        yield _as_finding("genesis", error)
    else:
        role = member.role.name.lower()
        yield Finding("genesis", f"{config.name} ({role}) in {network.genesis.network}, {network.hash.hex()[:16]}…")
        yield (keys := _look("keys", partial(_check_keys, config, member, network)))
        for finding in _name_keys(config, member) if keys.code is None else ():
            yield finding
    yield _look("governance key", partial(_check_governance_key, path, config))
    yield _look("token", partial(_check_token, config))
    if config.explorer.copies is not None:
        yield _look("copies", partial(_check_copies, Path(config.explorer.copies)))
    for finding in _check_ports(config, runs=status is not None):
        yield finding
    yield _look("disk", partial(_check_disk, config.data))
    for finding in _check_archive(config.data):
        yield finding
    yield _look("clock", partial(_check_clock, status))
    if member is not None:
        for finding in await _check_peers(config, member, list_peer_keys(config, epochs), status):
            yield finding


def _look(what: str, look: Callable[[], str]) -> Finding:
    try:
        return Finding(what, look())
    except OperatingError as error:
        return _as_finding(what, error)


def _as_finding(what: str, error: OperatingError) -> Finding:
    return Finding(what, error.fact, error.code, error.next_step)


# --- on this machine --------------------------------------------------------------------------------


def _check_keys(config: NodeConfig, member: Member, network: NetworkGenesis) -> str:
    check_keys(config, member, network)
    return f"those that the log has for {config.name}"


def _name_keys(config: NodeConfig, member: Member) -> Iterator[Finding]:
    """Yield the keys that a compromise-notice can be about, as it names them."""
    if member.author_key is not None:
        yield Finding("author key", f"sha256:{sha256(member.author_key).hexdigest()}")
    for signer in read_signers(config.keys, config.name)[:1]:
        yield Finding("receipt key", f"sha256:{signer.public.kid.hex()}")


def _check_governance_key(path: Path, config: NodeConfig) -> str:
    if key_path(config.keys, Purpose.GOVERNANCE).exists():
        step = spell_command("node", "move-governance-key", Path(f"{config.name}.governance"), config=path)
        refuse("KEY-13", f"it lies in {config.keys}, on the node's machine", f"take it offline: {step}")
    return "not among the node's keys"


def _check_token(config: NodeConfig) -> str:
    read_token(config.token_path)
    return "its owner alone can read it"


def _check_copies(path: Path) -> str:
    return f"{path} names {len(read_copies(path))} for the explorer's page"


def _check_ports(config: NodeConfig, *, runs: bool) -> list[Finding]:
    """Listen for a moment at each address that the node needs, at all of them at once: they may exclude each other."""
    binds = {"network.listen": config.network.listen, "http.bind": config.http.bind}
    if runs:
        return [Finding(what, f"{bind} is held by this node, which runs") for what, bind in binds.items()]
    with ExitStack() as stack:
        return [_look(what, partial(_try_port, bind, stack)) for what, bind in binds.items()]


def _try_port(bind: str, stack: ExitStack) -> str:
    if not bind.startswith(UNIX_PREFIX):
        stack.enter_context(closing(open_listener(bind))).listen()
        return f"{bind} is free"
    folder = Path(bind.removeprefix(UNIX_PREFIX)).parent  # a socket would be a new file
    if not os.access(folder, os.W_OK):
        refuse("HTTP-21", f"cannot make a socket in {folder}")
    return f"a socket can be made in {folder}"


def _check_disk(data: Path) -> str:
    check_room(data)
    free = free_bytes(data)
    if free is None:
        refuse("DISK-01", f"the system does not say how much is free for {data}", "check the path of `data`")
    if free < LOW_BYTES:
        refuse("DISK-01", f"{free >> 20} MiB are free for {data}")
    return f"{free / (1 << 30):,.0f} GiB are free for {data}"


def _check_archive(data: Path) -> list[Finding]:
    """Look at old entries, if any were moved. What is wrong with the store itself was said before."""
    with suppress(StoreError), Store.open(data, readonly=True) as store:
        if store.archive is not None:
            return [_look("archive", partial(_read_archive, store.archive, data))]
    return []


def _read_archive(archive: Archive, data: Path) -> str:
    tiles, read = archive.size // TILE_WIDTH, archive.check(_ARCHIVE_SECONDS)
    fact = f"{archive.folder} has all {tiles} tiles of the leaves below {archive.size}"
    if read == tiles:
        return f"{fact}, and they fit the store's hashes"
    return f"{fact}. The first {read} fit the store's hashes; the others were not read: {spell_command('audit', data)}"


def _check_clock(status: Mapping[str, Any] | None) -> str:
    """Compare with the other validators where the node runs; else ask the system whether anything keeps the clock."""
    ahead = None if status is None else status.get("clock_ms")
    if isinstance(ahead, int):
        if abs(ahead) > CLOCK_SKEW_MS_MAX:
            refuse(
                "CLOCK-01", f"{abs(ahead) / 1000:.0f} s {'ahead of' if ahead > 0 else 'behind'} the validators' clocks"
            )
        return f"within {max(1, round(abs(ahead) / 1000))} s of the validators' clocks"
    if not _is_kept():
        refuse("CLOCK-05", "the system does not say that NTP keeps it")
    return "NTP keeps it, as the system says"


def _is_kept() -> bool:
    """Ask the kernel whether something disciplines its clock. This only reads: the first field, what to set, is 0."""
    try:
        return 0 <= int(ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(512))) < _TIME_ERROR
    except (OSError, AttributeError):  # no such call here
        return False


# --- peers ------------------------------------------------------------------------------------------


async def _check_peers(
    config: NodeConfig, member: Member, keys: Mapping[str, Sequence[bytes]], status: Mapping[str, Any] | None
) -> list[Finding]:
    """Ask all peers at once: each that is silent costs seconds."""
    found = dict[str, Finding]()
    try:
        seed = read_seed(config, Purpose.NETWORK, member.network_key)
    except OperatingError as error:
        fact = "none was asked, for the network key cannot be used"
        return [Finding("peers", fact, error.code, error.next_step)]

    async def ask(name: str, address: str) -> None:
        if name not in keys:
            found[name] = _as_finding(
                name, OperatingError("CONFIG-20", f"network.peers names {name}, who is no member")
            )
        elif status is not None:
            found[name] = _look(name, partial(_read_peer, name, address, status))
        else:
            found[name] = await _greet(seed, name, keys[name][0], Endpoint(*split_address(address)))

    async with trio.open_nursery() as nursery:
        for name, address in config.network.peers.items():
            nursery.start_soon(ask, name, address)
    return [found[name] for name in config.network.peers]


def _read_peer(name: str, address: str, status: Mapping[str, Any]) -> str:
    """Return how the running node stands with a peer."""
    peers: dict[str, dict[str, Any]] = {peer["name"]: peer for peer in status["peers"]}
    peer = peers.get(name, {})
    if not peer.get("connected"):
        refuse("NET-05", peer.get("last_error") or f"no link to {address} yet")
    return f"linked, {address}"


async def _greet(seed: bytes, name: str, key: bytes, endpoint: Endpoint, waits: Waits = DEFAULT_WAITS) -> Finding:
    """Shake hands with a peer as the node would, and leave: so both keys are known to the other side."""
    no_fastecdsa.install()
    from glasslog_node.network.host import MemberHost
    from glasslog_node.network.noise import RefusedError, peer_id_of

    logging.getLogger("libp2p").setLevel(logging.CRITICAL)  # it would say a refusal too, in words of its own

    async def leave(_: object) -> None:
        """Open no link."""

    try:
        await MemberHost(seed, lambda _: True, waits).dial(endpoint, peer_id_of(key), leave)
    except RefusedError as error:
        if str(error).startswith("cannot reach"):
            return _as_finding(name, OperatingError("NET-05", str(error)))
        fact = f"whoever answers at {endpoint} is not {name}, or does not know this node"
        return _as_finding(name, OperatingError("NET-06", fact, f"{find_next_step('NET-06')}; {_RENEWED}"))
    return Finding(name, f"answers at {endpoint} with its key, and takes ours")
