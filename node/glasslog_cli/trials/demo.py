"""``glasslog demo``: train, log and verify a model on a local network.

``--tamper`` also shows six tampering attempts being caught. ``--distillation`` shows watermark detection instead.
"""

from __future__ import annotations

import shutil
import sys
import tempfile
import time
from pathlib import Path
from typing import Annotated

import trio
import typer

from glasslog_cli.options import location_option
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_host.errors import OperatingError
from glasslog_host.install_command_hints import advise_extra
from glasslog_host.shell_commands import format_command, format_serve_command
from glasslog_lab._locations import Location, is_url, mask_credentials, resolve
from glasslog_trials.demo.progress_bar import PrintLine, Screen, is_terminal
from glasslog_trials.demo.scenario import DemoResult, TrainingOutcome, run_demo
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
            "--taken",
            help="Show a lab detecting that another model was distilled from its outputs, then exit.",
        ),
    ] = False,
    keep: Annotated[Path | None, typer.Option(help="A new folder for the files. Default: a temporary one.")] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object; implies --once.")] = False,
) -> None:
    """Watch a lab train a small model while validators log every update, then trace its lineage and audit the log."""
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
    now = time.time_ns() // 1_000_000
    testnet = new_testnet(folder / "network", validators=validators, labs=1, time_ms=now, explorer=True)
    tell(f"starting {validators} validators and a lab as processes on this machine, in {folder}")
    async with open_fleet(testnet) as fleet:
        scene = await run_demo(fleet, model, folder, screen)
        if scene.story is not None:
            _show_lineage(scene.story, tell)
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
            _suggest_commands(scene, tell)
            await trio.sleep_forever()
    command, address = format_serve_command(scene.site)
    tell("")
    tell(f"The log stays in {scene.site}, with a page that verifies it in your browser. Serve it:")
    tell(f"  {command}")
    tell(f"Then open {address} and {_describe_drop(scene)}")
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
        testnet = new_testnet(folder / "network", validators=validators, labs=1, time_ms=time.time_ns() // 1_000_000)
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


def _show_lineage(story: TrainingOutcome, tell: PrintLine) -> None:
    lineage = story.lineage
    width = shutil.get_terminal_size().columns
    tell("")
    tell(f"lineage of {story.trained.weights.name} (SHA-256 {lineage.file[:16]}…), read from {story.holder}:")
    for link in lineage.links:
        head = f"  {link.index:3}  {link.label:12}  "
        line = f"{head}{link.says}; {link.shows}"
        if len(line) <= width:
            tell(line)
        else:
            tell(head + link.says)
            tell(" " * len(head) + link.shows)
    tell(f"  all {lineage.bundles_verified} bundles verify offline")
    tell(
        f"  steps 1 to {lineage.steps} in {lineage.segments} segments end in these weights: "
        "every update committed, 0 gaps"
    )


def _show(scene: DemoResult, tell: PrintLine) -> None:
    tell("")
    for validator in scene.validators:
        place = f"height {validator['height']}  size {validator['size']}  root {validator['root'][:16]}…"
        tell(f"{validator['name']:28} {validator['jurisdiction']}  {place}")
    for audit in scene.audits:
        tell(f"audit of {Path(audit['path']).parent.name}: {audit['verdict']}")
    tell(f"bundle: {scene.bundle}")
    tell(f"policy: {scene.testnet.policy_path}")


def _suggest_commands(scene: DemoResult, tell: PrintLine) -> None:
    network, policy = scene.testnet, scene.testnet.policy_path
    address = f"http://{network.validators[0].config.http.bind}"
    tell("")
    tell("The network runs until Ctrl-C. Try, in another terminal:")
    tell(f"  {format_command('node', 'status', node=network.labs[0].config_path)}")
    tell(f"  {format_command('verify', scene.bundle, policy=policy)}")
    tell(f"  {format_command('model', 'assess', scene.model, log=address, policy=policy)}")
    tell(f"  {format_command('audit', log=address, policy=policy)}")
    tell("")
    tell(f"Or see it in your browser: open {address}/ and {_describe_drop(scene)}")


def _describe_drop(scene: DemoResult) -> str:
    what = "a file of weights from this folder" if scene.model.is_folder else "this file"
    if scene.model.path is None:
        return f"download {what} and drop it on the page: {scene.model}"
    return f"drop {what} on the page: {scene.model.path.absolute()}"
