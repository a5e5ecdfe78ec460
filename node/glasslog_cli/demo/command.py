"""``glasslog demo``: train, publish and examine models on a local network.

``--tamper`` also shows six tampering attempts being caught. ``--distillation`` shows watermark detection instead.
"""

from __future__ import annotations

import sys
import tempfile
import time
from importlib.util import find_spec
from pathlib import Path
from typing import Annotated

import trio
import typer

from glasslog_artifacts.files.locations import Location, is_url, mask_credentials, resolve
from glasslog_cli.options import location_option
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_cli.stop_signals import cancel_when_stopped
from glasslog_host.errors import OperatingError
from glasslog_host.install_hints import advise_extra
from glasslog_host.shell_commands import format_command
from glasslog_trials.demo.progress_bar import PrintLine, Screen, is_terminal
from glasslog_trials.demo.scenario import DemoResult, create_network, run_demo
from glasslog_trials.demo.suggestions import suggest
from glasslog_trials.demo.tampering import TamperAttempt, run_attempts
from glasslog_trials.testnet import new_testnet
from glasslog_trials.testnet_runner import open_fleet

EXIT_FAILED = 1


def command(
    model: Annotated[str | None, location_option("Attest this model instead of training one.")] = None,
    validators: Annotated[
        int, typer.Option(min=4, max=32, help="The number of validators, each in a different jurisdiction.")
    ] = 4,
    once: Annotated[
        bool, typer.Option("--once", help="Exit after the checks, with status 0 only if all passed.")
    ] = False,
    tamper: Annotated[
        bool, typer.Option("--tamper", help="Also show six tampering attempts being caught, then exit.")
    ] = False,
    taken: Annotated[
        bool,
        typer.Option(
            "--distillation",
            help="Show a lab detecting that another model was distilled from its outputs, then exit.",
        ),
    ] = False,
    keep: Annotated[Path | None, typer.Option(help="A new folder for the files. Default: a temporary one.")] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object; implies --once.")] = False,
) -> None:
    """Run a network on this machine: labs publish models, a validator fails, and an auditor finds a copy."""
    location = None if model is None else _find_model(model)
    tell = print_error if as_json else print_line
    screen = Screen(tell, live=not as_json and is_terminal())
    if taken:
        if model is not None or tamper:
            other = "--tamper" if model is None else "--model"
            raise OperatingError("DEMO-10", f"{other} cannot be combined with --distillation")
        if not _run_watermark_demo(validators, keep, screen, tell, as_json=as_json):
            sys.exit(EXIT_FAILED)
        return
    if location is None and find_spec("numpy") is None:
        raise OperatingError("EXTRA-01", "the demo needs numpy for its datasets and models", advise_extra("lab"))
    folder = _folder(keep)
    attempts, scene = trio.run(_run, location, validators, folder, tamper, once or tamper or as_json, screen)
    passed = scene.held and all(attempt.caught for attempt in attempts)
    if as_json:
        value = scene.to_value()
        if tamper:
            value["lies"] = [attempt.to_value() for attempt in attempts]
        print_json(value)
    if not passed:
        sys.exit(EXIT_FAILED)


def _folder(keep: Path | None) -> Path:
    if keep is None:
        return Path(tempfile.mkdtemp(prefix="glasslog-demo-"))
    if keep.exists():
        raise OperatingError("FILE-10", f"{keep} is there already", "name a folder that does not exist yet")
    keep.mkdir(parents=True)
    return keep


def _find_model(word: str) -> Location:
    if is_url(word) and (shown := mask_credentials(word)) != word:  # the demo prints its commands
        raise OperatingError("DEMO-04", f"{shown} has credentials", "download the model and give its path")
    if not is_url(word) and not Path(word).exists():
        raise OperatingError("FILE-01", f"there is no {word}")
    return resolve(word)


async def _run(
    model: Location | None, validators: int, folder: Path, tamper: bool, ends: bool, screen: Screen
) -> tuple[list[TamperAttempt], DemoResult]:
    tell = screen.tell
    testnet = create_network(folder / "network", validators, model)
    others = "two labs and a relay for a publisher" if testnet.relays else "a lab"
    tell(f"Starting {validators} validators{',' if testnet.relays else ' and'} {others} on this machine, in {folder}")
    async with open_fleet(testnet) as fleet:
        scene = await run_demo(fleet, model, folder, screen)
        _show(scene, tell)
        attempts: list[TamperAttempt] = []
        if tamper:
            attempts = await run_attempts(fleet, scene, folder)
            tell("")
            tell(f"{len(attempts)} tampering attempts:")
            for number, attempt in enumerate(attempts, 1):
                tell(f"{number}. {attempt.told}")
                outcome = f"caught: {attempt.code}" if attempt.caught else "NOT CAUGHT:"
                tell(f"   {outcome} {attempt.name}. {attempt.says}")
        if not ends:
            async with trio.open_nursery() as nursery:
                await nursery.start(cancel_when_stopped, nursery.cancel_scope)
                suggest(scene, folder, screen, is_running=True)
    suggest(scene, folder, screen, is_running=False)
    return attempts, scene


def _run_watermark_demo(validators: int, keep: Path | None, screen: Screen, tell: PrintLine, *, as_json: bool) -> bool:
    """Run the watermark demo on its own network, print it, and return whether the results were as expected."""
    try:
        from glasslog_trials.watermark_demo.scenario import WatermarkDemo
    except ModuleNotFoundError as error:
        fact = f"--distillation needs {error.name}, which is not installed"
        raise OperatingError("EXTRA-01", fact, advise_extra("detect")) from error
    from glasslog_trials.watermark_demo import report

    folder, begun = _folder(keep), time.monotonic()

    async def play() -> WatermarkDemo:
        now = time.time_ns() // 1_000_000
        testnet = new_testnet(folder / "network", validators=validators, labs=1, time_ms=now)
        screen.tell(f"Starting {validators} institutes and a lab as processes on this machine, in {folder}.")
        async with open_fleet(testnet) as fleet:
            case = WatermarkDemo(fleet, folder, screen.tell)
            await case.play()
        return case

    case = trio.run(play)
    entered, seconds = report.list_timeline(case), time.monotonic() - begun
    if as_json:
        print_json(report.describe(case, entered, seconds))
        return case.held
    for line in report.format_results(case, entered):
        screen.tell(line)
    tell("")
    tell("Anyone can reproduce these results offline, from the files alone:")
    for suspect in case.suspects:
        tell(f"  {case.format_test_command(suspect)}")
    tell(f"To watermark your own outputs, begin with {format_command('watermark', 'init', '--help')}")
    tell(f"All files are in {folder}. The whole run took {seconds:.0f} s.")
    return case.held


def _show(scene: DemoResult, tell: PrintLine) -> None:
    """Print the validators' roots and the audits' verdicts, with one line for all that agree."""
    for size, root in dict.fromkeys((validator["size"], validator["root"]) for validator in scene.validators):
        count = sum((validator["size"], validator["root"]) == (size, root) for validator in scene.validators)
        tell(f"  {count} of {len(scene.validators)} validators agree on the log: size {size}, root hash {root[:16]}…")
    failed = [audit for audit in scene.audits if audit["verdict"] != "intact"]
    tell(f"  an audit of each node's replica finds {len(scene.audits) - len(failed)} of {len(scene.audits)} intact")
    for audit in failed:
        tell(f"  audit of {Path(audit['path']).parent.name}: {audit['verdict']}")
