"""``glasslog.pin``: log what a source serves for somebody else's model (specs/guides/verifying/pin-a-model.md)."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

from glasslog.gate.rejections_and_waivers import Waive, read_waivers
from glasslog.predicates.pin import DESCRIPTION_CHARACTERS_MAX, HUB_PREFIX
from glasslog_api.arguments import (
    OneOrMany,
    OnNote,
    OnProgress,
    StrPath,
    ignore_note,
    ignore_progress,
    is_text,
    list_values,
    translate_errors,
)
from glasslog_api.pin.allowlist_needs import AllowlistNeeds
from glasslog_api.pin.history import list_watched
from glasslog_api.pin.pinner import NotPinnedError, Pinner, PinOptions
from glasslog_api.pin.result import PinnedModel, PinResult
from glasslog_api.pin.targets import Target, list_targets
from glasslog_api.publish.submission import TIMEOUT_SECONDS, LogSession, adapting_next_steps, open_session
from glasslog_api.verify.result import Reason
from glasslog_artifacts.files.locations import mask_credentials
from glasslog_artifacts.weights.loader_references import format_address
from glasslog_host.advice import fit_error, python_interface
from glasslog_host.contexts import resolve_node
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.shell_commands import format_command

_CORRUPT = ("PIN-03", "PIN-04")
_NODE_FAILURES = ("CLIENT-01", "HTTP-02", "PUBLISH-08", "WITNESS-")  # every further model would fail in the same way


@python_interface({"--all": "all_pins=True"})
def pin(  # noqa: D417, PLR0913  one keyword for each option; related ones are described together
    models: OneOrMany | None = None,
    *,
    include: OneOrMany | None = None,
    source: str | None = None,
    description: str | None = None,
    update: bool = False,
    again: bool = False,
    all_pins: bool = False,
    main: str | None = None,
    fingerprint: bool = True,
    node: StrPath | None = None,
    token_file: StrPath | None = None,
    policy: StrPath | None = None,
    log: StrPath | None = None,
    dry_run: bool = False,
    waive: Waive = None,
    timeout: float = TIMEOUT_SECONDS,
    on_progress: OnProgress | None = None,
    on_note: OnNote | None = None,
    on_result: Callable[[PinnedModel], None] | None = None,
) -> PinResult:
    """Pin models that others published: read their files, and log the digests without claiming authorship.

    Each model is logged as soon as it is read, and calling it again logs nothing twice.

    Args:
        models: One or several of ``hf://ORG/NAME[@REVISION]``; or a folder, a file or an object-store URL.
        include: Pin only the files that match these patterns, as for ``hf download``.
        source: The public URI under which a folder, a file or an object store is pinned. Its location stays private.
        description: A public ticket or reason of at most 400 characters. A new one for a named model logs a new pin.
        update, again: Pin a source that has changed since its last pin; pin files or weights that you withdrew.
        all_pins: Instead of ``models``, check each of your standing pins from the Hub.
        main, fingerprint: The weights file, if there are several models; whether to add and compare a fingerprint.
        node, token_file: Your node's address or configuration file; its token. Default: the environment or context.
        policy, log: The trust policy that the log must satisfy; where to read the log. Default: context; the node.
        dry_run, timeout: Read the models but send nothing; seconds to wait for the log.
        waive: The IDs of findings to ignore, such as of a private name or of a file that looks like a secret.
        on_progress, on_note: Called with a stage, the units done and the total; with the size of each model.
        on_result: Called with each model's result as soon as it is known.

    Returns:
        The outcome for each model. A model that fails raises nothing and does not stop the others, so check ``ok``.

    Raises:
        OperatingError: PIN-01 or LOCATION-01 invalid arguments; the node or the log cannot be reached or confirmed.

    Example:
        >>> glasslog.pin("hf://openai-community/gpt2", include=["*.json", "model.safetensors"]).ok
        True
    """
    with adapting_next_steps(), translate_errors(), as_operating(), ExitStack() as stack:
        targets = _choose_targets(models, source, include, main, all_pins=all_pins, again=again)
        options = PinOptions(
            description=_check_description(description),
            update=update,
            again=again,
            main=main,
            fingerprint=fingerprint,
            dry_run=dry_run,
            waivers=read_waivers(waive),
            on_progress=on_progress or ignore_progress,
            on_note=on_note or ignore_note,
        )
        if (found := resolve_node(node)) is None:
            refuse("CLIENT-03", "no node is given", "start a log with `glasslog init NAME`, or add --node or a context")
        session = open_session(stack, found, token_file, log, policy, timeout)
        session.open()
        settings = {"node": node, "token_file": token_file, "policy": policy, "log": log}
        return _pin_all(session, options, targets or list_watched(session.own), settings, on_result)


def _choose_targets(
    models: OneOrMany | None,
    source: str | None,
    include: OneOrMany | None,
    main: str | None,
    *,
    all_pins: bool,
    again: bool,
) -> list[Target]:
    """Return the models that were named; none with ``all_pins``, whose targets are in the log."""
    words, patterns = list_values(models), list_values(include)
    if all_pins and (words or patterns or again or source is not None or main is not None):
        refuse("PIN-01", "--all checks your pins as they were logged", "give it no model, and no option for one")
    return [] if all_pins else list_targets(words, source, patterns, main)


def _check_description(text: str | None) -> str | None:
    if text is None:
        return None
    if not text.strip():  # such as an unset shell variable
        refuse("PIN-01", "--description is empty", "give a ticket or a reason, or leave it out")
    if len(text) > DESCRIPTION_CHARACTERS_MAX:
        fact = f"--description has {len(text):,} characters, and the limit is {DESCRIPTION_CHARACTERS_MAX}"
        refuse("PIN-01", fact, "shorten it, for example to the number of a ticket")
    if not is_text(text):
        refuse("PIN-01", "--description is not valid UTF-8", "check the encoding of your terminal or script")
    return text


def _pin_all(
    session: LogSession,
    options: PinOptions,
    targets: Sequence[Target],
    settings: Mapping[str, StrPath | None],
    on_result: Callable[[PinnedModel], None] | None,
) -> PinResult:
    """Pin the targets. The commands that are advised repeat the ``settings`` that the caller gave."""
    shown = {name: _show(value) for name, value in settings.items() if value is not None}
    format_pin = partial(format_command, "pin", **shown, no_fingerprint=not options.fingerprint)
    needs = AllowlistNeeds(session.own, targets)
    results = tuple(_pin_each(session, Pinner(session, options, needs), targets, format_pin, on_result))
    options.dialogue.pin_command = format_pin(*needs.addresses) if needs.addresses else None
    return PinResult(pinner=session.name, dry_run=options.dry_run, models=results)


def _show(setting: StrPath) -> str:
    text = os.fspath(setting)
    return mask_credentials(text) if "://" in text else text


def _pin_each(
    session: LogSession,
    pinner: Pinner,
    targets: Iterable[Target],
    format_pin: Callable[..., str],
    on_result: Callable[[PinnedModel], None] | None,
) -> Iterator[PinnedModel]:
    node_failure: Reason | None = None
    for target in targets:
        if node_failure is None:
            result = _pin_one(session, pinner, target)
        else:
            problem = replace(node_failure, fact=f"it was not read, because {node_failure.fact}")
            result = PinnedModel(source=target.source, outcome="failed", problem=problem)
        if result.problem is not None and result.problem.code.startswith(_NODE_FAILURES):
            node_failure = node_failure or result.problem
        if target.is_watched and result.problem is not None and result.outcome == "withdrawn":
            result = replace(result, problem=_advise_by_name(result.problem, target, format_pin))
        if on_result is not None:
            on_result(result)
        yield result


def _advise_by_name(problem: Reason, target: Target, format_pin: Callable[..., str]) -> Reason:
    """Replace the advice to add ``--again``, which ``--all`` does not take."""
    if "--again" not in problem.next_step:
        return problem
    address = format_address(target.source.removeprefix(HUB_PREFIX), target.revision)
    command = format_pin(address, include=target.include, update=True, again=True)
    return replace(problem, next_step=f"to pin them in spite of the withdrawal, run `{command}`")


def _pin_one(session: LogSession, pinner: Pinner, target: Target) -> PinnedModel:
    try:
        with adapting_next_steps(), session.reporting_progress():
            result = pinner.pin(target)
    except NotPinnedError as error:
        result = error.result
    except OperatingError as error:
        fit_error(error)
        problem = Reason.from_error(error)
        return PinnedModel(
            source=target.source, outcome="corrupt" if error.code in _CORRUPT else "failed", problem=problem
        )
    return replace(result, notes=tuple(pinner.notes))
