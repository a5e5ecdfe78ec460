"""Load and validate a node's TOML configuration, reporting all errors at once.

Relative paths are relative to the file. A node's role comes from the membership, not from the configuration. No setting
may affect what a replica computes; such limits are in ``glasslog.limits``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, ValidationError
from pydantic_core import ErrorDetails

from glasslog_host.errors import OperatingError
from glasslog_host.node_address import UNIX_PREFIX, anchor_bind, is_loopback, read_config, split_address
from glasslog_store.witness_config import Name, Section, Witnessing

UNIX_PATH_BYTES_MAX = 100  # sun_path holds 108 bytes on Linux, 104 on the BSDs, with its final zero


@dataclass(frozen=True, slots=True)
class Problem:
    """A configuration error: its code, the key's dotted path and a description."""

    code: str
    where: str
    fact: str

    def __str__(self) -> str:
        return f"{self.code} {self.where}: {self.fact}"


class InvalidConfigError(OperatingError):
    """All errors in one configuration file. ``problems`` is never empty."""

    def __init__(self, path: Path, problems: Sequence[Problem]) -> None:
        first = problems[0]
        more = f" (and {len(problems) - 1} more)" if len(problems) > 1 else ""
        super().__init__(first.code, f"{first.where}: {first.fact}{more}", f"correct {path}")
        self.path = path
        self.problems = tuple(problems)


def _check_address(value: str) -> str:
    split_address(value)
    return value


def _check_bind(value: str) -> str:
    if not value.startswith(UNIX_PREFIX):
        return _check_address(value)
    path = value[len(UNIX_PREFIX) :]
    if not path or "\0" in path or len(path.encode("utf-8", "surrogatepass")) > UNIX_PATH_BYTES_MAX:
        raise ValueError("a Unix socket path must have 1 to 100 bytes")
    return value


def _check_public(value: str) -> str:
    if not re.fullmatch(r"[0-9a-f]{64}", value):
        raise ValueError("a network key must have 64 hexadecimal digits")
    return value


Address = Annotated[str, AfterValidator(_check_address)]
Bind = Annotated[str, AfterValidator(_check_bind)]
PublicKey = Annotated[str, AfterValidator(_check_public)]
Millis = Annotated[int, Field(ge=1, le=600_000)]


class Network(Section):
    """Peer-to-peer settings."""

    listen: Address = Field(description="the address on which this node accepts peers")
    peers: dict[Name, Address] = Field(
        default_factory=dict, description="other members' addresses; a member that is not listed is not dialled"
    )
    keys: dict[Name, PublicKey] = Field(
        default_factory=dict,
        description="network keys of peers that are not members yet, by name",
    )


class Http(Section):
    """Settings of the private HTTP API and the public read-only one."""

    bind: Bind = Field(description="the private API, for your own clients, status and metrics")
    token_file: str = Field(default="token", description="the file with the bearer token for writes, mode 0600")
    public_bind: Bind | None = Field(
        default=None, description="the public read-only API, served by `glasslog node serve-public`"
    )
    probe_bind: Bind | None = Field(
        default=None, description="serves only `/health`, `/ready` and `/metrics`, for probes; may be any address"
    )
    allow_remote: bool = Field(default=False, description="allow `bind` to be other than loopback or a Unix socket")
    scitt_without_token: bool = Field(
        default=False, description="let anyone on this machine register SCITT Signed Statements at `/entries`"
    )
    scitt_issuers: str | None = Field(
        default=None, description="file of trusted issuers; `/entries` accepts only statements that they signed"
    )
    body_bytes_max: Annotated[int, Field(ge=1 << 16, le=1 << 28)] = Field(
        default=16 << 20, description="largest request body, in bytes"
    )
    body_timeout_ms: Millis = Field(default=20_000, description="time limit for receiving a request body")
    wait_timeout_ms_max: Millis = Field(default=60_000, description="longest time that one request may wait (`?wait=`)")
    spool_entries_max: Annotated[int, Field(ge=1_000, le=100_000_000)] = Field(
        default=1_000_000, description="refuse a submission with 429 if more entries than this would be pending"
    )


class Explorer(Section):
    """Settings of the web explorer that this node serves. ``node init`` and ``network testnet new`` set both."""

    copies: str | None = Field(
        default=None, description="file listing other copies of the log, which the explorer compares"
    )
    index: bool = Field(default=False, description="maintain the explorer's search index; a validator also attests it")


class Log(Section):
    """Settings of the node's logging to standard error."""

    level: Literal["debug", "info", "warning", "error"] = Field(default="info", description="lowest level to log")
    format: Literal["auto", "json", "console"] = Field(
        default="auto", description="JSON lines or readable text; `auto` is `console` on a terminal, otherwise `json`"
    )


class Pacing(Section):
    """Settings for how often proposals and blocks are made, which trade latency for CPU time. Any value is safe."""

    height_interval_ms: Millis = Field(default=125, description="minimum time between this node's proposals under load")
    seal_interval_ms: Millis = Field(
        default=100,
        description="a partial block is closed after at most twice this, or after this per pending block",
    )
    republish_ms: Millis = Field(
        default=2_000, description="rebroadcast an unfinalized block of this node after this long"
    )


class Timers(Section):
    """Consensus timeouts (A6). Any value is safe, but short ones cause needless view changes."""

    delay_ms: Millis = Field(
        default=300,
        description="longest usual message delay; a view waits three times this; a certificate is relayed after it",
    )
    fetch_ms: Millis = Field(default=1_000, description="time allowed for fetching blocks, added to each view timeout")
    view_ms_max: Millis = Field(
        default=30_000, description="upper limit of the view timeout, however many views failed"
    )
    status_ms: Millis = Field(default=2_000, description="how often status is sent to every peer")
    cosign_idle_ms: Millis = Field(
        default=10_000, description="when idle, cosign the same checkpoint again after this long"
    )


class NodeConfig(Section):
    """One node's settings, with every path made absolute."""

    name: Name = Field(description="this member's name in the genesis membership")
    data: Path = Field(
        default=Path("data"), description="the store's folder; the rollback guard and indexes are stored beside it"
    )
    genesis: Path = Field(default=Path("genesis"), description="the network's genesis file")
    keys: Path = Field(default=Path("keys"), description="the folder of this member's keys, mode 0700")
    newcomer: bool = Field(default=False, description="follow the log until a reconfiguration admits this member")
    network: Network
    http: Http
    explorer: Explorer = Field(default_factory=Explorer)
    log: Log = Field(default_factory=Log)
    pacing: Pacing = Field(default_factory=Pacing)
    timers: Timers = Field(default_factory=Timers)
    witnessing: Witnessing = Field(default_factory=Witnessing)

    @property
    def token_path(self) -> Path:
        """The bearer token's file."""
        return Path(self.http.token_file)

    @property
    def witnessed(self) -> Path:
        """The folder of witnessed checkpoints, next to the store."""
        return self.data.with_name(self.data.name + ".witnessed")

    @property
    def site(self) -> Path:
        """The folder of the explorer's search index, next to the store."""
        return self.data.with_name(self.data.name + ".site")


class _WitnessingFile(BaseModel):
    model_config = ConfigDict(extra="ignore", strict=True)

    witnessing: Witnessing


def load_config(path: Path) -> NodeConfig:
    """Read a configuration file.

    Raises:
        OperatingError: FILE-01 no such file, FILE-09 too large, CONFIG-02 not TOML.
        InvalidConfigError: all other errors, together.
    """
    return parse_config(read_config(path), path)


def load_witnessing(path: Path) -> Witnessing:
    """Read only the ``[witnessing]`` table of a configuration file.

    Raises:
        OperatingError: as ``load_config``.
    """
    try:
        return _WitnessingFile.model_validate(read_config(path)).witnessing
    except ValidationError as e:
        raise InvalidConfigError(path, [_problem(detail) for detail in e.errors()]) from None


def parse_config(table: Mapping[str, Any], path: Path) -> NodeConfig:
    """Validate a parsed TOML configuration. ``path`` is its file, the base of relative paths and named in errors.

    Raises:
        InvalidConfigError: all problems, in the order of their paths.
    """
    base = path.absolute().parent
    rooted = _root_paths(table, base)
    try:
        config = NodeConfig.model_validate(rooted)
    except ValidationError as e:
        problems = sorted((_problem(detail) for detail in e.errors()), key=lambda p: (p.where, p.code))
        raise InvalidConfigError(path, problems) from None
    if problems := list(_contradictions(config)):
        raise InvalidConfigError(path, problems)
    return config


def _root_paths(table: Mapping[str, Any], base: Path) -> dict[str, Any]:
    """Make all paths absolute, defaults included. Values that are not strings are left for pydantic to reject."""
    rooted = dict(table)
    for key, default in (("data", "data"), ("genesis", "genesis"), ("keys", "keys")):
        value = rooted.get(key, default)
        if isinstance(value, str):
            rooted[key] = base / value
    http = rooted.get("http")
    if isinstance(http, dict):
        section: dict[str, Any] = dict(http)  # pyright: ignore[reportUnknownArgumentType] - TOML; pydantic validates it
        token = section.get("token_file", "token")
        if isinstance(token, str):
            section["token_file"] = str(base / token)
        if isinstance(issuers := section.get("scitt_issuers"), str):
            section["scitt_issuers"] = str(base / issuers)
        for key in ("bind", "public_bind", "probe_bind"):
            bind = section.get(key)
            if isinstance(bind, str):
                section[key] = anchor_bind(bind, base)
        rooted["http"] = section
    explorer = rooted.get("explorer")
    if isinstance(explorer, dict):
        section = dict(explorer)  # pyright: ignore[reportUnknownArgumentType] - as above
        if isinstance(copies := section.get("copies"), str):
            section["copies"] = str(base / copies)
        rooted["explorer"] = section
    return rooted


def _contradictions(config: NodeConfig) -> Iterator[Problem]:
    if not config.http.allow_remote and not is_loopback(config.http.bind):
        fact = (
            "not loopback: anyone who can reach it can read, and submit with the token; set allow_remote to accept this"
        )
        yield Problem("CONFIG-06", "http.bind", fact)
    if config.http.scitt_without_token and not is_loopback(config.http.bind):
        fact = "http.bind is not loopback, so anyone who can reach it could write to the log without the token"
        yield Problem("CONFIG-06", "http.scitt_without_token", fact)
    if config.http.public_bind == config.http.bind:
        yield Problem("CONFIG-06", "http.public_bind", "the same as http.bind; the public API needs its own address")
    if config.http.probe_bind in (config.http.bind, config.network.listen, config.http.public_bind or ""):
        yield Problem("CONFIG-06", "http.probe_bind", "another setting has the same address; probes need their own")
    if config.name in config.network.peers:
        yield Problem("CONFIG-06", f"network.peers.{config.name}", "this is the node itself, not a peer")
    if config.network.listen == config.http.bind:
        yield Problem("CONFIG-06", "http.bind", "the same as network.listen; peers and HTTP need one port each")
    seen: dict[str, str] = {}
    for peer, address in config.network.peers.items():
        other = seen.setdefault(address, peer)
        if other != peer:
            yield Problem("CONFIG-06", f"network.peers.{peer}", f"the same address as {other}")
    if config.timers.view_ms_max < config.timers.fetch_ms + 3 * config.timers.delay_ms:
        yield Problem("CONFIG-06", "timers.view_ms_max", "less than the initial view timeout, fetch_ms + 3 * delay_ms")


def _problem(detail: ErrorDetails) -> Problem:
    where = ".".join(str(part) for part in detail["loc"] if part != "[key]")
    match detail["type"]:
        case "missing":
            return Problem("CONFIG-03", where, "is missing")
        case "extra_forbidden":
            return Problem("CONFIG-04", where, f"unknown key{_suggestion(detail['loc'])}")
        case _:
            message = str(detail.get("ctx", {}).get("error") or detail["msg"])
            return Problem(
                "CONFIG-05", where, f"{message[:1].lower()}{message[1:]} (it is {_format_value(detail['input'])})"
            )


def _suggestion(loc: tuple[int | str, ...]) -> str:
    """Suggest the valid key that is closest to an unknown one."""
    known = _fields_at(loc[:-1])
    if not known:
        return ""
    near = get_close_matches(str(loc[-1]), known, n=1, cutoff=0.6)
    return f"; did you mean {near[0]!r}?" if near else f"; known here: {', '.join(sorted(known))}"


def _fields_at(loc: tuple[int | str, ...]) -> list[str]:
    model: type[BaseModel] = NodeConfig
    for part in loc:
        inner = model.model_fields[str(part)].annotation
        if not isinstance(inner, type) or not issubclass(inner, BaseModel):
            return []
        model = inner
    return list(model.model_fields)


def _format_value(value: object) -> str:
    try:
        text = repr(value)
    except ValueError:  # repr() rejects integers of over 4,300 digits, which TOML can give in hexadecimal
        return "a number with thousands of digits"
    return text if len(text) <= 60 else f"{text[:57]}..."
