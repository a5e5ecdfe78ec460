"""Warn about attestations that would contradict one another or the log. Warnings never block a submission."""

from __future__ import annotations

import json
import time
from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import STATEMENT
from glasslog.rule_versions import NEWEST
from glasslog.statement import Statement, encode_statement
from glasslog_host.contexts import ADDRESS_PREFIXES, resolve_log, resolve_node, resolve_policy
from glasslog_host.errors import OperatingError
from glasslog_host.node_address import read_config
from glasslog_host.shell_commands import format_command

if TYPE_CHECKING:
    from glasslog_reader.custody_precheck import Problem

_UNKNOWN_AUTHOR = "unknown.invalid"
_QUICK_TYPES = (
    ":model:",
    ":dataset:",
)  # loading the custody rules would take longer than attesting a small model or dataset
_REMEDIES = {
    "parent-mismatch": "correct --parent, or use `glasslog publish`, which derives the start from the base model",
    "output-mismatch": "check that the model and the run belong together; `glasslog publish` links them by itself",
    "dangling-reference": "check the reference, and submit what it names first, with --wait",
}


def list_warnings(statements: Sequence[Statement], node: str | None) -> list[str]:
    """Run the custody rules on pending attestations, and return a line for each contradiction. Never raises.

    ``node`` is where they are about to be submitted. If it is None, they are compared with the log of the default
    node, if there is one, and models and datasets are not checked. If the log cannot be read, one line says so, and
    the attestations are still checked against one another.
    """
    types = {str(statement["predicateType"]) for statement in statements}
    if node is None and all(any(quick in uri for quick in _QUICK_TYPES) for uri in types):
        return []
    lines: list[str] = []
    try:
        from glasslog_reader.custody_precheck import precheck

        try:
            problems, size = _check_against_log(statements, node)
        except (OperatingError, ProtocolError) as error:
            lines.append(f"warning: not checked against the log for contradictions: {error.code} {error.fact}")
            problems, size = None, None
        if problems is None:
            problems = precheck(statements, _UNKNOWN_AUTHOR, None)
    except Exception as error:  # noqa: BLE001 - an advisory check must not stop the submission
        return [f"warning: not checked for contradictions: {type(error).__name__}: {error}"]
    failures = [problem for problem in problems if problem.is_failure and problem.severity.weighs]
    if node is not None:  # a mistyped id or head is only a gap, but a permanent one; files may be submitted together
        failures += [p for p in problems if p.rule == "dangling-reference" and p.fact.endswith("is not in the log")]
    return lines + [_describe(problem, size, statements, node) for problem in failures]


def _check_against_log(statements: Sequence[Statement], node: str | None) -> tuple[list[Problem] | None, int | None]:
    """Return the problems and the log's size, or None for both if no node identifies the author."""
    from glasslog_reader.custody_precheck import precheck

    if (own := resolve_node(node)) is None:
        return None, None
    from glasslog_reader.lookup import open_lookup

    log = policy = None
    if node is None:
        log, policy = resolve_log(None, own), resolve_policy()
    with open_lookup((log or own).value, None if policy is None else policy.path) as lookup:
        return precheck(statements, _find_author(own.value), lookup), lookup.size


def _find_author(node: str) -> str:
    from glasslog_lab.client import Client

    if not node.startswith(ADDRESS_PREFIXES) and isinstance(name := read_config(Path(node)).get("name"), str):
        return name
    with Client(node, patience=0) as client:
        return str(json.loads(client.fetch("/v1/status"))["name"])


def _describe(problem: Problem, size: int | None, statements: Sequence[Statement], node: str | None) -> str:
    cause = f"{problem.rule} ({problem.severity.value}): {problem.fact}"
    if problem.indices:
        cause += f" (see log index {', '.join(map(str, problem.indices[:5]))})"
    if not problem.is_certain:
        cause += ", unless an attestation that was not seen resolves this"
    elif size is not None:
        cause += f", as of log size {size}"
    step = _REMEDIES.get(problem.rule, "correct the attestation")
    if node is not None and problem.pending:
        wrong = sha256(encode_statement(statements[problem.pending[0]], NEWEST)).hexdigest()
        today = time.strftime("%Y-%m-%d", time.gmtime())
        subject = f"attestation={STATEMENT}:{wrong}"
        withdraw = format_command(
            "attest", "withdrawal", target=wrong, subject=subject, reason="error", since=today, node=node
        )
        step += f". It is submitted anyway; to withdraw it: {withdraw}"
    return f"warning: {cause}. Next: {step}"
