"""Load and validate a node's TOML configuration, reporting all errors at once.

Relative paths are relative to the file. A node's role comes from the membership, not from the configuration. No setting
may affect what a replica computes; such limits are in ``glasslog.limits``.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from functools import lru_cache
from ipaddress import ip_network
from pathlib import Path
from typing import Annotated, Any, Literal, get_args

from pydantic import AfterValidator, AwareDatetime, BaseModel, ConfigDict, Field, ValidationError
from pydantic_core import ErrorDetails

from glasslog.encoding.codec import is_name
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.http.admin_socket import UNIX_PATH_BYTES_MAX
from glasslog_host.keys.checkpoint_keys import parse_token_uri
from glasslog_host.keys.pkcs11_uri import TokenUri
from glasslog_host.node_address import (
    ADMIN_BIND,
    UNIX_PREFIX,
    anchor_bind,
    is_loopback,
    parse_config_file,
    read_config,
    read_config_file,
    split_address,
)
from glasslog_store.witness_config import Name, Section, Witnessing

TokenScope = Literal["submit", "member", "epoch", "relay", "admit"]
SCOPES: tuple[TokenScope, ...] = get_args(TokenScope)
DEFAULT_TOKEN = "default"  # noqa: S105 - the name of the token in ``http.token_file``
TOKENS_MAX = 1_000
LOOPBACK_NETWORKS = ("127.0.0.0/8", "::1")
_SHOWN_TOKEN_KEYS = {"name", "scopes", "expires", "requests_per_minute"}  # other values may be a misplaced secret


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


def _check_socket(value: str) -> str:
    if not value.startswith(UNIX_PREFIX) or value == UNIX_PREFIX or "\0" in value:
        raise ValueError("not unix:PATH")
    return value


def _check_token_name(value: str) -> str:
    if not is_name(value) or value == DEFAULT_TOKEN:
        raise ValueError("a token name has 1 to 63 of a-z, 0-9, '.' and '-', alphanumeric ends, and is not 'default'")
    return value


def _check_hash(value: str) -> str:
    if not re.fullmatch(r"sha256:[0-9a-f]{64}", value):
        raise ValueError("not 'sha256:' and 64 lowercase hexadecimal digits")
    return value


def _check_network(value: str) -> str:
    try:
        ip_network(value, strict=False)
    except ValueError:
        raise ValueError("neither an IP address nor a range such as 10.0.0.0/8") from None
    return value


def _check_token_uri(value: str) -> str:
    try:
        is_absolute = parse_token_uri(value).path("pin-source") == TokenUri.parse(value).path("pin-source")
    except OperatingError as error:
        raise ValueError(error.fact) from None
    if not is_absolute:
        raise ValueError("pin-source is not an absolute path")
    return value


IpNetwork = Annotated[str, AfterValidator(_check_network)]
SocketBind = Annotated[str, AfterValidator(_check_socket)]
TokenName = Annotated[str, AfterValidator(_check_token_name)]
TokenHash = Annotated[str, AfterValidator(_check_hash)]
Address = Annotated[str, AfterValidator(_check_address)]
Bind = Annotated[str, AfterValidator(_check_bind)]
PublicKey = Annotated[str, AfterValidator(_check_public)]
Pkcs11Uri = Annotated[str, AfterValidator(_check_token_uri)]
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


class NamedToken(Section):
    """One bearer token, as ``glasslog node token add`` writes it."""

    name: TokenName = Field(description="the name in the audit log and the metrics")
    hash: TokenHash = Field(description="the SHA-256 of the secret")
    scopes: list[TokenScope] = Field(description="what the token may do")
    expires: AwareDatetime | None = Field(default=None, description="the token is refused from this time on")
    requests_per_minute: Annotated[int, Field(ge=1, le=10_000_000)] | None = Field(
        default=None, description="the rate limit, which is also the largest burst"
    )


class Http(Section):
    """Settings of the private HTTP API and the public read-only one."""

    bind: Bind = Field(description="the private API, for your own clients, status and metrics")
    token_file: str = Field(default="token", description="the file with the default bearer token, mode 0600")
    token_scopes: list[TokenScope] = Field(
        default=["submit"], description="the default token's scopes; `[]` disables the token"
    )
    tokens: list[NamedToken] = Field(default_factory=list[NamedToken], description="named bearer tokens")
    named_tokens_file: str | None = Field(default=None, description="a file with further `[[http.tokens]]` tables")
    admin_bind: SocketBind = Field(
        default=ADMIN_BIND, description="the admin socket, mode 0600, which alone serves epoch and admission routes"
    )
    audit_log: str | None = Field(
        default=None, description="the audit log's folder; if unset, `data` with `.audit` added"
    )
    audit_bytes_max: Annotated[int, Field(ge=1 << 16, le=1 << 40)] = Field(
        default=32 << 20, description="the size at which each file of the audit log is rotated"
    )
    public_bind: Bind | None = Field(
        default=None, description="the public read-only API, served by `glasslog node serve-public`"
    )
    relay: bool = Field(
        default=False, description="sponsor publishers: admit them, and relay for them at `public_bind`"
    )
    trusted_proxies: list[IpNetwork] = Field(
        default=list(LOOPBACK_NETWORKS),
        description="addresses or ranges of reverse proxies whose `X-Forwarded-For` the relay's rate limit believes",
    )
    probe_bind: Bind | None = Field(
        default=None, description="serves only `/health`, `/ready` and `/metrics`, for probes; may be any address"
    )
    allow_remote: bool = Field(default=False, description="allow `bind` to be other than loopback or a Unix socket")
    scitt_without_token: bool = Field(
        default=False, description="let anyone on this machine register SCITT Signed Statements at `/entries`"
    )
    scitt_draft: Literal[10, 11] = Field(
        default=10, description="the SCRAPI draft whose statuses a pending entry gets: 303 and 302, or 202 and 204"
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
    bytes_per_day: Annotated[int, Field(ge=0, le=1 << 50)] | None = Field(
        default=None,
        description="refuse a submission with 429 if your clients' attestations would exceed this size in a day (UTC); "
        "withdrawals and compromise notices still pass, and publishers have their own quotas",
    )


class Explorer(Section):
    """Settings of the web explorer that this node serves."""

    copies: str | None = Field(
        default=None,
        description="file listing other copies of the log, which the explorer compares; if unset, any file `copies`",
    )
    index: bool = Field(default=True, description="maintain the explorer's search index; a validator also attests it")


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


class Scrub(Section):
    """Settings of the scrub, which reads the whole store to find and repair damage."""

    interval_ms: Annotated[int, Field(ge=1_000, le=366 * 86_400_000)] = Field(
        default=7 * 86_400_000, description="time between the beginnings of two scrubs; the default is a week"
    )


class NodeConfig(Section):
    """One node's settings, with every path made absolute."""

    name: Name = Field(description="this member's name in the genesis membership")
    data: Path = Field(
        default=Path("data"), description="the store's folder; the rollback guard and indexes are stored beside it"
    )
    genesis: Path = Field(default=Path("genesis"), description="the network's genesis file")
    keys: Path = Field(default=Path("keys"), description="the folder of this member's keys, mode 0700")
    checkpoint_keys: Pkcs11Uri | None = Field(
        default=None, description="the pkcs11: URI of the token with the log and cosigning keys that are not files"
    )
    newcomer: bool = Field(default=False, description="follow the log until a reconfiguration admits this member")
    on_demand: bool = Field(
        default=False, description="commands start this node while they need it; only for a single operator"
    )
    network: Network
    http: Http
    explorer: Explorer = Field(default_factory=Explorer)
    log: Log = Field(default_factory=Log)
    pacing: Pacing = Field(default_factory=Pacing)
    scrub: Scrub = Field(default_factory=Scrub)
    timers: Timers = Field(default_factory=Timers)
    witnessing: Witnessing = Field(default_factory=Witnessing)

    @property
    def token_path(self) -> Path:
        """The bearer token's file."""
        return Path(self.http.token_file)

    @property
    def audit_folder(self) -> Path:
        """The audit log's folder, by default next to the store."""
        return Path(self.http.audit_log or self.data.with_name(self.data.name + ".audit"))

    @property
    def witnessed(self) -> Path:
        """The folder of witnessed checkpoints, next to the store."""
        return self.data.with_name(self.data.name + ".witnessed")

    @property
    def publishers(self) -> Path:
        """The folder of a sponsor's table of publishers, next to the store."""
        return self.data.with_name(self.data.name + ".publishers")

    @property
    def relay_token(self) -> Path:
        """The file in which a sponsor's node leaves a token for its public process."""
        return self.publishers / "token"

    @property
    def site(self) -> Path:
        """The folder of the explorer's search index, next to the store."""
        return self.data.with_name(self.data.name + ".site")


class _WitnessingFile(BaseModel):
    model_config = ConfigDict(extra="ignore", strict=True)

    witnessing: Witnessing


class _HttpFile(BaseModel):
    model_config = ConfigDict(extra="ignore", strict=True)

    http: Http


class _TokenTables(Section):
    tokens: list[NamedToken] = Field(default_factory=list[NamedToken])


class _TokensFile(Section):
    http: _TokenTables = Field(default_factory=_TokenTables)


def load_http(path: Path) -> Http:
    """Read only the ``[http]`` table of a configuration file. Errors are those of ``load_config``."""
    return _parse_http(read_config_file(path), path.absolute())


@lru_cache(1)  # a running node reads the file up to twice a second
def _parse_http(data: bytes, path: Path) -> Http:
    try:
        return _HttpFile.model_validate(_root_paths(parse_config_file(data, path), path.parent)).http
    except ValidationError as e:
        raise InvalidConfigError(path, [_problem(detail) for detail in e.errors()]) from None


def parse_tokens(table: Mapping[str, Any], path: Path) -> tuple[NamedToken, ...]:
    """Validate a parsed file that has only ``[[http.tokens]]`` tables. Errors are those of ``parse_config``."""
    try:
        return tuple(_TokensFile.model_validate(table).http.tokens)
    except ValidationError as e:
        raise InvalidConfigError(path, [_problem(detail) for detail in e.errors()]) from None


@lru_cache(1)
def _parse_tokens_file(data: bytes, path: Path) -> tuple[NamedToken, ...]:
    return parse_tokens(parse_config_file(data, path), path)


def list_tokens(http: Http) -> tuple[NamedToken, ...]:
    """Return the named tokens of a configuration and of its ``named_tokens_file``.

    Raises:
        OperatingError: as ``load_config``; CONFIG-06, two tokens have the same name or hash, or there are too many.
    """
    tokens = tuple(http.tokens)
    if http.named_tokens_file is not None:
        path = Path(http.named_tokens_file)
        data = read_small(path, 1 << 20, "create it, even empty, or correct http.named_tokens_file")
        tokens += _parse_tokens_file(data, path)
    if len(tokens) > TOKENS_MAX:
        raise OperatingError("CONFIG-06", f"http.tokens: there are more than {TOKENS_MAX}", "revoke some")
    seen = set[str]()
    for token in tokens:
        if token.name in seen or token.hash in seen:
            raise OperatingError("CONFIG-06", f"http.tokens: {token.name} repeats another token's name or hash")
        seen |= {token.name, token.hash}
    return tokens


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
        section: dict[str, Any] = {"admin_bind": ADMIN_BIND, **http}
        token = section.get("token_file", "token")
        if isinstance(token, str):
            section["token_file"] = str(base / token)
        for key in ("scitt_issuers", "named_tokens_file", "audit_log"):
            if isinstance(value := section.get(key), str):
                section[key] = str(base / value)
        for key in ("bind", "public_bind", "probe_bind", "admin_bind"):
            bind = section.get(key)
            if isinstance(bind, str):
                section[key] = anchor_bind(bind, base)
        rooted["http"] = section
    explorer = rooted.get("explorer", {})
    if isinstance(explorer, dict):
        section = dict(explorer)
        if os.path.isfile(base / "copies"):  # noqa: PTH113  raises nothing
            section.setdefault("copies", "copies")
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
    if config.http.admin_bind in (config.http.bind, config.http.public_bind or "", config.http.probe_bind or ""):
        yield Problem(
            "CONFIG-06", "http.admin_bind", "another setting has the same socket; administration needs its own"
        )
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
            is_shown = "tokens" not in detail["loc"] or not _SHOWN_TOKEN_KEYS.isdisjoint(detail["loc"])
            is_shown = is_shown and where != "checkpoint_keys"  # it may have a PIN
            value = f" (it is {_format_value(detail['input'])})" if is_shown else ""
            return Problem("CONFIG-05", where, f"{message[:1].lower()}{message[1:]}{value}")


def _suggestion(loc: tuple[int | str, ...]) -> str:
    """Suggest the valid key that is closest to an unknown one."""
    known = _fields_at(loc[:-1])
    if not known:
        return ""
    near = get_close_matches(str(loc[-1]), known, n=1, cutoff=0.6)
    return f"; did you mean {near[0]!r}?" if near else f"; known here: {', '.join(sorted(known))}"


def _fields_at(loc: tuple[int | str, ...]) -> list[str]:
    if loc[:2] == ("http", "tokens"):
        return list(NamedToken.model_fields)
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
