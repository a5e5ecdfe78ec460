"""The table of parameters that default to the environment and the selected context (specs/reference/command-line.md).

The values become Typer's defaults for one call. A command therefore declares its options as if there were no contexts,
and a required option that nothing supplies is reported as missing.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from glasslog_host import contexts
from glasslog_host.contexts import ADDRESS_PREFIXES, ENVIRONMENT, Setting
from glasslog_host.node_address import ConfiguredNode

type Typed = Mapping[str, Any]
"""The parameters that were given on the command line, by name, with paths as text."""


@dataclass(frozen=True, slots=True)
class Default:
    """A rule for a parameter's default. It applies only if any of ``only_with`` is given and none of ``unless``."""

    kind: str
    find: Callable[[Typed], Setting | None]
    only_with: tuple[str, ...] = ()
    unless: tuple[str, ...] = ()

    def when(self, *, only_with: tuple[str, ...] = (), unless: tuple[str, ...] = ()) -> Default:
        """Return a copy of this rule with conditions."""
        return replace(self, only_with=only_with, unless=unless)

    def resolve(self, typed: Typed) -> Setting | None:
        """Return the default for a call with these parameters, if there is one."""
        if typed.keys() & self.unless or (self.only_with and not typed.keys() & self.only_with):
            return None
        return self.find(typed)


def _find_node(typed: Typed) -> Setting | None:
    """Return the default node.

    If a token file applies, return its address, since its configuration names another token.
    """
    node = contexts.resolve_node()
    if node is None or _is_address(node) or contexts.resolve_token_file(typed.get("token_file"), node) is None:
        return node
    return Setting(ConfiguredNode.read(node.path).url, node.source)


def _is_address(node: Setting) -> bool:
    return node.value.startswith(ADDRESS_PREFIXES)


def _as_config(node: Setting | None) -> Setting | None:
    return None if node is None or _is_address(node) else node


def _find_config_unless_here(_: Typed) -> Setting | None:
    return None if Path("config.toml").exists() else _as_config(contexts.resolve_node())


def _find_submit_token(typed: Typed) -> Setting | None:
    node = typed.get("node_location")
    if node is not None and not node.startswith(ADDRESS_PREFIXES):
        return None  # the configuration file names its own token
    return contexts.resolve_token_file(None, contexts.resolve_node(node))


def _find_named_node_token(typed: Typed) -> Setting | None:
    node = contexts.resolve_explicit("node", typed.get("node"))
    return None if node is None else contexts.resolve_token_file(None, node)


def _find_prover(_: Typed) -> Setting | None:
    """Return the node that ``prove`` asks, unless GLASSLOG_LOG takes precedence over it."""
    if (node := contexts.resolve_explicit("node", None)) is not None:
        return node
    return None if contexts.resolve_explicit("log", None) else contexts.resolve_node()


def _find_policy_of_node(node: str | None) -> Setting | None:
    """Return the default trust policy; None if another node's configuration is given, which has its own policy."""
    policy = contexts.resolve_policy()
    if policy is None or not node or node.startswith(ADDRESS_PREFIXES) or policy.source == ENVIRONMENT:
        return policy
    selected = contexts.find_selected()
    return policy if selected is not None and contexts.is_same_node(node, selected[1].node) else None


LOG = Default("log", lambda _: contexts.resolve_log())
POLICY = Default("policy", lambda _: contexts.resolve_policy())
NODE = Default("node", lambda _: contexts.resolve_node())
CONFIG = Default("node", lambda _: _as_config(contexts.resolve_node()))
CONFIG_UNLESS_HERE = Default("node", _find_config_unless_here)

# A string in place of a Default explains why the parameter has no default.
_SUBMITS = "naming a node submits to the permanent log, and a context causes only that of an urgent notice"
_CHANGES = "the target of a change that is hard to undo is always named"
_RESOLVED_BY_COMMAND = "the command chooses this default itself, depending on its other arguments"
_NOT_FOR_REPORT = ("new_keys", "verify", "replay")

type Decisions = Mapping[str, Default | str]

_READING: Decisions = {"log": LOG, "policy": POLICY}
_DESTINATION: Decisions = {
    "node": _SUBMITS,
    "token_file": Default("token_file", _find_named_node_token, unless=("show_public",)),
}
_ANNOUNCING: Decisions = {
    **_DESTINATION,
    "policy": Default("policy", lambda typed: _find_policy_of_node(typed.get("node", os.getenv("GLASSLOG_NODE")))),
}

DEFAULTS: Mapping[str, Decisions] = {
    "context add": dict.fromkeys(("node", "log", "policy", "token_file"), "a new context inherits nothing"),
    "network change": {"config": _CHANGES},
    "network change check": {"config": CONFIG_UNLESS_HERE},
    "network change status": {"config": CONFIG_UNLESS_HERE.when(unless=("destroy_old_keys",))},
    "node check": {"config": CONFIG},
    "node run": {"config": CONFIG},
    "node serve-public": {"config": CONFIG},
    "node recover": {"config": CONFIG},
    "node token": {"config": _CHANGES},
    "publisher admit": {"config": _CHANGES},
    "publisher suspend": {"config": _CHANGES},
    "publisher resume": {"config": _CHANGES},
    "publisher quota": {"config": _CHANGES},
    "node keys receipt": {"config": _CHANGES},
    "node restore": {"copy": _CHANGES, "config": _CHANGES, "policy": "the default is the node's own genesis"},
    "node init": dict.fromkeys(("log", "policy"), "a new node's network is always named"),
    "node archive": {"config": _CHANGES},
    "node withhold": {"config": _CHANGES},
    "log submit": {
        "node_location": Default("node", _find_node, unless=("show_public",)),
        "token_file": Default("token_file", _find_submit_token, unless=("show_public",)),
    },
    "log prove": {
        "node_location": Default("node", _find_prover, unless=("log",)),
        "log": Default(
            "log", lambda typed: None if _find_prover(typed) else LOG.find(typed), unless=("node_location",)
        ),
        "token_file": "reading needs no token",
    },
    "publish": dict.fromkeys(("node", "log", "policy", "token_file"), _RESOLVED_BY_COMMAND),
    "pin": dict.fromkeys(("node", "log", "policy", "token_file"), _RESOLVED_BY_COMMAND),
    "withdraw": dict.fromkeys(("node", "log", "policy", "token_file"), _RESOLVED_BY_COMMAND),
    "verify": dict.fromkeys(("log", "policy"), _RESOLVED_BY_COMMAND),
    "log receipt": {"validators": "it asks several validators, not one's own node", "policy": POLICY},
    "audit": {"target": LOG, "policy": POLICY},
    "log compare": {"sides": "the copies to compare are always named", "policy": POLICY},
    "log list": {
        "log": LOG.when(unless=("config", "allowlist")),
        "config": "it also restricts the list to the node's own entries",
        "policy": Default("policy", lambda typed: _find_policy_of_node(typed.get("config")), unless=("allowlist",)),
    },
    "log search": _READING,
    "log register": _READING,
    "monitor": {"log": LOG.when(unless=("allowlist",)), "policy": POLICY.when(unless=("allowlist",))},
    "model assess": _READING,
    "model lineage": _READING,
    "log report": {"target": LOG.when(unless=_NOT_FOR_REPORT), "policy": POLICY.when(unless=_NOT_FOR_REPORT)},
    "node status": {"node_location": NODE},
    "node ready": {"config": CONFIG},
    "node backup": {"config": CONFIG},
    "log mirror export": {"replica": LOG, "policy": POLICY},
    "log mirror sync": {
        "source": "the source is always named; `log mirror export` copies the default log",
        "policy": POLICY,
    },
    "log mirror check": {"copy": LOG, "policy": POLICY},
    "log witness feed": dict.fromkeys(("config", "source"), "what is sent to outside witnesses is always named"),
    "log witness check": {"target": LOG, "trusted": POLICY},
    "log witness policy": {"validators": POLICY, "config": "leaving it out means no witnesses"},
    "log policy show": {"policy": POLICY},
    "log policy export": {"given": POLICY},
    "log policy update": {"policy": _CHANGES, "log": LOG},
    "log policy receipt-keys": _READING,
    "attest": {
        **_DESTINATION,
        "log": "references use the default log only as a last resort, so that attesting works offline",
        "policy": POLICY.when(only_with=("log", "case")),
        "member_policy": "a field of the attestation",
    },
    "watermark init": _ANNOUNCING,
    "watermark copy": _ANNOUNCING,
    "watermark receipt": _DESTINATION,
    "watermark measure": _DESTINATION,
    "watermark reveal": _READING,
    "watermark test": {**_DESTINATION, **_READING},
    "watermark test-keyless": {**_DESTINATION, "policy": POLICY.when(only_with=("day",))},
    "model match": {**_DESTINATION, **_READING},
    "dataset overlap": {**_DESTINATION, "policy": POLICY, "log": LOG.when(only_with=("between",))},
    "node beacon": _DESTINATION,
    "replay": {**_DESTINATION, **dict.fromkeys(("log", "policy"), _RESOLVED_BY_COMMAND)},
    "attest import": _DESTINATION,
    "attest export": {
        "log": "giving a log makes the command read its inputs as log entries instead of files",
        "policy": POLICY,
    },
    "publisher new": {"policy": POLICY},
    "publisher join": {"policy": POLICY},
    "publisher keys": _READING,
    "publisher status": _READING,
    "vault decrypt": {"policy": POLICY},
    "vault threshold": _DESTINATION,
}
"""For each command or group: the default of each node, log or policy parameter, or the reason why it has none."""


def find_decisions(command: str) -> Decisions:
    """Return the default rules of a command."""
    return DEFAULTS.get(command) or DEFAULTS.get(command.rpartition(" ")[0], {})
