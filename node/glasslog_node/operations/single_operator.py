"""Create a single-operator log: the steps of a network's bootstrap, for one member with the waiver (log.md, L17)."""

from __future__ import annotations

import shutil
from dataclasses import dataclass
from pathlib import Path
from tempfile import mkdtemp

from glasslog.entry import Role
from glasslog_host.errors import refuse
from glasslog_host.file_io import cannot_write
from glasslog_host.free_ports import find_free_ports
from glasslog_host.genesis_file import NetworkGenesis
from glasslog_host.governance_key import Governance
from glasslog_node.operations.bootstrap import (
    MemberDetails,
    NodeSettings,
    create_member,
    create_node,
    make_genesis,
    sign_genesis,
)


@dataclass(frozen=True, slots=True)
class NewLog:
    """The choices for a new log. An address that is None gets a free port on loopback."""

    name: str
    jurisdiction: str
    bind: str | None = None
    public_bind: str | None = None


def create_log(folder: Path, governance: Governance, log: NewLog, created_ms: int) -> NetworkGenesis:
    """Create the node's folder with its keys, genesis, trust policy and configuration, either completely or not at all.

    Raises:
        OperatingError: INIT-01 the folder is not empty; FILE-08; as ``create_member`` and ``create_node``.
        ProtocolError: MEMBER-08, the jurisdiction is invalid.
    """
    try:
        if folder.exists() and any(folder.iterdir()):
            refuse("INIT-01", f"{folder} is not empty")
        folder.parent.mkdir(parents=True, exist_ok=True)
        staged = Path(mkdtemp(prefix=".partial-", dir=folder if folder.exists() else folder.parent))
    except OSError as error:
        raise cannot_write(folder, error) from error
    try:
        genesis = _bootstrap(staged, governance, log, created_ms)
        _put_in_place(staged, folder)
    except OSError as error:
        raise cannot_write(folder, error) from error
    finally:
        shutil.rmtree(staged, ignore_errors=True)
    return genesis


def _put_in_place(staged: Path, folder: Path) -> None:
    """Move the new files. An existing folder is kept, because it may be a mount point or a working directory."""
    if staged.parent != folder:
        staged.rename(folder)
        return
    for path in sorted(staged.iterdir(), key=lambda path: path.name == "config.toml"):  # that file marks it complete
        path.rename(folder / path.name)


def choose_settings(bind: str | None, public_bind: str | None) -> NodeSettings:
    """Return the settings of a single operator's node. An address that is None gets a free port on loopback."""
    # The ports are random, because an idle log holds none, and two logs on one machine would choose the same default.
    listen, private, public = (f"127.0.0.1:{port}" for port in find_free_ports(3))
    return NodeSettings(listen, bind or private, explorer=True, relay_bind=public_bind or public, is_on_demand=True)


def _bootstrap(folder: Path, governance: Governance, log: NewLog, created_ms: int) -> NetworkGenesis:
    settings = choose_settings(log.bind, log.public_bind)
    settings.check()  # before the governance key exists, which would block a second attempt
    details = MemberDetails(log.name, Role.VALIDATOR, log.jurisdiction, settings.listen, waives=True)
    card, _ = create_member(folder, governance, details, created_ms)
    cards = {log.name: card}
    genesis = make_genesis(log.name, [card])
    create_node(folder, genesis, cards, [sign_genesis(genesis, cards, governance)], settings)
    return genesis
