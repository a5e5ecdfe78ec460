"""``glasslog context``: save a node, a log and a trust policy under a name, so that no command repeats them."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Annotated
from urllib.parse import urlsplit

import typer

from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_host.contexts import (
    CONTEXT_VARIABLE,
    ENVIRONMENT,
    NO_CONTEXT,
    URL_PREFIXES,
    VARIABLES,
    Context,
    Setting,
    check_name,
    edit_contexts,
    find_contexts_file,
    find_node_log,
    find_selected,
    read_contexts,
    resolve_log,
    resolve_node,
    resolve_policy,
    resolve_publisher,
    resolve_token_file,
)
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.node_address import UNIX_PREFIX, ConfiguredNode
from glasslog_host.shell_commands import format_command

Name = Annotated[str, typer.Argument(metavar="NAME", help="The context's name.")]

_NO_CONTEXTS = "Next: add one; `glasslog context add --help` shows how"


def add(
    name: Name,
    *,
    node: Annotated[
        str | None,
        typer.Option(metavar="FILE|URL", help="Your node: its configuration file, http://HOST:PORT or unix:/path."),
    ] = None,
    log: Annotated[
        str | None, typer.Option(metavar="PATH|URL", help="The log to read: a URL or a folder. Default: the node's.")
    ] = None,
    policy: Annotated[Path | None, typer.Option(metavar="FILE", help="The trust policy.")] = None,
    token_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="The node's token. Default: the one its configuration names.")
    ] = None,
    publisher: Annotated[
        Path | None, typer.Option(metavar="DIR", help="A publisher's folder. Its sponsor is the node and the log.")
    ] = None,
    replace: Annotated[bool, typer.Option("--replace", help="Replace the context if it exists.")] = False,
    json: JsonFlag = False,
) -> None:
    """Save a node, a log and a trust policy under a name. The first context becomes the current one."""
    check_name(name)
    if publisher is not None:
        from glasslog_lab.submission.publisher.folder import PublisherFolder

        if node is not None or token_file is not None:
            refuse("CONTEXT-05", "a publisher's node is its sponsor", "leave out --node and --token-file")
        node = PublisherFolder.read(publisher).url
        log = log or node
    if node is None and log is None and policy is None:
        refuse("CONTEXT-05", "the context would be empty", "pass at least one of --node, --log and --policy")
    if token_file is not None and node is None:
        refuse("CONTEXT-05", "--token-file is given without the node that it is for", "add --node")
    context = Context(
        node=None if node is None else _check_node(node),
        log=None if log is None else _check_log(log),
        policy=None if policy is None else check_policy(policy),
        token_file=None if token_file is None else _check_token_file(token_file),
        publisher=None if publisher is None else _make_absolute(publisher),
    )
    settings = _list_stored(name, context)
    with edit_contexts() as contexts:
        if name in contexts.named and contexts.named[name] != context and not replace:
            refuse("CONTEXT-04", f"the context {name} exists already, with other settings")
        if not contexts.named:
            contexts.current = name
        contexts.named[name] = context
    is_current = contexts.current == name
    if json:
        print_json({"name": name, "current": is_current, **_describe(context)})
    else:
        print_line(f"Saved context {name}" + (", which is the current one" if is_current else ""))
        _print_settings(settings)
        if not is_current:
            print_line(f"Next: {format_command('context', 'use', name)}")
    if context.node is not None and settings["log"] is None:
        print_error("warning: a log cannot be read through a socket. Add --log, or give --node the configuration file")
    if is_current:
        warn_of_overrides(name)


def use(
    name: Annotated[str, typer.Argument(metavar="NAME", help=f"The context's name, or {NO_CONTEXT} to use none.")],
    json: JsonFlag = False,
) -> None:
    """Make a context the current one. GLASSLOG_CONTEXT overrides this choice in one shell."""
    with edit_contexts() as contexts:
        if name != NO_CONTEXT:
            contexts.get(name)
        contexts.current = None if name == NO_CONTEXT else name
    if json:
        print_json({"current": contexts.current})
    else:
        print_line("No context is current" if contexts.current is None else f"The current context is {name}")
    warn_of_overrides(name)


def list_contexts(json: JsonFlag = False) -> None:
    """List your contexts. A star marks the one in effect."""
    contexts = read_contexts()
    named = sorted(contexts.named.items())
    if json:
        listed = [{"name": name, "current": name == contexts.selected, **_describe(context)} for name, context in named]
        print_json({"contexts": listed, "file": str(path) if (path := find_contexts_file()) else None})
        return
    if not named:
        print_line(f"There are no contexts. {_NO_CONTEXTS}")
        return
    rows = [("", "NAME", "NODE", "LOG", "POLICY")]
    for name, context in named:
        log = context.log or ("(the node's)" if context.node and not context.node.startswith(UNIX_PREFIX) else "-")
        rows.append(("*" if name == contexts.selected else "", name, context.node or "-", log, context.policy or "-"))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print_line("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())


def show(
    name: Annotated[
        str | None, typer.Argument(metavar="NAME", help="Show this context alone, without the environment.")
    ] = None,
    json: JsonFlag = False,
) -> None:
    """Show the node, log and trust policy that commands use, and where each comes from."""
    if name is None:
        name, _ = find_selected() or (None, None)
        node = resolve_node()
        token_file = resolve_token_file(None, node)
        settings = {"node": node, "log": resolve_log(), "policy": resolve_policy(), "token_file": token_file}
        if node is not None and token_file is None and (folder := resolve_publisher(node.value)) is not None:
            settings["publisher"] = Setting(str(folder), f"context {name}")
    else:
        settings = _list_stored(name, read_contexts().get(name))
    if json:
        print_json({"name": name, **{kind: setting and asdict(setting) for kind, setting in settings.items()}})
        return
    print_line("No context is selected" if name is None else f"Context {name}")
    _print_settings(settings)


def remove(name: Name, json: JsonFlag = False) -> None:
    """Delete a context. The files that it names stay, and no other context becomes current in its place."""
    with edit_contexts() as contexts:
        contexts.get(name)
        del contexts.named[name]
        if was_current := contexts.current == name:
            contexts.current = None
    if json:
        print_json({"removed": name, "current": contexts.current})
    else:
        print_line(f"Removed context {name}" + (". No context is current now" if was_current else ""))


def _describe(context: Context) -> dict[str, str | None]:
    return {kind: value for kind, value in context._asdict().items() if kind != "publisher" or value is not None}


def _list_stored(name: str, context: Context) -> dict[str, Setting | None]:
    values = _describe(context)
    if context.log is None and context.node is not None:
        values["log"] = find_node_log(context.node)
    return {kind: None if value is None else Setting(value, f"context {name}") for kind, value in values.items()}


def _print_settings(settings: Mapping[str, Setting | None]) -> None:
    for kind, setting in settings.items():
        if setting is not None:
            source = f" (from {VARIABLES[kind]})" if setting.source == ENVIRONMENT else ""
            print_line(f"  {kind.replace('_', ' '):<10}  {setting.value}{source}")
        elif kind != "token_file":
            print_line(f"  {kind:<10}  none")


def warn_of_overrides(name: str) -> None:
    """Warn of environment variables that take precedence over the current context."""
    if (os.environ.get(CONTEXT_VARIABLE) or name) != name:
        print_error(f"warning: {CONTEXT_VARIABLE} is set, and overrides the current context")
    for variable in VARIABLES.values() if name != NO_CONTEXT else ():
        if os.environ.get(variable):
            print_error(f"warning: {variable} is set, and takes precedence over the context")


def _make_absolute(path: Path) -> str:
    """Return an absolute path without ``..``. The last part stays as it is: it may be a link that is switched later."""
    path = path.expanduser()
    return str(path.resolve() if path.name in ("", "..") else path.parent.resolve() / path.name)


def check_url(url: str, option: str) -> str:
    """Return a URL as a context stores it. Raises OperatingError CONTEXT-05."""
    try:
        parts = urlsplit(url)
        is_valid = bool(parts.hostname) and parts.port != 0 and not (parts.query or parts.fragment or " " in url)
    except ValueError:
        refuse("CONTEXT-05", f"{option} has an invalid host or port", "write it as http://HOST:PORT")
    if "@" in parts.netloc:
        refuse("CONTEXT-05", f"{option} contains credentials, which a context never stores", "leave them out")
    if not is_valid:
        refuse("CONTEXT-05", f"{option} is not a plain URL", "write it as http://HOST:PORT, without a query")
    return url.rstrip("/")


def _check_node(node: str) -> str:
    if node.startswith(URL_PREFIXES):
        return check_url(node, "--node")
    step = "give --node the node's config.toml, http://HOST:PORT or unix:PATH"
    if node.startswith(UNIX_PREFIX):
        if node == UNIX_PREFIX:
            refuse("CLIENT-03", f"{node} names no socket", step)
        return UNIX_PREFIX + _make_absolute(Path(node.removeprefix(UNIX_PREFIX)))
    path = _make_absolute(Path(node))
    try:
        ConfiguredNode.read(Path(path))
    except OperatingError as error:
        fact = f"{node} is neither an address nor a node's configuration: {error.fact}"
        raise OperatingError("CLIENT-03", fact, step) from error
    return path


def _check_log(log: str) -> str:
    from glasslog_reader.sources import open_source

    if log.startswith(URL_PREFIXES):
        return check_url(log, "--log")
    if log.startswith(UNIX_PREFIX) or "://" in log:
        refuse("CONTEXT-05", "a log is read from a folder or over HTTP", "give --log a folder or an http(s):// URL")
    path = _make_absolute(Path(log))
    with open_source(path):  # raises unless the folder has a log
        return path


def check_policy(policy: Path) -> str:
    """Return the absolute path of a trust policy, after checking that it is valid."""
    from glasslog_reader.trust_files import load_policy

    path = _require_file(policy)
    load_policy(Path(path), witnesses=True)
    return path


def _check_token_file(token_file: Path) -> str:
    from glasslog_host.keys.key_files import read_token

    path = _require_file(token_file)
    read_token(Path(path))
    return path


def _require_file(given: Path) -> str:
    path = _make_absolute(given)
    if Path(path).exists() and not Path(path).is_file():
        refuse("CONTEXT-05", f"{given} is not a regular file", "name a file that later commands can read again")
    return path
