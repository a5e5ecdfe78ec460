"""``glasslog network testnet``: create a network on this machine, and run its nodes until Ctrl-C."""

from __future__ import annotations

import sys
import time
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import replace
from itertools import compress
from pathlib import Path
from typing import Annotated, Any

import trio
import typer
from rich import box
from rich.console import Console
from rich.live import Live
from rich.table import Table

from glasslog_cli.network.rules_option import RulesOption, require_newest
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_line
from glasslog_cli.publisher.sponsor import admit_request
from glasslog_cli.stop_signals import cancel_when_stopped
from glasslog_host.errors import OperatingError
from glasslog_host.files.locks import hold_lock
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.shell_commands import format_command
from glasslog_trials.testnet import TestnetNode, load_testnet, new_testnet
from glasslog_trials.testnet_runner import LOG_FILE, RELAY, Fleet, open_fleet

REFRESH_SECONDS = 0.5
WIDE_COLUMNS = 104
_LEFT_OUT = {"role", "view"}  # columns dropped on a narrower terminal
_COLUMNS = ("node", "role", "in", "state", "height", "leaves", "published", "view", "peers", "waiting")


def new(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="A folder that does not exist yet.")],
    *,
    validators: Annotated[int, typer.Option(help="The number of validators.")] = 4,
    labs: Annotated[int, typer.Option(help="The number of labs.")] = 1,
    publishers: Annotated[
        int, typer.Option(help="The number of publishers, which `testnet up` admits. Two validators then relay.")
    ] = 0,
    network: Annotated[str, typer.Option(help="The network's name.")] = "testnet.example",
    base_port: Annotated[
        int | None, typer.Option(help="The first port; each node uses two. Default: any free ports.")
    ] = None,
    rules: RulesOption = None,
    json: JsonFlag = False,
) -> None:
    """Create a testnet's keys, genesis, trust policy and configurations. For trials only: you hold every key.

    The file DIR/addresses.env has the nodes' URLs as shell variables.
    """
    require_newest(rules)
    now = time.time_ns() // 1_000_000
    testnet = new_testnet(
        folder,
        validators=validators,
        labs=labs,
        time_ms=now,
        network=network,
        base_port=base_port,
        explorer=True,
        publishers=publishers,
    )
    made = testnet.list_publishers()
    if json:
        nodes = [
            {
                "name": node.name,
                "role": node.role.name.lower(),
                "jurisdiction": node.jurisdiction,
                "config": str(node.config_path),
                "http": node.config.http.bind,
            }
            for node in testnet.nodes
        ]
        value = {"genesis": testnet.genesis.hash.hex(), "policy": str(testnet.policy_path), "nodes": nodes}
        listed = [{"name": item.name, "publisher": item.id.hex(), "folder": str(item.path)} for item in made]
        relays = {node.name: url for url, node in testnet.relays.items()}
        print_json(value | ({"publishers": listed, "relays": relays} if made else {}))
        return
    for node in testnet.nodes:
        print_line(f"{node.name} ({node.role.name.lower()}, {node.jurisdiction}) http://{node.config.http.bind}")
    for url, node in testnet.relays.items():
        print_line(f"{node.name} relays for publishers at {url}")
    for item in made:
        add = format_command("context", "add", item.path.name, publisher=item.path, policy=testnet.policy_path)
        print_line(f"{item.name} (publisher): {add}")
    print_line(f"Next: {format_command('network', 'testnet', 'up', folder)}")


def up(
    folder: Annotated[
        Path, typer.Argument(metavar="DIR", help="A folder that `glasslog network testnet new` created.")
    ],
    seconds: Annotated[float | None, typer.Option(help="Stop after this many seconds.")] = None,
    no_beacon: Annotated[
        bool, typer.Option("--no-beacon", help="Run no randomness beacons: leave them to `glasslog node beacon`.")
    ] = False,
) -> None:
    """Run a testnet until Ctrl-C. A node that exits is reported and not restarted.

    Each member runs a randomness beacon, which logs values only when a watermark key waits for one.
    """
    from glasslog_cli.network.testnet_beacon import TestnetBeacons
    from glasslog_cli.node.beacon import TESTNET_LOCK

    testnet, sizes = load_testnet(folder), dict[str, int]()
    beacons = None if no_beacon else TestnetBeacons(testnet, print_line)

    async def main() -> None:
        async with open_fleet(testnet) as fleet:
            print_line(f"{len(testnet.nodes)} nodes started; logs are {folder}/NAME/{LOG_FILE}; Ctrl-C stops them")
            if not (bind := testnet.validators[0].config.http.bind).startswith(UNIX_PREFIX):
                print_line(f"the explorer is at http://{bind}/")
            with trio.move_on_after(float("inf") if seconds is None else seconds):
                async with trio.open_nursery() as nursery:
                    await nursery.start(cancel_when_stopped, nursery.cancel_scope)
                    nursery.start_soon(_admit_publishers, fleet)
                    if beacons is not None:
                        nursery.start_soon(beacons.run, sizes)
                    await _watch(fleet, sizes)
                    nursery.cancel_scope.cancel()
        print_line("all nodes have stopped")

    with ExitStack() as stack:
        if beacons is not None:
            with suppress(OSError):  # if the testnet is running already, or is read-only, its nodes say so
                stack.enter_context(hold_lock(folder / TESTNET_LOCK, wait=False))
        trio.run(main)


async def _admit_publishers(fleet: Fleet) -> None:
    """Start the relays, then admit the publishers that were created with the testnet, unless an earlier run did."""
    async with trio.open_nursery() as nursery:
        for node in fleet.testnet.relays.values():
            nursery.start_soon(fleet.start_relay, node)
    for folder in fleet.testnet.list_publishers():
        if folder.request is None or (sponsor := fleet.testnet.relays.get(folder.url)) is None:
            continue
        try:
            await trio.to_thread.run_sync(admit_request, sponsor.config_path, folder.request, abandon_on_cancel=True)
            replace(folder, request=None).save()
            print_line(f"{folder.name} is admitted, and publishes through {folder.url}")
        except OperatingError as error:
            print_line(f"{folder.name} is not admitted: {error}")


async def _watch(fleet: Fleet, sizes: dict[str, int]) -> None:
    """Show the nodes' status until all have exited, report each exit once, and keep their published ``sizes``."""
    reported: set[str] = set()
    console, nodes, shown = Console(), fleet.testnet.nodes, ""
    with Live(console=console, auto_refresh=False) if sys.stdout.isatty() else nullcontext() as live:
        while not reported >= {node.name for node in nodes}:
            statuses = {node.name: await fleet.status(node) for node in nodes}
            sizes.update({name: 0 if status is None else status["published"] for name, status in statuses.items()})
            rows = [_row(node, statuses[node.name], ended=node.name in fleet.ended()) for node in nodes]
            if live is not None:
                live.update(_table(rows, console.width), refresh=True)
            elif (line := _line(rows)) != shown:
                print_line(line)
                shown = line
            ended = fleet.ended()
            for node in nodes:
                for name in sorted({node.name, node.name + RELAY} & ended.keys() - reported):
                    reported.add(name)
                    _report_exit(fleet, node, name, ended[name])
            await trio.sleep(REFRESH_SECONDS)
    raise OperatingError("FLEET-01", "every node has exited", f"read {LOG_FILE} in the nodes' folders")


def _report_exit(fleet: Fleet, node: TestnetNode, name: str, status: int) -> None:
    how = f"signal {-status}" if status < 0 else f"status {status}"
    print_line(f"{name} ended with {how}; it is not restarted. The end of its log ({node.folder / LOG_FILE}):")
    for line in fleet.tail_log(node):
        print_line(f"  {line}")


def _row(node: TestnetNode, status: dict[str, Any] | None, *, ended: bool) -> tuple[str, ...]:
    who = (node.name, node.role.name.lower(), node.jurisdiction)
    if ended or status is None:
        return (*who, "ended" if ended else "no answer yet", *[""] * 6)
    peers: list[dict[str, Any]] = status["peers"]
    connected = f"{sum(bool(peer['connected']) for peer in peers)}/{len(peers)}"
    figures = (str(status[key]) for key in ("height", "size", "published", "view"))
    return (*who, str(status["state"]), *figures, connected, str(status["spooled"]))


def _table(rows: list[tuple[str, ...]], width: int) -> Table:
    """Return the status table. A narrow terminal gets fewer columns instead of truncated names."""
    table = Table(box=box.SIMPLE_HEAD, pad_edge=False, padding=(0, 1, 0, 0))
    shown = [name not in _LEFT_OUT or width >= WIDE_COLUMNS for name in _COLUMNS]
    for name in compress(_COLUMNS, shown):
        table.add_column(name, no_wrap=True)
    for row in rows:
        table.add_row(*compress(row, shown))
    return table


def _line(rows: list[tuple[str, ...]]) -> str:
    return "; ".join(f"{row[0]} {row[3]}" + (f" height {row[4]} published {row[6]}" if row[4] else "") for row in rows)
