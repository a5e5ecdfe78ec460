"""``glasslog pin``: log what a source serves for somebody else's model (specs/guides/verifying/pin-a-model.md)."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.text.plurals import count_of
from glasslog.text.quoting import quote_name, quote_source, quote_text
from glasslog_cli.options import JsonFlag, TokenOption, Waivers, location_argument, with_headings
from glasslog_cli.output import format_row, print_json, print_lines
from glasslog_cli.publish.model_release import NodeOption, Terminal, reporting_errors
from glasslog_host.contexts import ADDRESS_PREFIXES, resolve_log, resolve_node, resolve_policy
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_api.pin.result import PinnedModel, PinResult

_LISTED = 20
_HEADINGS = {
    "pinned": "Pinned",
    "unchanged": "Unchanged",
    "moved": "Moved",
    "changed": "OTHER FILES UNDER THE SAME COMMIT",
    "corrupt": "CORRUPT COPY",
    "withdrawn": "Withdrawn",
    "unavailable": "Unavailable",
    "failed": "Failed",
}
_DECLARED = {
    "directly": "a model card declares the relation",
    "indirectly": "the model cards declare it through another model",
    "no": "no model card declares the relation",
}

_Models = Annotated[
    list[str] | None,
    location_argument("The models to pin. One that is not on the Hub needs --source.", metavar="[MODEL]..."),
]
_Include = Annotated[
    list[str] | None,
    typer.Option(metavar="PATTERN", help="Pin only the files that match, as `hf download --include` selects them."),
]
_Source = Annotated[
    str | None,
    typer.Option(
        metavar="URI", help="The public address of a model that is not on the Hub. Its location stays private."
    ),
]
_Description = Annotated[
    str | None,
    typer.Option(help="A public ticket or reason, of at most 400 characters. A different one logs a new pin."),
]
_Main = Annotated[
    str | None, typer.Option(help="The main weights file, if there are several models. Default: as for `publish`.")
]
_Fingerprint = Annotated[bool, typer.Option(help="Add a weight fingerprint, and look for relatives in the log.")]
_All = Annotated[bool, typer.Option("--all", help="Check each of your standing pins from the Hub, as from cron.")]
_Policy = Annotated[
    Path | None, typer.Option(help="The trust policy that the log must satisfy. Default: from the context.")
]
_Log = Annotated[str | None, typer.Option(metavar="PATH|URL", help="Where to read the log. Default: your node.")]
_Timeout = Annotated[float, typer.Option(min=1, help="Seconds to wait until the validators have published a pin.")]


@with_headings(
    {
        "Files": "include source main fingerprint",
        "Earlier pins": "all_pins update again",
        "Node and log": "node token_file policy log waive timeout",
    }
)
def command(  # noqa: PLR0913  one parameter for each option
    models: _Models = None,
    *,
    include: _Include = None,
    source: _Source = None,
    description: _Description = None,
    main: _Main = None,
    fingerprint: _Fingerprint = True,
    all_pins: _All = False,
    update: Annotated[bool, typer.Option("--update", help="Pin a branch or source that has changed.")] = False,
    again: Annotated[bool, typer.Option("--again", help="Pin files or weights that you withdrew.")] = False,
    node: NodeOption = None,
    token_file: TokenOption = None,
    policy: _Policy = None,
    log: _Log = None,
    waive: Waivers = None,
    timeout: _Timeout = 600.0,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Read the models, and send nothing.")] = False,
    json: JsonFlag = False,
) -> None:
    """Pin models that others published, such as hf://openai-community/gpt2, so that downloads can be verified.

    A pin records the commit, the files' digests, the weight fingerprint and what the model card declares. It claims no
    authorship. Pinning again logs nothing, and reports what has changed at the source.

    Exit status: 0 pinned or unchanged, 1 other files under a pinned commit, a corrupt copy or withdrawn weights, 2 a
    model cannot be read, 3 a branch moved or a pinned repository is unavailable.
    """
    from glasslog_api.pin.dialogue import holding_dialogue
    from glasslog_api.pin.models import pin

    terminal = Terminal()
    # A script that captures the messages would wait for the answer to a question that nobody sees.
    can_ask = sys.stdin is not None and sys.stdin.isatty() and sys.stderr.isatty()
    confirm = partial(_confirm, terminal) if can_ask else None
    with reporting_errors(json=json), closing(terminal), holding_dialogue(confirm) as dialogue:

        def show(model: PinnedModel) -> None:
            terminal.close()
            print_lines(() if json else _describe(model, dry_run=dry_run))

        result = pin(
            models,
            include=include,
            source=source,
            description=description,
            update=update,
            again=again,
            all_pins=all_pins,
            main=main,
            fingerprint=fingerprint,
            node=node,
            token_file=token_file,
            policy=policy,
            log=log,
            dry_run=dry_run,
            waive=waive,
            timeout=timeout,
            on_progress=terminal.show_progress,
            on_note=terminal.note,
            on_result=show,
        )
    if json:
        print_json(result.to_dict())
    else:
        print_lines(_conclude(result))
        print_lines(_advise_pins(dialogue.pin_command))
        if dialogue.verifiable is not None and not dry_run:
            print_lines([f"Next: {_advise_verify(dialogue.verifiable, result.pinner, node, policy, log)}"])
    raise typer.Exit(result.status)


def _confirm(terminal: Terminal, question: str) -> bool:
    return terminal.ask(f"{question} (yes or no)", lambda _answer: None).lower() in ("y", "yes")


def _row(label: str, text: str) -> str:
    return format_row(label, text, len("confirmed"))


def _describe(model: PinnedModel, *, dry_run: bool) -> Iterator[str]:
    from glasslog_api.publish.submission import IN_THE_LOG

    heading = "Would pin" if dry_run and model.outcome == "pinned" else _HEADINGS[model.outcome]
    if model.problem is not None and model.problem.fact.startswith(IN_THE_LOG):
        heading = "Logged, but not confirmed"
    commit = "" if model.commit is None else f"@{model.commit[:12]}"
    index = "" if model.log_index is None or model.problem is not None else f" (log index {model.log_index})"
    yield f"{heading}: {quote_source(model.source)}{commit}{index}"
    if model.problem is not None:
        yield _row(model.problem.code, model.problem.fact)
    if model.outcome == "pinned":
        yield from _describe_contents(model)
    for change in model.changes[:_LISTED]:
        yield _row(change.change, quote(change.name))
    if more := len(model.changes[_LISTED:]):
        yield _row("", f"{more:,} more; --json lists all")
    if model.confirmed_by:
        yield _row("confirmed", f"{', '.join(model.confirmed_by)} received the same files")
    for warning in model.warnings:
        yield _row("warning", warning.fact)
    for note in model.notes:
        yield _row("note", note)
    if model.problem is not None:
        yield _row("next", model.problem.next_step)


def _describe_contents(model: PinnedModel) -> Iterator[str]:
    from glasslog_artifacts.byte_sizes import format_size

    root = "no content root" if model.content_root is None else f"content root {model.content_root[:16]}"
    yield _row("files", f"{count_of(model.files or 0, 'file')}, {format_size(model.size or 0)}, {root}")
    licence = "no licence" if model.card_license is None else f"the licence {model.card_license}"
    bases = ", ".join(map(quote_source, model.card_base_models))
    yield _row("card", f"declares {licence}, and {f'the base {bases}' if bases else 'no base model'}")
    if description := (model.statement or {}).get("predicate", {}).get("description"):
        yield _row("reason", quote_text(description, len(description)))
    for other in model.relatives[:_LISTED]:
        name = quote_name(other.name) if other.source is None else quote_source(other.source)
        match = f"{other.matching} of {other.compared} matrices match"
        match = "the same weights" if other.content_root == model.content_root else match
        yield _row("related", f"{name}: {match}; {_DECLARED[other.declared]}")
    if more := len(model.relatives[_LISTED:]):
        yield _row("related", f"{more:,} more; --json lists all")


def _conclude(result: PinResult) -> Iterator[str]:
    if not result.models:
        yield f"{result.pinner} has no standing pins from the Hub."
    if any(model.relatives for model in result.models):
        yield "A matching fingerprint is a lead. It does not show how two models are related, or who made them."
    if len(result.models) > 1:
        counts = Counter(model.outcome for model in result.models)
        outcomes = ", ".join(f"{count:,} {name}" for name, count in counts.items())
        yield f"{count_of(len(result.models), 'model')}: {outcomes}."
    if result.dry_run:
        yield "Dry run: nothing was sent. --json shows all that would become public."


def _advise_pins(command: str | None) -> list[str]:
    return [] if command is None else ["An allowlist needs further pins.", f"Next: {command}"]


def _advise_verify(model: str, pinner: str, node: str | None, policy: Path | None, log: str | None) -> str:
    """Return the command that verifies a new pin, with the log and its trust policy unless they are the defaults."""
    from glasslog_artifacts.files.locations import is_url, mask_credentials
    from glasslog_cli.node.client import find_policy

    used, default = resolve_node(node), resolve_policy()
    is_default = used is None or (default is not None and default.source == used.source)
    if policy is None and used is not None and not is_default and not used.value.startswith(ADDRESS_PREFIXES):
        policy = find_policy(Path(used.value))
    own_log, default_log = (None if each is None else each.value for each in (resolve_log(log, used), resolve_log()))
    shown_log = None if own_log in (None, default_log) else mask_credentials(own_log or "")
    is_unknown = policy is None and default is None
    where = model if is_url(model) else Path(model)
    command = format_command(
        "verify", where, pinned_by=pinner, policy="POLICY" if is_unknown else policy, log=shown_log
    )
    return f"{command}, where POLICY is the log's trust policy" if is_unknown else command
