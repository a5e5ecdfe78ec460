"""End the demo with things to try. Each command works as typed, after the one that changes to the demo's folder."""

from __future__ import annotations

from pathlib import Path

from glasslog_host.shell_commands import format_command, format_serve_command, join_words
from glasslog_trials.demo.cast import BASE, COPY, FINE_TUNE
from glasslog_trials.demo.model_family import ANSWER, PARAGRAPH, QUESTION, list_answer_words
from glasslog_trials.demo.progress_bar import Screen
from glasslog_trials.demo.scenario import DemoResult


def suggest(scene: DemoResult, folder: Path, screen: Screen, *, is_running: bool) -> None:
    """Print what to try in a terminal and in the explorer, on the running network or else on its mirror."""
    family, here = scene.family, Path()
    policy, site = _shorten(scene.testnet.policy_path, folder), _shorten(scene.site, folder)
    model = scene.model if scene.model.path is None else _shorten(scene.model.path, folder)
    log = f"http://{scene.testnet.validators[0].config.http.bind}" if is_running else site
    screen.tell("")
    if family is not None and family.report is not None:
        screen.tell(f"Open the report on {COPY.name} in a browser: {family.report.absolute().as_uri()}")
    screen.tell("The network runs until Ctrl-C. Check it in another terminal:" if is_running else "Check it yourself:")
    screen.command(join_words(["cd", str(folder.absolute())]))
    screen.command(format_command("audit", log=log, policy=policy))
    if family is None:
        screen.command(format_command("verify", _shorten(scene.bundle, folder), policy=policy))
        screen.command(format_command("model", "assess", model, log=log, policy=policy))
    else:
        base = BASE.find_folder(here)
        screen.command(format_command("verify", base, publisher=BASE.author.domain, log=log, policy=policy))
        screen.command(format_command("model", "assess", COPY.find_folder(here), log=log, policy=policy))
    address = f"{log}/"
    if not is_running:
        command, address = format_serve_command(site)
        screen.command(command)
    screen.tell(f"Then open the explorer at {address}, which verifies the log in your browser:")
    if family is None:
        what = "folder" if scene.model.is_folder else "file"
        verb = "Drop" if scene.model.path else "Download and drop"
        screen.tell(f"  {verb} this {what} on the page: {model}")
        return
    screen.tell(f'  Search for "{BASE.name}", or drop a folder such as {FINE_TUNE.find_folder(here)} on the page.')
    screen.tell(f'  Under "Is my text in it?", paste {PARAGRAPH} and save the question as {QUESTION}.')
    screen.tell(f"  Answer it as the lab, from another terminal in that folder, and drop {ANSWER} on the page:")
    screen.command(format_command(*list_answer_words(here)))


def _shorten(path: Path, folder: Path) -> Path:
    """Return a path that leads to the same file from inside the demo's folder."""
    path, folder = path.absolute(), folder.absolute()
    return path.relative_to(folder) if path.is_relative_to(folder) else path
