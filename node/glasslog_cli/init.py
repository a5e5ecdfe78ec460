"""``glasslog init``: start a single-operator log, and make it the current context."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.encoding.codec import is_name
from glasslog.ledger.independence import UNDECLARED
from glasslog_cli.context import warn_of_overrides
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_json, print_lines
from glasslog_cli.verdicts import describe_operator
from glasslog_host.contexts import Context, check_name, edit_contexts, is_same_node
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.genesis_file import NetworkGenesis
from glasslog_host.files.user_folders import find_user_folder
from glasslog_host.keys.checkpoint_keys import open_for_new_keys, parse_token_uri
from glasslog_host.keys.governance_key import open_governance
from glasslog_host.keys.pkcs11_uri import TokenUri
from glasslog_host.on_demand_node import with_fresh_checkpoint
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_cli.node.restoration import Target

_NODE_MODULES = ("glasslog_node.startup", "glasslog_node.network.gossip", "glasslog_node.network.libp2p_host", "psutil")
_FOLDER = "The folder for the log, its keys and its configuration. Default: glasslog/NAME in ~/.local/share."
_JURISDICTION = "Your jurisdiction, such as DE. You need one before the log grows into a consortium."
_GOVERNANCE = "A folder for the governance key, or its pkcs11: URI in a hardware token. Default: FOLDER.governance."
_CHECKPOINT_KEYS = "Keep the log key and the cosigning keys in the hardware token with this pkcs11: URI."
_BIND = "The address of the HTTP API for your own clients. Default: a free port on 127.0.0.1."
_PUBLIC_BIND = "The address at which `node serve-public` serves readers and publishers. Default: as --bind."
_PUBLIC = "The address at which readers will find the log or its mirror. It goes into the trust policy."
_RESTORE = "Continue a lost log from DIR/keys and this mirror or backup. Repeat it for other copies and proof files."


def command(  # noqa: PLR0913 - a command's options
    name: Annotated[str, typer.Argument(help="Your organisation's permanent name in the log, such as acme.example.")],
    *,
    folder: Annotated[Path | None, typer.Option(metavar="DIR", help=_FOLDER)] = None,
    jurisdiction: Annotated[str | None, typer.Option(help=_JURISDICTION)] = None,
    governance: Annotated[str | None, typer.Option(metavar="FOLDER|URI", help=_GOVERNANCE)] = None,
    checkpoint_keys: Annotated[str | None, typer.Option(metavar="URI", help=_CHECKPOINT_KEYS)] = None,
    bind: Annotated[str | None, typer.Option(metavar="HOST:PORT", help=_BIND)] = None,
    public_bind: Annotated[str | None, typer.Option(metavar="HOST:PORT", help=_PUBLIC_BIND)] = None,
    public: Annotated[str | None, typer.Option(metavar="URL", help=_PUBLIC)] = None,
    restore: Annotated[list[str] | None, typer.Option(metavar="COPY", help=_RESTORE)] = None,
    json: JsonFlag = False,
) -> None:
    """Start a log that your organisation operates alone, and make it the current context.

    It needs no daemon: a command that writes to the log starts its node, and stops it again.
    """
    from glasslog_node.operations.single_operator import NewLog, create_log, undo_interrupted_move  # slow to import

    if not is_name(name):
        step = "use up to 63 lower-case letters, digits, dots and dashes, such as acme.example"
        refuse("FOUND-09", f"{quote(name)} is not a valid name for a log", step)
    check_name(name)
    _check_packages()
    uri = None if checkpoint_keys is None else _read_token_uri(checkpoint_keys)
    home = Path(os.path.abspath(folder or _find_data_home() / name))  # noqa: PTH100  keeps links
    context = Context(node=str(home / "config.toml"), log=str(home / "data"), policy=str(home / "policy"))
    if restore:
        if jurisdiction is not None or governance is not None:
            refuse("INIT-05", "a restored log keeps its jurisdiction and governance key", "leave those options out")
        if public is not None:
            step = "leave out --public, and give it to your next `glasslog log mirror export`"
            refuse("INIT-05", "a restored log keeps its trust policy", step)
        _restore(name, context, _find_target(name, home, bind, public_bind, uri), restore, json=json)
        return
    with edit_contexts() as contexts:  # under its lock, so that two commands cannot both create the log
        undo_interrupted_move(home)
        if (home / "genesis").exists():
            step = format_command("context", "add", name, **context._asdict(), replace=name in contexts.named)
            if contexts.named.get(name) == context:
                step = format_command("context", "use", name)
            refuse("INIT-01", f"{home} has a log already, and init never overwrites one", f"to use it: {step}")
        if (home / "keys").is_dir():
            step = format_command("init", name, "--folder", home, "--restore", "COPY")
            refuse("INIT-01", f"{home} has keys already", f"to continue their log from a mirror or backup: {step}")
        if name in contexts.named:
            step = f"choose another name, or remove that context: {format_command('context', 'remove', name)}"
            refuse("CONTEXT-04", f"the context {name} exists already", step)
        with (
            as_operating(),
            open_governance(governance or home.with_name(f"{home.name}.governance")) as offline,
            open_for_new_keys(uri) as token,
        ):
            if isinstance(offline, Path) and offline.resolve().is_relative_to(home.resolve()):
                refuse(
                    "INIT-02", f"the governance key belongs offline, not in {home}", "give --governance another folder"
                )
            log = NewLog(name, jurisdiction or UNDECLARED, bind, public_bind, token, public)
            genesis = create_log(home, offline, log, time.time_ns() // 1_000_000)
            token_lines = [] if token is None else token.describe()
        previous, contexts.current, contexts.named[name] = contexts.current, name, context
    with with_fresh_checkpoint(str(home / "data")):
        pass  # readers can open the log once its node has created the store and signed a checkpoint

    key_place = str(offline if isinstance(offline, Path) else offline.uri)
    for line in token_lines:
        print_error(line)
    if json:
        print_json({**_to_value(name, genesis, home), "governance": key_place})
    else:
        print_lines(_describe(genesis, home, key_place, previous))
    warn_of_overrides(name)


def _read_token_uri(text: str) -> TokenUri:
    uri = parse_token_uri(text)
    if uri.path("pin-source") is None:
        step = f"put the PIN into a file: {uri.option({'pin-source': 'FILE'})}"
        refuse("PKCS11-04", "a node that starts on demand cannot ask for the token's PIN", step)
    return uri


def _find_target(name: str, home: Path, bind: str | None, public_bind: str | None, uri: TokenUri | None) -> Target:
    """Return the node to restore. A configuration that was saved, or left by an interrupted restore, is kept."""
    from glasslog_cli.node.restoration import Target  # slow to import

    config = home / "config.toml"
    token = None if uri is None else str(uri)
    if not os.path.lexists(config):
        target = Target.from_keys(home, bind, public_bind, token)
    else:
        target = replace(Target.load(config), is_founding_only=True)
        http = target.settings.http
        if bind not in (None, http.bind) or public_bind not in (None, http.public_bind):
            refuse("INIT-05", f"{config} has other addresses", "leave out --bind and --public-bind, and edit that file")
        if token not in (None, target.settings.checkpoint_keys):
            refuse("INIT-05", f"{config} does not name this token", "leave out --checkpoint-keys, and edit that file")
    if (owner := target.settings.name) != name:
        refuse("INIT-05", f"the keys in {home} belong to {owner}, not to {name}", f"give {owner} as the name")
    return target


def _restore(name: str, context: Context, target: Target, copies: Sequence[str], *, json: bool) -> None:
    from glasslog_cli.node.restoration import restore_store

    home = target.config.parent
    context = context._replace(log=str(target.settings.data))
    with edit_contexts() as contexts:
        known = contexts.named.get(name, context)
        if not is_same_node(str(target.config), known.node):
            step = f"remove that context: {format_command('context', 'remove', name)}"
            refuse("CONTEXT-04", f"the context {name} exists already, and names another node", step)
        restored = restore_store(target, copies, _confirm)
        contexts.current, contexts.named[name] = name, known
    restored.warn_of_settings()
    if json:
        print_json({**_to_value(name, restored.network, home), **restored.to_value()})
    else:
        origin, size = restored.network.genesis.origin, restored.staged.size
        summary = f"Restored the log {origin} at size {size}. It is now the current context."
        step = "Next: have later withdrawals and pins repeated; a publisher who lost entries needs a new signing key"
        print_lines([summary, *restored.describe_unpublished(), "Never start the old store again.", step])
    warn_of_overrides(name)


def _confirm(copy: str) -> None:
    """Read the answer from standard input even if that is no terminal, because ``init`` has no --yes."""
    print_error("Continue the log from here? [y/N]")
    if sys.stdin is None or sys.stdin.readline().strip().lower() not in ("y", "yes"):
        step = "add every other copy with --restore, and answer yes; a script can write that to standard input"
        refuse("STORE-13", f"{copy} was not restored: you did not confirm that nothing newer exists", step)


def _to_value(name: str, genesis: NetworkGenesis, home: Path) -> dict[str, object]:
    paths = {"folder": home, "config": home / "config.toml", "policy": home / "policy", "keys": home / "keys"}
    return {
        "name": name,
        "origin": genesis.genesis.origin,
        "genesis": genesis.hash.hex(),
        **{key: str(path) for key, path in paths.items()},
        "independence": genesis.membership.independence.to_value(),
    }


def _check_packages() -> None:
    """Import what a node needs. A later failure would leave a log behind that cannot start."""
    from glasslog_node.network import libp2p_imports

    libp2p_imports.install()
    for module in _NODE_MODULES:
        import_module(module)


def _find_data_home() -> Path:
    """Return the user's data folder. The working directory may be a repository or a model, where keys would leak."""
    if (folder := find_user_folder("XDG_DATA_HOME", "~/.local/share")) is not None:
        return folder
    return refuse("INIT-02", "neither XDG_DATA_HOME nor HOME is an absolute path", "name a folder with --folder DIR")


def _describe(genesis: NetworkGenesis, home: Path, key_place: str, previous: str | None) -> Iterator[str]:
    name = genesis.genesis.network
    replaced = "" if previous is None else f", instead of {previous}"
    yield f"Created the log {genesis.genesis.origin}. It is now the current context{replaced}."
    yield f"  trust         {describe_operator(name)}"
    yield f"  log           {home}"
    yield f"  keys          {home / 'keys'}: back them up, and keep a mirror on another disk; init --restore needs both"
    yield f"  offline key   {key_place}: take it offline; only a change of members or keys needs it"
    yield f"  trust policy  {home / 'policy'}: give it to everybody who verifies your models"
    if genesis.member(name).jurisdiction == UNDECLARED:
        yield f"  jurisdiction  undeclared ({UNDECLARED}): you declare one when the log grows"
    yield "Next: glasslog publish MODEL --name NAME@VERSION --license SPDX"
