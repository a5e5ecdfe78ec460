"""``glasslog node ready``: a health check for containers and scripts, which loads none of the node's libraries."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.node.client import NodeClient
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import EXIT_BROKEN, print_json, print_line
from glasslog_host.errors import OperatingError
from glasslog_host.http.client_errors import ClientError
from glasslog_host.node_address import UNIX_PREFIX, ConfiguredNode, anchor_bind, read_config

TIMEOUT_SECONDS = 5.0


def command(
    config: ConfigOption,
    public: Annotated[
        bool, typer.Option("--public", help="Check instead that `node serve-public` serves a checkpoint.")
    ] = False,
    json: JsonFlag = False,
) -> None:
    """Check that a node is ready: it runs, reaches a quorum and is up to date.

    Exit status: 0 ready, 1 not ready or no answer within 5 seconds, 2 the configuration cannot be read.
    """
    if public:
        client, path = NodeClient(_read_public_url(config), None), "/checkpoint"
    else:
        client, path = NodeClient(ConfiguredNode.read(config).url, None, config=config), "/ready"
    try:
        client.get(path, timeout=TIMEOUT_SECONDS)
    except ClientError as error:
        if json:
            print_json({"ready": False, "code": error.code, "fact": error.fact, "next": error.next_step})
        else:
            print_line(f"not ready: {error}", verdict="fail")
        raise SystemExit(EXIT_BROKEN) from None
    if json:
        print_json({"ready": True})
    else:
        print_line("ready", verdict="pass")


def _read_public_url(config: Path) -> str:
    match read_config(config):
        case {"http": {"public_bind": str(configured)}}:
            bind = anchor_bind(configured, config.absolute().parent)
            return bind if bind.startswith(UNIX_PREFIX) else f"http://{bind}"
        case _:
            raise OperatingError("HTTP-22", "http.public_bind is not configured")
