"""The log as a member's own node has it, and whose random bytes stand in it."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path

from glasslog.entry import StatementEntry, decode_leaf
from glasslog.predicates.watermark import Beacon
from glasslog.statement import decode_statement
from glasslog_host.errors import refuse
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_lab.coins.beacons import Entered
from glasslog_reader.listing import CheckedLog, EntryFilter, list_entries
from glasslog_reader.sources import Upstream, open_source


@contextmanager
def open_own_log(node: str) -> Generator[Upstream]:
    """Open the log of the node that ``--node`` names, by address or configuration file.

    Raises:
        OperatingError: CLIENT-03 for a Unix socket, which does not serve the log; SOURCE-nn if it cannot be read.
    """
    if node.startswith(UNIX_PREFIX):
        refuse("CLIENT-03", f"the socket {node} does not serve the log", "give --node the node's configuration file")
    if not node.startswith(("http://", "https://")):
        from glasslog_node.config import load_config

        node = str(load_config(Path(node)).data)
    with open_source(node) as source:
        yield source


def list_beacons(log: CheckedLog, author: str) -> Iterator[Entered]:
    """Yield an author's beacon attestations, newest first.

    Raises:
        ProtocolError: MIRROR-01 if an entry is not in the published log.
    """
    for entry in list_entries(log, EntryFilter((author,), (Beacon.type_uri(),)), None):
        leaf = decode_leaf(entry.leaf)
        if isinstance(leaf, StatementEntry) and entry.date is not None:
            yield Entered.read(decode_statement(leaf.statement), entry.index, entry.date.time)
