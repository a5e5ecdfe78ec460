"""Create a test network on one machine: keys, genesis, trust policy and node configurations in one folder.

    DIR/genesis   DIR/policy   DIR/copies   DIR/receipt-keys   DIR/addresses.env
    DIR/institute-de.example/{config.toml, token, keys/, data/, data.mark, node.log}
    DIR/institute-de.example.governance/governance.key
    DIR/publishers/publisher-1/

This is only for testing, because one person has every key. Independent institutes bootstrap a real network with the
same functions, by exchanging files (specs/guides/operators/grow-to-a-consortium.md).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from glasslog.encoding.codec import is_name
from glasslog.ledger.entry import Role
from glasslog.limits import HEIGHT_BYTES_MAX, HEIGHT_ENTRIES_MAX, VALIDATORS_MIN
from glasslog.reconfiguration.bootstrap import Card, list_founders
from glasslog.scitt.receipt_keys import format_keyring
from glasslog_api.publishers.creation import create_publisher
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_write
from glasslog_host.files.genesis_file import NetworkGenesis, load_genesis
from glasslog_host.free_ports import find_free_ports
from glasslog_host.shell_commands import format_command
from glasslog_lab.submission.publisher.folder import PublisherFolder
from glasslog_node.config import NodeConfig, load_config
from glasslog_node.operations.bootstrap import (
    MemberDetails,
    NodeSettings,
    create_member,
    create_node,
    make_genesis,
    sign_genesis,
)
from glasslog_node.scitt.receipt_keys import read_signers

JURISDICTIONS = (
    "DE", "FR", "JP", "BR", "KE", "CA", "IN", "KR", "ZA", "AU", "MX", "SE", "SG", "CL", "EG", "NZ",
    "IT", "ES", "NG", "AR", "ID", "NO", "CH", "PL", "TH", "UY", "GH", "FI", "VN", "PT", "MA", "IE",
)  # fmt: skip
ADDRESSES_FILE = "addresses.env"
PUBLISHERS_MAX = 100
RELAYS = 2  # the second is for key changes through another member, and for moves
LABS_MAX = 16  # so that each lab's quota per height still fits a full block


@dataclass(frozen=True, slots=True)
class TestnetNode:
    """One node of a testnet, with its identity and configuration."""

    name: str
    role: Role
    jurisdiction: str
    config_path: Path
    config: NodeConfig

    @property
    def folder(self) -> Path:
        """The node's own folder."""
        return self.config_path.parent


@dataclass(frozen=True, slots=True)
class Testnet:
    """A loaded testnet: its folder, genesis and nodes."""

    folder: Path
    genesis: NetworkGenesis
    nodes: tuple[TestnetNode, ...]

    @property
    def policy_path(self) -> Path:
        """The path of the network's trust policy."""
        return self.folder / "policy"

    @property
    def receipt_keys_path(self) -> Path:
        """The path of the file with each validator's receipt keys."""
        return self.folder / "receipt-keys"

    @property
    def validators(self) -> tuple[TestnetNode, ...]:
        """The validator nodes."""
        return tuple(node for node in self.nodes if node.role is Role.VALIDATOR)

    @property
    def labs(self) -> tuple[TestnetNode, ...]:
        """The nodes of the labs, which only submit attestations."""
        return tuple(node for node in self.nodes if node.role is Role.AUTHOR)

    @property
    def relays(self) -> dict[str, TestnetNode]:
        """The nodes that relay for publishers, by the URL of their public process."""
        return {f"http://{node.config.http.public_bind}": node for node in self.nodes if node.config.http.relay}

    def list_publishers(self) -> list[PublisherFolder]:
        """Return the publishers that were created with the testnet."""
        return [PublisherFolder.read(path) for path in sorted(self.folder.absolute().glob("publishers/publisher-*"))]


@dataclass(frozen=True, slots=True)
class _Plan:
    name: str
    role: Role
    jurisdiction: str
    peer_port: int
    http_port: int


def new_testnet(  # noqa: PLR0913 - the options of a command
    folder: Path,
    *,
    validators: int,
    labs: int,
    time_ms: int,
    network: str = "testnet.example",
    base_port: int | None = None,
    explorer: bool = False,
    publishers: int = 0,
    lab_quota_bytes: int | None = None,
) -> Testnet:
    """Create a testnet in ``folder``, which must be empty or not exist.

    With ``explorer``, the nodes list each other as copies, and maintain and attest a search index. That costs time and
    adds log entries, so benchmarks leave it off. With ``publishers``, the first two validators relay, and the first is
    their sponsor once it runs. Without ``lab_quota_bytes``, the labs share the bytes of one height.

    Raises:
        OperatingError: TESTNET-01 if a count is out of range; TESTNET-02 if the folder is not empty; TESTNET-03 if
            ports are taken; TESTNET-05 for an invalid network name; FILE-08 or KEY-nn if a file cannot be written.
    """
    if not VALIDATORS_MIN <= validators <= 2 * len(JURISDICTIONS) or not 0 <= labs <= LABS_MAX:
        fact = f"{validators} validators and {labs} labs"
        most = f"use --validators {VALIDATORS_MIN} to {2 * len(JURISDICTIONS)} and --labs 0 to {LABS_MAX}"
        raise OperatingError("TESTNET-01", fact, most)
    if not 0 <= publishers <= PUBLISHERS_MAX:
        raise OperatingError("TESTNET-01", f"{publishers} publishers", f"use --publishers 0 to {PUBLISHERS_MAX}")
    if not is_name(network):
        raise OperatingError("TESTNET-05", f"{network!r} is not a valid network name")
    try:
        folder.mkdir(parents=True, exist_ok=True)
        if any(folder.iterdir()):
            raise OperatingError("TESTNET-02", f"{folder} is not empty")
    except OSError as error:
        raise cannot_write(folder, error) from error
    ports = iter(find_free_ports(2 * (validators + labs) + (RELAYS if publishers else 0), base_port))
    plans = [_Plan(*who, next(ports), next(ports)) for who in _list_members(validators, labs)]
    cards = {plan.name: _create_member(folder, plan, labs, lab_quota_bytes, time_ms) for plan in plans}
    genesis = make_genesis(network, [*cards.values()])
    signatures = [
        sign_genesis(genesis, cards, _governance_folder(folder, founder.name))
        for founder in list_founders(genesis.membership)
    ]
    for plan in plans:
        settings = NodeSettings(
            f"127.0.0.1:{plan.peer_port}", f"127.0.0.1:{plan.http_port}", shared="..", explorer=explorer
        )
        create_node(folder / plan.name, genesis, cards, signatures, settings)
    receipt_keys = {
        node.name: [signer.public for signer in read_signers(folder / node.name / "keys", node.name)]
        for node in genesis.membership.validators
    }
    (folder / "receipt-keys").write_bytes(format_keyring(receipt_keys))
    _create_publishers(folder, genesis, dict(zip(cards, ports, strict=False)), publishers)
    testnet = load_testnet(folder)
    _write_addresses(testnet)
    return testnet


def _write_addresses(testnet: Testnet) -> None:
    """Write the nodes' and relays' URLs as shell variables, such as LAB_1_URL and INSTITUTE_DE_RELAY."""
    addresses = [(node, "URL", f"http://{node.config.http.bind}") for node in testnet.nodes]
    addresses += [(node, "RELAY", url) for url, node in testnet.relays.items()]
    lines = [f"{node.name.partition('.')[0].replace('-', '_').upper()}_{kind}={url}\n" for node, kind, url in addresses]
    (testnet.folder / ADDRESSES_FILE).write_text("".join(lines), encoding="utf-8")


def _create_publishers(folder: Path, genesis: NetworkGenesis, relays: dict[str, int], count: int) -> None:
    """Let members relay on these ports, and create publishers that ask the first of them for admission."""
    for name, port in relays.items():
        with (folder / name / "config.toml").open("a", encoding="utf-8") as config:  # it ends with the table [http]
            config.write(f'public_bind = "127.0.0.1:{port}"\nrelay = true\n')
    for number in range(1, count + 1):
        (sponsor, port), label = next(iter(relays.items())), f"publisher-{number}"
        create_publisher(folder / "publishers" / label, f"{label}@{sponsor}", genesis.hash, f"http://127.0.0.1:{port}")


def load_testnet(folder: Path) -> Testnet:
    """Load a testnet from its folder.

    Raises:
        OperatingError: TESTNET-04 if there is none; or if its genesis or a configuration is invalid.
    """
    if not (folder / "genesis").is_file():
        fact = f"there is no testnet in {folder}"
        free = not folder.exists() or (folder.is_dir() and not any(folder.iterdir()))
        step = (
            format_command("network", "testnet", "new", folder)
            if free
            else "name a folder that `glasslog network testnet new` created"
        )
        raise OperatingError("TESTNET-04", fact, step)
    genesis = load_genesis(folder / "genesis")
    nodes: list[TestnetNode] = []
    for member in genesis.membership.members:
        path = folder / member.name / "config.toml"
        nodes.append(TestnetNode(member.name, member.role, member.jurisdiction, path, load_config(path)))
    return Testnet(folder, genesis, tuple(nodes))


def _list_members(validators: int, labs: int) -> Iterator[tuple[str, Role, str]]:
    """Yield each node's name, role and jurisdiction, with at most two validators per jurisdiction (A11)."""
    for index in range(validators):
        again, place = divmod(index, len(JURISDICTIONS))
        code = JURISDICTIONS[place]
        yield f"institute-{code.lower()}{f'-{again + 1}' if again else ''}.example", Role.VALIDATOR, code
    for index in range(labs):
        yield f"lab-{index + 1}.example", Role.AUTHOR, JURISDICTIONS[(validators + index) % len(JURISDICTIONS)]


def _create_member(folder: Path, plan: _Plan, labs: int, lab_quota_bytes: int | None, time_ms: int) -> Card:
    """Create a node's keys and member card. Labs share the per-height entry quota; validators get a small one."""
    peer, http = f"127.0.0.1:{plan.peer_port}", f"http://127.0.0.1:{plan.http_port}"
    who = MemberDetails(plan.name, plan.role, plan.jurisdiction, peer, http)
    if plan.role is Role.AUTHOR:
        sharing = max(labs, 1)
        quota_bytes = lab_quota_bytes or HEIGHT_BYTES_MAX // sharing
        who = replace(who, quota_entries=HEIGHT_ENTRIES_MAX // sharing, quota_bytes=quota_bytes)
    card, _ = create_member(folder / plan.name, _governance_folder(folder, plan.name), who, time_ms)
    return card


def _governance_folder(folder: Path, name: str) -> Path:
    return folder / f"{name}.governance"
