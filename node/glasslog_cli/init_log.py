"""``glasslog init``: start a single-operator log, and make it the current context."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Annotated

import typer

from glasslog.codec import is_name
from glasslog.independence import UNDECLARED
from glasslog_cli.context_commands import warn_of_overrides
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_lines
from glasslog_cli.verdicts import describe_operator
from glasslog_host.contexts import Context, check_name, edit_contexts
from glasslog_host.errors import as_operating, refuse
from glasslog_host.genesis_file import NetworkGenesis
from glasslog_host.governance_key import open_governance
from glasslog_host.on_demand_node import with_fresh_checkpoint
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote

_NODE_MODULES = ("glasslog_node.startup", "glasslog_node.network.gossip", "glasslog_node.network.libp2p_host", "psutil")
_FOLDER = "The folder for the log, its keys and its configuration. Default: glasslog/NAME in ~/.local/share."
_JURISDICTION = "Your jurisdiction, such as DE. You need one before the log grows into a consortium."
_GOVERNANCE = "A folder for the governance key, or its pkcs11: URI in a hardware token. Default: FOLDER.governance."
_BIND = "The address of the HTTP API for your own clients. Default: a free port on 127.0.0.1."
_PUBLIC_BIND = "The address at which `node serve-public` serves readers and publishers. Default: as --bind."


def command(
    name: Annotated[str, typer.Argument(help="Your organisation's permanent name in the log, such as acme.example.")],
    *,
    folder: Annotated[Path | None, typer.Option(metavar="DIR", help=_FOLDER)] = None,
    jurisdiction: Annotated[str | None, typer.Option(help=_JURISDICTION)] = None,
    governance: Annotated[str | None, typer.Option(metavar="FOLDER|URI", help=_GOVERNANCE)] = None,
    bind: Annotated[str | None, typer.Option(metavar="HOST:PORT", help=_BIND)] = None,
    public_bind: Annotated[str | None, typer.Option(metavar="HOST:PORT", help=_PUBLIC_BIND)] = None,
    json: JsonFlag = False,
) -> None:
    """Start a log that your organisation operates alone, and make it the current context.

    It needs no daemon: a command that writes to the log starts its node, and stops it again.
    """
    from glasslog_node.operations.single_operator import NewLog, create_log  # slow to import

    if not is_name(name):
        step = "use up to 63 lower-case letters, digits, dots and dashes, such as acme.example"
        refuse("FOUND-09", f"{quote(name)} is not a valid name for a log", step)
    check_name(name)
    _check_packages()
    home = Path(os.path.abspath(folder or _find_data_home() / "glasslog" / name))  # noqa: PTH100  keeps links
    context = Context(node=str(home / "config.toml"), log=str(home / "data"), policy=str(home / "policy"))
    with edit_contexts() as contexts:  # under its lock, so that two commands cannot both create the log
        if (home / "genesis").exists():
            step = format_command("context", "add", name, **context._asdict(), replace=name in contexts.named)
            if contexts.named.get(name) == context:
                step = format_command("context", "use", name)
            refuse("INIT-01", f"{home} has a log already, and init never overwrites one", f"to use it: {step}")
        if name in contexts.named:
            step = f"choose another name, or remove that context: {format_command('context', 'remove', name)}"
            refuse("CONTEXT-04", f"the context {name} exists already", step)
        with as_operating(), open_governance(governance or home.with_name(f"{home.name}.governance")) as offline:
            if isinstance(offline, Path) and offline.resolve().is_relative_to(home.resolve()):
                refuse(
                    "INIT-02", f"the governance key belongs offline, not in {home}", "give --governance another folder"
                )
            log = NewLog(name, jurisdiction or UNDECLARED, bind, public_bind)
            genesis = create_log(home, offline, log, time.time_ns() // 1_000_000)
        previous, contexts.current, contexts.named[name] = contexts.current, name, context
    with with_fresh_checkpoint(str(home / "data")):
        pass  # readers can open the log once its node has created the store and signed a checkpoint

    key_place = str(offline if isinstance(offline, Path) else offline.uri)
    if json:
        paths = {"folder": str(home), "config": context.node, "policy": context.policy, "keys": str(home / "keys")}
        network = {"origin": genesis.genesis.origin, "genesis": genesis.hash.hex()}
        label = genesis.membership.independence.to_value()
        print_json({"name": name, **network, **paths, "governance": key_place, "independence": label})
    else:
        print_lines(_describe(genesis, home, key_place, previous))
    warn_of_overrides(name)


def _check_packages() -> None:
    """Import what a node needs. A later failure would leave a governance key behind, which blocks the next attempt."""
    from glasslog_node.network import libp2p_imports

    libp2p_imports.install()
    for module in _NODE_MODULES:
        import_module(module)


def _find_data_home() -> Path:
    """Return the user's data folder. The working directory may be a repository or a model, where keys would leak."""
    for candidate in (os.environ.get("XDG_DATA_HOME", ""), os.path.expanduser("~/.local/share")):  # noqa: PTH111  raises nothing
        if Path(candidate).is_absolute():
            return Path(candidate)
    return refuse("INIT-02", "neither XDG_DATA_HOME nor HOME is an absolute path", "name a folder with --folder DIR")


def _describe(genesis: NetworkGenesis, home: Path, key_place: str, previous: str | None) -> Iterator[str]:
    name = genesis.genesis.network
    replaced = "" if previous is None else f", instead of {previous}"
    yield f"Created the log {genesis.genesis.origin}. It is now the current context{replaced}."
    yield f"  trust         {describe_operator(name)}"
    yield f"  log           {home}"
    yield f"  keys          {home / 'keys'}: back them up, because they cannot be recreated"
    yield f"  offline key   {key_place}: take it offline; only a change of members or keys needs it"
    yield f"  trust policy  {home / 'policy'}: give it to everybody who verifies your models"
    if genesis.member(name).jurisdiction == UNDECLARED:
        yield f"  jurisdiction  undeclared ({UNDECLARED}): you declare one when the log grows"
    yield "Next: glasslog publish MODEL --name NAME@VERSION --license SPDX"
