"""Create a single-operator log: the steps of a network's bootstrap, for one member with the waiver (log.md, L17)."""

from __future__ import annotations

import os
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from glasslog.ledger.entry import Role
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_write, write_private
from glasslog_host.files.genesis_file import NetworkGenesis
from glasslog_host.files.temporary_files import is_temporary, temporary_folder
from glasslog_host.free_ports import find_free_ports
from glasslog_host.keys.checkpoint_keys import NewTokenKeys
from glasslog_host.keys.governance_key import Governance
from glasslog_host.keys.key_files import Purpose, create_keys_folder, key_path
from glasslog_node.operations.bootstrap import (
    MemberDetails,
    NodeSettings,
    create_member,
    create_node,
    make_genesis,
    sign_genesis,
)

_ATTEMPT = "unfinished"  # beside a governance key whose log does not exist yet
_MOVING = "moving"  # lists the new files while they are moved into an existing folder


@dataclass(frozen=True, slots=True)
class NewLog:
    """The choices for a new log. An address that is None gets a free port on loopback.

    The checkpoint keys go into ``token``, if there is one. ``public`` is the URL at which readers find the log.
    """

    name: str
    jurisdiction: str
    bind: str | None = None
    public_bind: str | None = None
    token: NewTokenKeys | None = None
    public: str | None = None


def create_log(folder: Path, governance: Governance, log: NewLog, created_ms: int) -> NetworkGenesis:
    """Create the node's folder with its keys, genesis, trust policy and configuration, either completely or not at all.

    Raises:
        OperatingError: INIT-01 the folder is not empty; FILE-08; as ``create_member`` and ``create_node``.
        ProtocolError: MEMBER-08, the jurisdiction is invalid.
    """
    try:
        if folder.exists() and not all(is_temporary(path.name) for path in folder.iterdir()):
            refuse("INIT-01", f"{folder} is not empty")
        folder.parent.mkdir(parents=True, exist_ok=True)
        settings = choose_settings(log.bind, log.public_bind)
        if log.token is not None:
            settings = replace(settings, checkpoint_keys=str(log.token.token.uri))
        settings.check()
        parent = folder if folder.exists() else folder.parent
        with _note_attempt(governance, folder) as has_key, temporary_folder(parent) as staged:
            genesis = _bootstrap(staged, governance, log, settings, created_ms, has_key=has_key)
            _put_in_place(staged, folder.absolute())
    except OSError as error:
        raise cannot_write(folder, error) from error
    return genesis


@contextmanager
def _note_attempt(governance: Governance, folder: Path) -> Generator[bool]:
    """Record for which log the governance key is made, until the log exists. Yield whether an earlier run made it."""
    if not isinstance(governance, Path):
        yield False
        return
    key, note = key_path(governance, Purpose.GOVERNANCE), governance / _ATTEMPT
    purpose, is_new = os.fsencode(folder.absolute()), not governance.exists()
    has_key = key.exists() and note.is_file() and note.read_bytes() == purpose
    if not key.exists():
        create_keys_folder(governance)
        write_private(note, purpose, replace=True)
    try:
        yield has_key
        note.unlink(missing_ok=True)
    finally:
        if not key.exists():  # the log was refused before any key was made
            note.unlink(missing_ok=True)
            if is_new:
                governance.rmdir()


def _put_in_place(staged: Path, folder: Path) -> None:
    """Move the new files. An existing folder is kept, because it may be a mount point or a working directory."""
    if staged.parent != folder:
        staged.rename(folder)
        return
    paths = sorted(staged.iterdir(), key=lambda path: path.name == "config.toml")  # that file marks it complete
    write_private(staged / _MOVING, b"\n".join(map(_identify, paths)))
    for path in paths:
        path.rename(folder / path.name)


def undo_interrupted_move(folder: Path) -> None:
    """Take back the files that a killed ``create_log`` has moved into a folder. No node can have run from them.

    Raises:
        OperatingError: FILE-08.
    """
    try:
        for record in folder.glob(f"*/{_MOVING}"):
            staged = record.parent
            if is_temporary(staged.name) and (staged / "config.toml").exists():
                moved = record.read_bytes().splitlines()
                for path in [path for path in folder.iterdir() if _identify(path) in moved]:
                    path.rename(staged / path.name)
    except OSError as error:
        raise cannot_write(folder, error) from error


def _identify(path: Path) -> bytes:
    """Describe a file so that one that the user has since put there, such as a backup of keys, differs."""
    status = path.lstat()
    return os.fsencode(f"{status.st_ino} {status.st_mtime_ns} {path.name}")


def choose_settings(bind: str | None, public_bind: str | None) -> NodeSettings:
    """Return the settings of a single operator's node. An address that is None gets a free port on loopback."""
    # The ports are random, because an idle log holds none, and two logs on one machine would choose the same default.
    listen, private, public = (f"127.0.0.1:{port}" for port in find_free_ports(3))
    return NodeSettings(listen, bind or private, explorer=True, relay_bind=public_bind or public, is_on_demand=True)


def _bootstrap(
    folder: Path, governance: Governance, log: NewLog, settings: NodeSettings, created_ms: int, *, has_key: bool
) -> NetworkGenesis:
    details = MemberDetails(log.name, Role.VALIDATOR, log.jurisdiction, settings.listen, log.public, waives=True)
    card, _ = create_member(folder, governance, details, created_ms, has_governance_key=has_key, token=log.token)
    cards = {log.name: card}
    genesis = make_genesis(log.name, [card])
    create_node(folder, genesis, cards, [sign_genesis(genesis, cards, governance)], settings)
    return genesis
