"""Contexts: named defaults for node, log and trust policy, stored per user (specs/reference/command-line.md).

A setting comes from an option, else from the environment, else from the selected context. The contexts file is read
only if the first two give nothing. Nothing here reads the working directory, so a project cannot supply a trust policy.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple, cast

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_write, make_private_folder, read_small, write_private
from glasslog_host.files.user_folders import find_config_folder
from glasslog_host.node_address import UNIX_PREFIX, ConfiguredNode
from glasslog_host.text_files import TextError, parse_table, plain_lines, quote, trim_variable

type Given = str | os.PathLike[str] | None

FORMAT_VERSION = 1
CONTEXT_VARIABLE = "GLASSLOG_CONTEXT"
VARIABLES = {
    "node": "GLASSLOG_NODE",
    "log": "GLASSLOG_LOG",
    "policy": "GLASSLOG_POLICY",
    "token_file": "GLASSLOG_TOKEN_FILE",
}
NO_CONTEXT = "none"
"""The reserved name that selects no context."""
OPTION, ENVIRONMENT = "option", "environment"
URL_PREFIXES = ("http://", "https://")
ADDRESS_PREFIXES = (*URL_PREFIXES, UNIX_PREFIX)

_FILE_BYTES_MAX = 1 << 20
_NAME = r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}"
_default_policy: ContextVar[Setting | None] = ContextVar("default_policy", default=None)


@dataclass(frozen=True, slots=True)
class Setting:
    """A value and its source: ``option``, ``environment`` or ``context NAME``."""

    value: str
    source: str

    @property
    def path(self) -> Path:
        """The value as a path."""
        return Path(self.value)


class Context(NamedTuple):
    """One context's settings. Paths are absolute. The token itself is never stored, only the path of its file."""

    node: str | None = None
    log: str | None = None
    policy: str | None = None
    token_file: str | None = None
    publisher: str | None = None  # the folder of the publisher as which submissions to ``node`` are signed


class Contexts:
    """The contents of the contexts file."""

    def __init__(self, current: str | None = None, named: dict[str, Context] | None = None) -> None:
        self.current = current
        self.named = named or {}

    def get(self, name: str, *, named_by: str = "") -> Context:
        """Return a context by name.

        Raises:
            OperatingError: CONTEXT-03, there is none of that name.
        """
        if name not in self.named:
            known = f"the contexts are {', '.join(sorted(self.named))}" if self.named else "there are no contexts"
            refuse("CONTEXT-03", f"there is no context {quote(name)}{named_by}; {known}")
        return self.named[name]

    @property
    def selected(self) -> str | None:
        """The context named by GLASSLOG_CONTEXT, else the current one; None if no context is selected."""
        name = os.environ.get(CONTEXT_VARIABLE) or self.current
        return None if name == NO_CONTEXT else name


def resolve_node(given: Given = None) -> Setting | None:
    """Return the node: an address, or the path of its configuration file.

    Raises:
        OperatingError: CONTEXT-nn, the contexts file is damaged or lacks the selected context.
    """
    return _resolve("node", given)


def resolve_policy(given: Given = None) -> Setting | None:
    """Return the path of the trust policy. Errors as ``resolve_node``.

    A default path that the CLI filled in (``using_default_policy``) still reports where it came from.
    """
    default = _default_policy.get()
    if given is not None and default is not None and default.path == Path(given):
        return default
    return _resolve("policy", given)


def resolve_log(given: Given = None, node: Setting | None = None) -> Setting | None:
    """Return the URL or folder from which to read the log. A context without a log uses its node's log.

    Pass ``node`` when submitting to it. The result is then the log that the submission will enter: the context's log
    applies only if this is the context's node, and otherwise the node's own log is used.

    Raises:
        OperatingError: as ``resolve_node``; FILE-01 or CONFIG-nn, the node's configuration cannot be read.
    """
    if (explicit := resolve_explicit("log", given)) is not None:
        return explicit
    selected = find_selected()
    if selected is not None and (node is None or is_same_node(node.value, selected[1].node)):
        name, context = selected
        if context.log is not None:
            return Setting(context.log, f"context {name}")
        if node is None and context.node is not None:
            node = Setting(context.node, f"context {name}")
    if node is None or (log := find_node_log(node.value)) is None:
        return None
    return Setting(log, node.source)


def resolve_token_file(given: Given, node: Setting | None) -> Setting | None:
    """Return the token file for ``node``. A context's token file applies only to that context's own node.

    None also where the node's configuration file names the token. Errors as ``resolve_node``.
    """
    if (explicit := resolve_explicit("token_file", given)) is not None:
        return explicit
    if node is None or (selected := find_selected()) is None:
        return None
    name, context = selected
    if context.token_file is None or not is_same_node(node.value, context.node):
        return None
    return Setting(context.token_file, f"context {name}")


def resolve_publisher(node: str) -> Path | None:
    """Return the selected context's publisher folder, if ``node`` is its node. Errors as ``resolve_node``."""
    if not node.startswith(URL_PREFIXES) or (selected := find_selected()) is None:
        return None
    context = selected[1]
    return Path(context.publisher) if context.publisher is not None and is_same_node(node, context.node) else None


def find_node_log(node: str) -> str | None:
    """Return where a node's log can be read: its URL, or its store if it listens on a socket or runs on demand.

    None for a bare ``unix:`` address, because readers do not connect to sockets.

    Raises:
        OperatingError: FILE-01 or CONFIG-nn, the node's configuration cannot be read.
    """
    if node.startswith(ADDRESS_PREFIXES):
        return node if node.startswith(URL_PREFIXES) else None
    configured = ConfiguredNode.read(Path(node))
    has_no_url = configured.is_on_demand or configured.url.startswith(UNIX_PREFIX)
    return str(configured.data) if has_no_url else configured.url


def find_selected() -> tuple[str, Context] | None:
    """Return the selected context with its name. Errors as ``resolve_node``."""
    if os.environ.get(CONTEXT_VARIABLE) == NO_CONTEXT:
        return None
    contexts = read_contexts()
    name = contexts.selected
    return None if name is None else (name, contexts.get(name, named_by=f", which {CONTEXT_VARIABLE} names"))


def _resolve(kind: str, given: Given) -> Setting | None:
    if (explicit := resolve_explicit(kind, given)) is not None:
        return explicit
    if (selected := find_selected()) is None:
        return None
    name, context = selected
    value: str | None = getattr(context, kind)
    return None if value is None else Setting(value, f"context {name}")


def resolve_explicit(kind: str, given: Given) -> Setting | None:
    """Return a setting, named as in ``VARIABLES``, from the option or the environment but never from a context."""
    if given is not None:
        return Setting(os.fspath(given), OPTION)
    value = os.environ.get(VARIABLES[kind])
    if value and (cleaned := trim_variable(value)).startswith(URL_PREFIXES):  # a CI variable often ends in a newline
        value = cleaned
    return Setting(value, ENVIRONMENT) if value else None


def is_same_node(node: str, stored: str | None) -> bool:
    """Return whether ``node`` is the address or configuration file that a context stores."""
    if stored is None or node.startswith(ADDRESS_PREFIXES) or stored.startswith(ADDRESS_PREFIXES):
        return node.rstrip("/") == stored
    return os.path.realpath(node) == os.path.realpath(stored)


class PolicyUsed(NamedTuple):
    """The trust policy a verdict used. Without one ``path`` and ``sha256`` are None; a pipe has no ``sha256``."""

    path: str | None = None
    source: str | None = None
    sha256: str | None = None

    @property
    def line(self) -> str:
        """A one-line description for terminal output."""
        if self.path is None or self.source is None:
            return "Trust policy: none"
        source = {OPTION: "the command line", ENVIRONMENT: VARIABLES["policy"]}.get(self.source, self.source)
        digest = "" if self.sha256 is None else f", sha256 {self.sha256[:12]}"
        return f"Trust policy: {self.path} (from {source}{digest})"

    def to_value(self) -> dict[str, str | None] | None:
        """Return the value of the JSON field ``trust_policy``: None if there was no policy."""
        return None if self.path is None else self._asdict()


def describe_policy(policy: Setting | Given) -> PolicyUsed:
    """Describe the trust policy that a verdict used; None means that it used none.

    Raises:
        OperatingError: FILE-01 or FILE-09, the file cannot be read.
    """
    from hashlib import sha256

    from glasslog.trust.policy import POLICY_BYTES_MAX

    if policy is not None and not isinstance(policy, Setting):
        policy = resolve_policy(policy)
    if policy is None:
        return PolicyUsed()
    if not policy.path.is_file():  # a pipe cannot be read a second time
        return PolicyUsed(policy.value, policy.source)
    text = plain_lines(read_small(policy.path, POLICY_BYTES_MAX), POLICY_BYTES_MAX)
    return PolicyUsed(policy.value, policy.source, sha256(text).hexdigest())


@contextmanager
def using_default_policy(policy: Setting | None) -> Generator[None]:
    """Remember where a default trust policy came from, for ``resolve_policy`` and ``describe_policy`` to report."""
    token = _default_policy.set(policy)
    try:
        yield
    finally:
        _default_policy.reset(token)


def find_contexts_file() -> Path | None:
    """Return the path of the user's contexts file; None if the user has no home folder."""
    folder = find_config_folder()
    return folder and folder / "contexts.json"


def check_name(name: str) -> None:
    """Validate a context name.

    Raises:
        OperatingError: CONTEXT-05.
    """
    if name == NO_CONTEXT:
        refuse("CONTEXT-05", f"the name {NO_CONTEXT!r} is reserved: it selects no context", "choose another name")
    if not re.fullmatch(_NAME, name):
        step = "use up to 64 letters, digits, dots, dashes and underscores, starting with a letter or digit"
        refuse("CONTEXT-05", f"{quote(name)} is not a valid context name", step)


def read_contexts() -> Contexts:
    """Return the user's contexts; none if there is no file.

    Raises:
        OperatingError: CONTEXT-01 the file is damaged, CONTEXT-02 it is of a newer version; FILE-01, FILE-09.
    """
    path = find_contexts_file()
    if path is None or not os.path.lexists(path):  # also false for a service that cannot enter the home folder
        return Contexts()
    try:
        return _parse(parse_table(read_small(path, _FILE_BYTES_MAX), is_json=True), path)
    except TextError as error:
        raise OperatingError("CONTEXT-01", f"the contexts file {path} {error.fact}") from error


@contextmanager
def edit_contexts() -> Generator[Contexts]:
    """Yield the contexts under a lock, and save them atomically if the block ends without an error.

    Raises:
        OperatingError: as ``read_contexts``; CONTEXT-06, there is no configuration folder; FILE-08.
    """
    from glasslog_host.files.locks import hold_lock  # a verdict needs no code that writes

    path = find_contexts_file()
    if path is None:
        refuse("CONTEXT-06", "contexts cannot be saved: neither XDG_CONFIG_HOME nor HOME is an absolute path")
    make_private_folder(path.parent)
    with ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(path.with_suffix(".lock"), wait=True))
        except OSError as error:
            raise cannot_write(path, error) from error
        contexts = read_contexts()
        yield contexts
        named = {
            name: {key: value for key, value in context._asdict().items() if value is not None}
            for name, context in sorted(contexts.named.items())
        }
        table = {"version": FORMAT_VERSION, "current": contexts.current, "contexts": named}
        write_private(path, (json.dumps(table, indent=2) + "\n").encode(), replace=True)


def _parse(table: dict[str, Any], path: Path) -> Contexts:
    version, current, named = table.get("version"), table.get("current"), table.get("contexts")
    if type(version) is int and version > FORMAT_VERSION:
        refuse("CONTEXT-02", f"{path} has format version {version}, and this glasslog reads version {FORMAT_VERSION}")
    if type(version) is not int or version != FORMAT_VERSION:
        raise _damaged("has no valid field 'version'")
    if unknown := table.keys() - {"version", "current", "contexts"}:
        raise _damaged(f"has the unknown field {quote(min(unknown))}")
    if not isinstance(named, dict):
        raise _damaged("has no object 'contexts'")
    parsed = {name: _parse_context(name, value) for name, value in cast("dict[str, object]", named).items()}
    if current is not None and (not isinstance(current, str) or current not in parsed):
        raise _damaged(f"names {quote(current)} as the current context, but has no such context")
    return Contexts(current, parsed)


def _parse_context(name: str, stored: object) -> Context:
    if name == NO_CONTEXT or not re.fullmatch(_NAME, name) or not isinstance(stored, dict):
        raise _damaged(f"has the invalid context {quote(name)}")
    settings: dict[str, str] = {}
    for key, value in cast("dict[str, object]", stored).items():
        if key not in Context._fields:
            raise _damaged(f"has the unknown field {quote(key)} in context {name}")
        prefixes = {"node": (*URL_PREFIXES, f"{UNIX_PREFIX}/"), "log": URL_PREFIXES}.get(key, ())
        if not isinstance(value, str) or "\0" in value or not (value.startswith(prefixes) or Path(value).is_absolute()):
            expected = "an address or an absolute path" if prefixes else "an absolute path"
            raise _damaged(f"has a {key} in context {name} that is not {expected}")
        settings[key] = value
    return Context(**settings)


def _damaged(fact: str) -> TextError:
    return TextError(fact, "correct it")
