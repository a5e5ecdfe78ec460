"""End the demo with things to try, each of which works as typed."""

from __future__ import annotations

from glasslog_host.shell_commands import format_command, format_serve_command
from glasslog_trials.demo.cast import BASE, COPY, FINE_TUNE, SECOND_LAB, WITHDRAWN
from glasslog_trials.demo.model_family import ModelFamily
from glasslog_trials.demo.progress_bar import Screen
from glasslog_trials.demo.scenario import DemoResult


def suggest(scene: DemoResult, screen: Screen, *, is_running: bool) -> None:
    """Print what to try in the explorer and in a terminal, on the running network or else on its mirror."""
    policy, family = scene.testnet.policy_path, scene.family
    screen.tell("")
    if is_running:
        log = f"http://{scene.testnet.validators[0].config.http.bind}"
        screen.tell(f"The network runs until Ctrl-C. Open the explorer at {log}/ and try:")
    else:
        log, (command, address) = str(scene.site), format_serve_command(scene.site)
        screen.tell(f"The log stays in {log}, with an explorer that verifies it in your browser. Serve it:")
        screen.command(command)
        screen.tell(f"Then open {address} and try:")
    if family is None:
        what = "folder" if scene.model.is_folder else "file"
        verb = "Drop" if scene.model.path else "Download and drop"
        screen.tell(f"  {verb} this {what} on the page: {scene.model.path or scene.model}")
    else:
        _suggest_pages(family, screen)
    screen.tell("Or, in another terminal:")
    if family is None:
        screen.command(format_command("verify", scene.bundle, policy=policy))
        screen.command(format_command("model", "assess", scene.model, log=log, policy=policy))
    else:
        fine_tune, copy = (model.find_folder(family.folder) for model in (FINE_TUNE, COPY))
        screen.command(format_command("verify", fine_tune, publisher=family.name(FINE_TUNE.author), policy=policy))
        screen.command(
            format_command("model", "match", copy, log=log, policy=policy, output=family.folder / "finding.json")
        )
    screen.command(format_command("audit", log=log, policy=policy))


def _suggest_pages(family: ModelFamily, screen: Screen) -> None:
    screen.tell(f'  Search for "{BASE.name}" to see its training and its family, or for "{SECOND_LAB.organisation}".')
    screen.tell(
        f"  Drop a folder from {BASE.find_folder(family.folder).parent} on the page: {FINE_TUNE.name}, {COPY.name} "
        f"(the copy) or {WITHDRAWN.name} (withdrawn). Edit its config.json and drop it again."
    )
    screen.tell(
        f'  Under "Is my text in it?", paste {family.paragraph} or a text of your own. Save the question as '
        f"{family.question}, answer it as the lab, and drop {family.answer.name} on the page:"
    )
    screen.command(format_command(*family.list_answer_words()))
