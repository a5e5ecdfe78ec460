"""``glasslog node beacon``: publish randomness beacon values, and read them from the log (B4)."""

from __future__ import annotations

import json
import time
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer

from glasslog.encoding.statement import decode_statement
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.watermark import Beacon
from glasslog_cli.attest.destination import Destination, NodeAddress, TokenFile, emit
from glasslog_cli.options import DryRun, JsonFlag
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_cli.stop_signals import until_stopped
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.shell_commands import format_command
from glasslog_lab.client import Client
from glasslog_lab.detection.watermark.randomness_beacon_publisher import (
    BeaconEntry,
    find_last,
    make_beacon,
    publish_hourly,
    submit_beacon,
)
from glasslog_reader.entry_listing import EntryFilter, list_entries, open_listing
from glasslog_reader.log_view import LogView
from glasslog_reader.searching.verified_bundle_reader import ProvedLog

TESTNET_LOCK = "beacon.lock"  # beside a testnet's trust policy; `testnet up` holds it while it runs the beacons


@contextmanager
def open_own_log(node: str) -> Generator[ProvedLog]:
    """Open the log of the node that ``--node`` names, by address or configuration file.

    Raises:
        OperatingError: CLIENT-03 for a Unix socket, which does not serve the log; SOURCE-nn if it cannot be read.
    """
    if node.startswith(UNIX_PREFIX):
        refuse("CLIENT-03", f"the socket {node} does not serve the log", "give --node the node's configuration file")
    if not node.startswith(("http://", "https://")):
        from glasslog_node.config import load_config

        node = str(load_config(Path(node)).data)
    with LogView(node, None) as log:
        yield open_listing(log.witnessed.source)


def list_beacons(log: ProvedLog, author: str) -> Iterator[BeaconEntry]:
    """Yield an author's beacon attestations, newest first.

    Raises:
        ProtocolError: MIRROR-01 if an entry is not in the published log.
    """
    for entry in list_entries(log, EntryFilter((author,), (Beacon.type_uri(),)), None):
        leaf = decode_leaf(entry.leaf)
        if isinstance(leaf, StatementEntry) and entry.date is not None:
            yield BeaconEntry.read(decode_statement(leaf.statement), entry.index, entry.date.time)


def attest_beacon(
    hourly: Annotated[
        bool, typer.Option("--hourly", help="Keep running and publish a value every hour, for use as a service.")
    ] = False,
    node: NodeAddress = None,
    token_file: TokenFile = None,
    show_public: DryRun = False,
    as_json: JsonFlag = False,
) -> None:
    """Publish 32 fresh random bytes as a randomness beacon.

    Each value names your previous one and the log's size. Labs mix the values into their watermark keys (`glasslog
    watermark init --institute YOU`), so nobody may see a value before it is in the log: it goes straight to your node,
    never to a file.
    """
    if show_public:
        emit([make_beacon(None, 0)], Destination(show_public=True, as_json=as_json))
        return
    if node is None:
        step = f"{format_command('node', 'beacon', node='CONFIG')}, where CONFIG is your node's configuration file"
        refuse("CLIENT-03", "no node is given, and a beacon value is only useful in the log", step)

    def print_entry(entered: BeaconEntry) -> None:
        moment = format_timestamp(entered.time)
        if as_json:
            print_json({"statement": entered.id.hex(), "index": entered.index, "date": moment})
        else:
            print_line(f"{moment} beacon value at log index {entered.index}: attestation {entered.id.hex()}")

    with Client(node, token_file=token_file) as client:

        def find_known() -> BeaconEntry | None:
            author = str(json.loads(client.fetch("/v1/status"))["name"])
            with open_own_log(node) as log:
                return next(list_beacons(log, author), None)

        if not hourly:
            print_entry(submit_beacon(client, find_last(client, find_known())))
            return
        with until_stopped():
            publish_hourly(
                client,
                find_known,
                tell=print_entry,
                complain=_warn_of_retry,
                now_ms=lambda: time.time_ns() // 1_000_000,
                sleep=time.sleep,
            )
        print_error("stopped; the next start continues from the last beacon value in the log")


def _warn_of_retry(error: OperatingError) -> None:
    print_error(f"{error}. Retrying until the node responds")
