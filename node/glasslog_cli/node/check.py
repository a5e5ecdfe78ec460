"""``glasslog node check``: diagnose a node before it starts or while it runs."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import trio

from glasslog_cli.node.connection import connect
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import (
    EXIT_AGAIN,
    EXIT_UNABLE,
    Verdict,
    print_json,
    print_line,
)
from glasslog_host.errors import RequestError
from glasslog_node.config import NodeConfig, load_config

if TYPE_CHECKING:
    from glasslog_node.checking import Finding


def command(
    config: ConfigOption,
    json: JsonFlag = False,
) -> None:
    """Check a node's keys, ports, clock, disk and peers, without changing anything.

    Exit status: 0 all checks passed, 2 something here needs repair, 75 only some peers do not answer yet.
    """
    settings = load_config(config)
    status = _fetch_own_status(config, settings)
    found: list[Finding] = []

    async def main() -> None:
        from glasslog_node.checking import check_node

        async for finding in check_node(config, settings, status):
            found.append(finding)
            if not json:
                print_line(_describe_finding(finding), verdict=_find_verdict(finding))

    trio.run(main)
    wrong = [finding for finding in found if finding.code is not None]
    ends = EXIT_UNABLE if any(not finding.is_open for finding in wrong) else EXIT_AGAIN if wrong else 0
    if json:
        checks = [
            {"what": finding.what, "well": None if finding.is_open else finding.code is None, "fact": finding.fact}
            | ({} if finding.code is None else {"code": finding.code, "next": finding.next_step})
            for finding in found
        ]
        print_json({"name": settings.name, "runs": status is not None, "checks": checks})
    raise SystemExit(ends)


def _find_verdict(finding: Finding) -> Verdict:
    return "pass" if finding.code is None else "warn" if finding.is_open else "fail"


def _describe_finding(finding: Finding) -> str:
    if finding.code is None:
        return f"ok     {finding.what}: {finding.fact}"
    word = "open " if finding.is_open else "WRONG"
    return f"{word}  {finding.what}: {finding.code} {finding.fact}. Next: {finding.next_step}"


def _fetch_own_status(config: Path, settings: NodeConfig) -> dict[str, Any] | None:
    """Return the node's status, or None if it is not running or another node answers at its address."""
    try:
        with connect(config, None, None) as node:
            status = node.get_json("/v1/status", timeout=5.0)
    except RequestError:
        return None
    return status if status.get("name") == settings.name else None
