"""``glasslog node beacon``: publish values of the randomness beacon (specs/coins.md, B4)."""

from __future__ import annotations

import json
import time
from typing import Annotated

import typer

from glasslog.dating import show_time
from glasslog_cli.lab.emit import Destination, NodeAddress, ShowPublic, TokenFile, emit
from glasslog_cli.lab.own_log import list_beacons, open_own_log
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import (
    print_error,
    print_json,
    print_line,
)
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, refuse
from glasslog_lab.client import Client
from glasslog_lab.coins.beacons import Entered, draw_beacon, enter_beacon, find_last, keep_hourly
from glasslog_reader.listing import CheckedLog


def attest_beacon(
    hourly: Annotated[
        bool, typer.Option("--hourly", help="Keep running and publish a value every hour, for use as a service.")
    ] = False,
    node: NodeAddress = None,
    token_file: TokenFile = None,
    show_public: ShowPublic = False,
    as_json: JsonFlag = False,
) -> None:
    """Publish 32 fresh random bytes as a randomness beacon.

    Each value names your previous one and the log's size. Labs mix the values into their watermark keys (`glasslog
    watermark init --institute YOU`), so nobody may see a value before it is in the log: it goes straight to your node,
    never to a file.
    """
    if show_public:
        emit([draw_beacon(None, 0)], Destination(show_public=True, as_json=as_json))
        return
    if node is None:
        step = f"{spell_command('node', 'beacon', node='CONFIG')}, where CONFIG is your node's configuration file"
        refuse("CLIENT-03", "no node is given, and a beacon value is only useful in the log", step)

    def print_entry(entered: Entered) -> None:
        moment = show_time(entered.time)
        if as_json:
            print_json({"statement": entered.id.hex(), "index": entered.index, "date": moment})
        else:
            print_line(f"{moment} beacon value at log index {entered.index}: attestation {entered.id.hex()}")

    with Client(node, token_file=token_file) as client:

        def find_known() -> Entered | None:
            author = str(json.loads(client.fetch("/v1/status"))["name"])
            with open_own_log(node) as source:
                return next(list_beacons(CheckedLog(source), author), None)

        if not hourly:
            print_entry(enter_beacon(client, find_last(client, find_known())))
            return
        try:
            keep_hourly(
                client,
                find_known,
                tell=print_entry,
                complain=_warn_of_retry,
                now_ms=lambda: time.time_ns() // 1_000_000,
                sleep=time.sleep,
            )
        except KeyboardInterrupt:
            print_error("stopped; the next start continues from the last beacon value in the log")


def _warn_of_retry(error: OperatingError) -> None:
    print_error(f"{error}. Retrying until the node responds")
