"""``glasslog withdraw``: withdraw a release, a dataset or pins (specs/guides/labs/withdraw-a-model.md)."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, NoReturn

import typer

from glasslog.text.quoting import quote_source, quote_title
from glasslog_cli.options import JsonFlag, TokenOption, Waivers, with_headings
from glasslog_cli.output import format_row, print_error, print_json, print_lines, print_prompt
from glasslog_cli.publish.model_release import NodeOption, reporting_errors
from glasslog_host.errors import refuse
from glasslog_host.shell_commands import format_command

if TYPE_CHECKING:
    from glasslog_api.withdraw.release import WithdrawResult

_ADDRESS = re.compile("(?P<source>.+?)(?:(?P<commit>@[0-9a-f]{12})[0-9a-f]{28})?")
_REASON_HELP = (
    "error: correct a mistake and publish the version again. superseded: retire the version. "
    "safety, rights, consent-revoked, order, contamination or other: object to the files themselves."
)


@with_headings(
    {
        "Withdrawal": "reason description weights superseded_by",
        "Node and log": "node token_file policy log waive timeout",
    }
)
def command(  # noqa: PLR0913  one parameter for each option
    release: Annotated[
        str,
        typer.Argument(
            metavar="NAME@VERSION",
            help="A release, or a pinned source such as hf://ORG/NAME[@COMMIT]. A prefix AUTHOR/ says whose it is. "
            "Or your dataset: its local files, index, attestation, records root or name.",
        ),
    ],
    *,
    reason: Annotated[str, typer.Option("--reason", metavar="REASON", help=_REASON_HELP)],
    description: Annotated[str | None, typer.Option(help="An explanation for the model's users. It is public.")] = None,
    weights: Annotated[
        bool, typer.Option("--weights", help="Withdraw its weights under every name, also from future releases.")
    ] = False,
    superseded_by: Annotated[
        str | None, typer.Option(metavar="NAME@VERSION", help="Your release, pin or dataset that replaces it.")
    ] = None,
    node: NodeOption = None,
    token_file: TokenOption = None,
    policy: Annotated[
        Path | None, typer.Option(help="The trust policy that the log must satisfy. Default: from the context.")
    ] = None,
    log: Annotated[
        str | None, typer.Option(metavar="PATH|URL", help="Where to read the log. Default: your node.")
    ] = None,
    waive: Waivers = None,
    timeout: Annotated[
        float, typer.Option(min=1, help="Seconds to wait until the validators have published the withdrawal.")
    ] = 600.0,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show what it would do, and send nothing.")] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask. A script needs this.")] = False,
    json: JsonFlag = False,
) -> None:
    """Withdraw one of your releases, pins or datasets.

    `glasslog verify` refuses a withdrawn release or pin.
    This lists what the withdrawal applies to, and the logged models that were made from it or learned from it.
    It asks before it sends anything, so a script needs --yes. It succeeds only once the log shows the withdrawal.

    With a reason that objects to the files, it also vetoes other authors' pins of the source, at every pinned commit
    unless you name one, or another author's release. `glasslog pin --again` lifts a veto.
    For a dataset, such a reason also withdraws your other attestations of the same files, if their indexes are here.

    A withdrawal is public and final, and deletes nothing. Running the command again logs nothing twice.
    """
    from glasslog_api.withdraw.release import withdraw

    asks = not yes and sys.stdin is not None and sys.stdin.isatty()
    confirm = _ask if asks else _stop
    with reporting_errors(json=json):
        result = withdraw(
            release,
            reason=reason,
            description=description,
            weights=weights,
            superseded_by=superseded_by,
            node=node,
            token_file=token_file,
            policy=policy,
            log=log,
            dry_run=dry_run,
            waive=waive,
            timeout=timeout,
            confirm=None if yes else confirm,
        )
    if json:
        print_json(result.to_dict())
    else:
        was_shown = asks and result.is_new and not dry_run
        print_lines([_conclude(result), *(() if was_shown else _describe_effect(result)), *_advise(result)])


def _ask(planned: WithdrawResult) -> bool:
    _announce(planned)
    print_prompt("This is public and cannot be undone. Withdraw it? [y/N]")
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def _stop(planned: WithdrawResult) -> NoReturn:
    _announce(planned)
    fact = "nothing was withdrawn, because that cannot be undone and there is no terminal to ask on"
    refuse("WITHDRAW-03", fact, "run the same command with --yes")


def _announce(planned: WithdrawResult) -> None:
    print_error(f"{planned.publisher} is about to withdraw {_name(planned)}, reason: {planned.reason}.")
    for line in _describe_effect(planned):
        print_error(line)


def _find_vetoed(result: WithdrawResult) -> str | None:
    """Return ``AUTHOR/NAME@VERSION`` if the argument was another author's release, which the result lists first."""
    from glasslog_api.withdraw.release import VetoResult  # lazy, for start-up

    first = result.releases[0] if isinstance(result, VetoResult) and result.releases else ""
    return first if first.endswith(f"/{result.name}@{result.version}") else None


def _is_of_pins(result: WithdrawResult) -> bool:
    is_own_release = f"{result.name}@{result.version}" in result.releases
    return bool(result.pins) and not is_own_release and _find_vetoed(result) is None


def _name(result: WithdrawResult) -> str:
    if result.datasets:
        return f"the dataset {quote_title(result.name, result.version or None)}"
    if (vetoed := _find_vetoed(result)) is not None:
        return _join_titles([vetoed])
    if not _is_of_pins(result):
        return quote_title(result.name, result.version)
    commit = f"@{result.version[:12]}" if result.version else ""
    is_one = bool(commit) or len(result.pins) == 1
    return f"the {'pin' if is_one else 'pins'} of {quote_source(result.name)}{commit}"


def _join_pins(addresses: Iterable[str]) -> str:
    parts = (_ADDRESS.fullmatch(address) for address in addresses)
    return ", ".join(quote_source(part["source"]) + (part["commit"] or "") for part in filter(None, parts))


def _conclude(result: WithdrawResult) -> str:
    what = f"{_name(result)} as {result.publisher}, reason: {result.reason}"
    if result.log_index is None:
        return f"Dry run: this would withdraw {what}. Nothing was sent."
    if result.is_new:
        return f"Withdrew {what} (log index {result.log_index})."
    return f"Already withdrew {what} (log index {result.log_index}). Nothing was sent."


def _join_titles(titles: Iterable[str]) -> str:
    from glasslog_api.publish.author_search import split_author  # lazy, for start-up

    shown = list[str]()
    for author, title in map(split_author, titles):
        name, _, version = title.rpartition("@")
        shown.append(("" if author is None else f"{author}/") + quote_title(name, version))
    return ", ".join(shown)


def _row(label: str, text: str) -> str:
    return format_row(label, text, len("applies to"))


def _describe_dataset(dataset: Mapping[str, Any]) -> str:
    title = quote_title(dataset["name"], dataset["version"])
    return f"{title}, records root {dataset['records_root'][:16]} (log index {dataset['log_index']})"


def _describe_effect(result: WithdrawResult) -> Iterator[str]:
    from glasslog.predicates.withdrawal import NOT_FOR_CAUSE  # lazy, for start-up
    from glasslog_api.publish.author_search import split_author
    from glasslog_api.withdraw.release import VetoResult

    for dataset in result.datasets:
        yield _row("applies to", _describe_dataset(dataset))
    for dataset in result.possible_copies:
        text = (
            f"{_describe_dataset(dataset)}, which has the same size; its files cannot be compared without both indexes"
        )
        step = format_command("withdraw", dataset["records_root"], reason=result.reason)
        yield _row("but not to", f"{text}. If they are the same: {step}")
    # Another author's release is refused only by readers who accept whoever withdraws (VD5).
    of_others = [title for title in result.releases if split_author(title)[0] is not None]
    own = [title for title in result.releases if title not in of_others]
    for affected in filter(None, (_join_pins(result.pins), _join_titles(own))):
        yield _row("applies to", affected)
    if of_others:
        yield _row("applies to", f"{_join_titles(of_others)}, only for readers who also accept {result.publisher}")
    for copy in result.copies if isinstance(result, VetoResult) else ():
        if "pin" in copy:
            what = f"{_join_pins([copy['pin']])}, pinned by {copy['pinned_by']}"
            yield _row("vetoes", f"{what}, by logging a withdrawn copy of that pin")
        else:
            what = f"{_join_titles([copy['release']])}, released by {copy['released_by']}"
            yield _row("vetoes", f"{what}, by logging a withdrawn pin of its files")
    is_own_release = not _is_of_pins(result) and _find_vetoed(result) is None
    if not is_own_release and result.still_valid:
        yield _row("but not to", _join_pins(result.still_valid))
    elif result.reason not in NOT_FOR_CAUSE:
        namesakes = [each for each in result.still_valid if each.endswith(f"/{result.name}@{result.version}")]
        if same := [each for each in result.still_valid if each not in namesakes]:
            text = f"{_join_titles(same)}, with the same weights; add --weights to withdraw the weights too"
            yield _row("but not to", text)
        if namesakes:
            yield _row("but not to", f"{_join_titles(namesakes)}; to veto such a release, name it with its author")
    yield from _describe_dependents(result, is_own_release=is_own_release)


def _describe_dependents(result: WithdrawResult, *, is_own_release: bool) -> Iterator[str]:
    from glasslog.predicates.withdrawal import NOT_FOR_CAUSE  # lazy, for start-up

    for dependent in result.dependents:
        text = f"{quote_title(dependent.name, dependent.version)} by {dependent.author}"
        if dependent.is_pinned:
            address = "@".join(filter(None, [dependent.name, dependent.version]))
            text = f"{_join_pins([address])}, according to its model card or its release, pinned by {dependent.author}"
        text += f" (log index {dependent.log_index})"
        is_uncited = is_own_release and not dependent.cites and not dependent.is_pinned
        yield _row("used by", f"{text}, which does not cite you" if is_uncited else text)
    if result.reason not in NOT_FOR_CAUSE and {each.is_pinned for each in result.dependents} == {True, False}:
        yield _row("note", "a pin of a released model is stopped only for readers who also name its publisher")
    if not result.has_all_dependents:
        yield _row("used by", "possibly others: the search was incomplete")
    elif not result.dependents:
        yield _row("used by", "no model in the log" if result.datasets else "no other model in the log")


def _advise(result: WithdrawResult) -> Iterator[str]:
    from glasslog.predicates.withdrawal import NOT_FOR_CAUSE  # lazy, for start-up

    if result.log_index is None:
        return
    if result.checked_with_policy:
        yield "The withdrawal is logged, under a checkpoint that satisfies your trust policy."
    else:
        yield "The withdrawal is in your node's copy of the log. No trust policy was given to verify that copy."
    if result.datasets:
        if result.reason not in NOT_FOR_CAUSE:
            yield "`glasslog verify` with a log warns of the models that cite it, and refuses them with --strict."
        return
    if _find_vetoed(result) is not None:
        yield f"Allowlist rules that name {result.publisher} refuse these weights, whoever released them."
        yield "Copies that are already loaded keep running."
        yield "To lift the veto, pin a download of the release: `glasslog pin FOLDER --source URI --again`."
        return
    if _is_of_pins(result):
        if result.reason not in NOT_FOR_CAUSE:
            yield f"Allowlist rules that name {result.publisher} refuse these weights, whoever pinned them."
        yield "Copies that are already loaded keep running."
        yield "To pin these files again, add --again to `glasslog pin`."
        return
    yield "Offline checks of its proof file still pass, so also remove the download and tell its users."
