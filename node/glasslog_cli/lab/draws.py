"""``coins draws`` and ``coins day``: whether a suspect fits a lab's very answers, and what was served (B19)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from json import dumps
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog_cli.lab.emit import (
    AsJson,
    Destination,
    check_destination,
    emit_tested,
    with_destination,
    with_options,
)
from glasslog_cli.location_parameters import location_option
from glasslog_cli.output import print_json, print_line
from glasslog_host.commands import spell_command
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files import read_small, write_whole
from glasslog_host.texts import quote

if TYPE_CHECKING:
    from glasslog.detection.draws import Drawn, Judged
    from glasslog.predicates.base import Subject
    from glasslog.predicates.examining import TestedRule
    from glasslog.statement import Statement
    from glasslog_lab.coins.draws import Served

EXIT_UNTESTED, EXIT_LEAD, EXIT_NOTHING = 1, 3, 4

ServedFile = Annotated[Path, typer.Argument(help="Answers as you served them: `prompt` and `answer`, one a line.")]


@dataclass(frozen=True, slots=True)
class _Tested:
    """What a test came to, of whom, and how many answers it looked at."""

    judged: Judged
    suspect: Subject
    others: int

    def to_value(self) -> dict[str, Any]:
        """Return it as members of a JSON object."""
        judged, is_tested = self.judged, self.judged.outcome != "unable"
        return {
            "outcome": judged.outcome, "grade": judged.grade, "says": judged.says,
            "does_not_show": judged.does_not_show, "tokens": judged.fit.places,
            "z": judged.fit.z if is_tested else None, "difference": judged.difference if is_tested else None,
            "log10_bound": judged.log10_bound if is_tested else None, "tries": judged.tries,
            "rules": [{"rule": one.rule, "state": one.state, "note": one.note} for one in judged.rules],
        }  # fmt: skip

    def lines(self) -> list[str]:
        """Return it for people."""
        from glasslog.detection.checking import tell_number, tell_odds

        judged = self.judged
        headline = "UNABLE to test" if judged.outcome == "unable" else "NOTHING FOUND"
        lines = ["A LEAD" if judged.grade == "lead" else headline, judged.says, judged.does_not_show]
        known = ", ".join(
            f"{name}:{one.hex() if isinstance(one, bytes) else one}" for name, one in self.suspect.digest.items()
        )
        lines.append(f"  suspect  {known} ({quote(self.suspect.name)})")
        lines.append(f"  answers  {judged.fit.places:,} drawn tokens, beside {self.others:,} other answers")
        if judged.outcome != "unable":
            odds = tell_odds(judged.log10_bound)
            chance = f"at most once in {odds}, if the chances are right" if judged.log10_bound < -1 else "often"
            tries = f"{tell_number(judged.tries)} looked at in all"
            lines.append(f"  z        {judged.fit.z:.2f} standard deviations")
            lines.append(f"  chance   fits as well {chance}; {tries}")
        marks = {"held": "held", "broken": "BROKEN", "unknown": "unknown"}
        return [*lines, *(f"  {marks[one.state]:<9}{one.rule}  {one.note}" for one in judged.rules)]


@dataclass(frozen=True, slots=True)
class Serving:
    """The sampling settings with which a lab served its outputs."""

    temperature: Annotated[float, typer.Option(min=0.01, help="At which temperature you served.")] = 1.0
    top_k: Annotated[int | None, typer.Option(min=1, help="Among how many tokens you drew, if you cut there.")] = None
    top_p: Annotated[
        float | None, typer.Option(min=0.001, max=1.0, help="Up to which chance in all you drew, if you cut there.")
    ] = None
    key: Annotated[
        Path | None, typer.Option(metavar="KEYFILE", help="The key that you served with, if there was one.")
    ] = None

    def describe(self) -> str:
        """Return the settings in words."""
        said = {"top-k": self.top_k, "top-p": self.top_p}
        cuts = [f"{name} {value:g}" for name, value in said.items() if value is not None]
        return ", ".join([f"temperature {self.temperature:g}", *cuts, *["under coins"] * (self.key is not None)])


def _with_serving(command: Callable[..., None]) -> Callable[..., None]:
    return with_options(command, "serving", Serving)


@with_destination
@_with_serving
def draws(  # noqa: PLR0913 - a command's options
    *,
    answers: ServedFile,
    others: Annotated[
        Path | None,
        typer.Option(help="All other answers of that day, likewise. Without them nothing can be found."),
    ] = None,
    model: Annotated[str, location_option("Your model that gave them, also by its Hub name.")],
    reference: Annotated[str, location_option("The public model from which the suspect was made, or one like it.")],
    suspect: Annotated[str, location_option("The model that may have learned from the answers.")],
    day: Annotated[
        Path | None,
        typer.Option(metavar="BUNDLE", help="The bundle of the `api-usage` statement that fixed that day's answers."),
    ] = None,
    policy: Annotated[Path | None, typer.Option(help="With --day: the policy by which the bundle is verified.")] = None,
    tries: Annotated[int, typer.Option(min=1, help="How many groups and suspects you looked at, in all.")] = 1,
    examiner: Annotated[str | None, typer.Option(metavar="NAME", help="Who examines. Needed to state it.")] = None,
    serving: Serving,
    to: Destination,
) -> None:
    """Look whether a suspect fits a group's answers better than others of that day. That is a lead, and never more.

    It takes the chances with which your model drew them, so name all that came between the model and its answers. The
    finding is stated where -o, --spool or --node say so, or their variables. Status: 1 it cannot be tested, 2 something
    is missing, 3 a lead, 4 nothing found.
    """
    from glasslog.detection.draws import judge, miss_day

    check_destination(to)
    if examiner is None and to.is_named:
        refuse("COINS-18", "nothing says who examined", "name yourself with --examiner")
    check = None if day is None else _read_day(day, policy)
    measured = _measure([answers] if others is None else [answers, others], serving, model, reference, suspect)
    texts = [pair for one in measured.files for pair in one.texts]
    judged = judge(measured.group, measured.others, miss_day() if check is None else check(texts), tries)
    tested = _Tested(judged, measured.suspect, len(measured.others.fits))
    finding = None if examiner is None else _make_finding(measured, judged, serving, examiner)
    emit_tested(tested, finding, to, describe_policy(None if day is None else policy))
    raise typer.Exit({"unable": EXIT_UNTESTED, "linked": EXIT_LEAD}.get(judged.outcome, EXIT_NOTHING))


def _read_day(bundle: Path, policy: Path | None) -> Callable[[Sequence[tuple[str, str]]], TestedRule]:
    """Return what says whether answers, of the group and others, are those that the log has for that day.

    Raises:
        OperatingError: COINS-18, no policy is named, or the bundle fixes no day's answers; as ``verify_bundle``.
    """
    from glasslog.bundle.form import BUNDLE_BYTES_MAX
    from glasslog.bundle.verifying import verify_bundle
    from glasslog.detection.draws import DAY_METHOD, check_day
    from glasslog.predicates.rights import ApiUsage
    from glasslog.predicates.vocabulary import read_statement
    from glasslog_reader.files import about_file, load_policy

    if policy is None:
        refuse("COINS-18", "--day needs a policy to verify the bundle by", "add --policy FILE")
    trusted = load_policy(policy)
    with about_file(bundle):
        verified = verify_bundle(read_small(bundle, BUNDLE_BYTES_MAX), trusted)
        said = None if verified.statement is None else read_statement(verified.statement)
    if not isinstance(said, ApiUsage) or all(one.method != DAY_METHOD for one in said.sketches):
        step = "name the bundle of a statement that was made from what `glasslog coins day` wrote"
        refuse("COINS-18", f"{bundle} fixes no day's answers", step)
    return lambda texts: check_day(texts, said, verified.author, verified.no_later_than, verified.index)


@dataclass(frozen=True, slots=True)
class _Measured:
    """What was measured, from which files of answers, and the models by content root."""

    files: Sequence[Served]
    group: Drawn
    others: Drawn
    own: Subject
    reference: Subject
    suspect: Subject


def _measure(files: Sequence[Path], serving: Serving, model: str, reference: str, suspect: str) -> _Measured:
    """Return how the suspect fits the answers in the first file, and those in the second if there is one."""
    from glasslog.predicates.base import Subject
    from glasslog.predicates.values import TENSORS
    from glasslog_lab.cache import Cache, find_cache_folder
    from glasslog_lab.coins.draws import Measuring, find_longest, read_served, serve_again
    from glasslog_lab.coins.language_models import LanguageModel
    from glasslog_lab.progress import show_steps

    own = LanguageModel.open(model)
    read = [read_served(one, own) for one in files]
    for line in dict.fromkeys(note for one in read for note in one.notes):
        typer.echo(line, err=True)
    server = serve_again(own, serving.temperature, serving.key, serving.top_k, serving.top_p)
    usual, suspected = LanguageModel.open(reference), LanguageModel.open(suspect)
    longest = find_longest(server, own, usual, suspected)
    with show_steps() as steps:
        group, others = Measuring(server, usual, suspected, longest, steps).measure(*(one.answers for one in read))
    if not group.fits:
        fact = f"{quote(str(files[0]))} has no token that was drawn within the first {longest:,}"
        refuse("COINS-22", fact, "name answers that were sampled")
    cache = Cache(find_cache_folder())
    return _Measured(
        read,
        group,
        others,
        *(Subject(Path(one.name).name or "model", {TENSORS: one.find_root(cache)}) for one in (own, usual, suspected)),
    )


def _make_finding(measured: _Measured, judged: Judged, serving: Serving, examiner: str) -> Statement:
    from glasslog.detection.draws import make_finding
    from glasslog.predicates.values import Organisation, Resource

    group, *others = measured.files
    own, reference = (Resource(name=one.name, digest=one.digest) for one in (measured.own, measured.reference))
    with as_operating():
        return make_finding(
            judged,
            measured.suspect,
            own,
            answers=group.sha256,
            used=[reference, *(Resource(name="other answers", digest={"sha256": one.sha256}) for one in others)],
            parameters=serving.describe(),
            examiner=Organisation(name=examiner),
        )


def fix_day(
    answers: ServedFile,
    date: Annotated[str, typer.Option(metavar="DATE", help="The day on which you served them, such as 2027-01-31.")],
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the facts, as JSON.")],
    as_json: AsJson = False,
) -> None:
    """Write down by digest what you served on a day: facts for an `api-usage` statement, which fixes it in the log.

    Name a file with all answers of that day. Keep it: a later test needs it whole.
    """
    from glasslog.detection.draws import DAY_METHOD, digest_day
    from glasslog_lab.coins.answers import read_outputs

    _, outputs = read_outputs(answers)
    root = digest_day(output.digested for output in outputs).hex()
    facts = {
        "side": "provider",
        "period": {"start": date, "end": date},
        "volumes": [{"unit": "answers", "amount": str(len(outputs))}],
        "sketches": [{"method": DAY_METHOD, "of": "answers", "commitment": {"digest": {"sha256": root}}}],
    }
    write_whole(output, dumps(facts, indent=2).encode() + b"\n")
    if as_json:
        print_json({"output": str(output), "answers": len(outputs), "root": root})
        return
    step = spell_command("attest", "usage", facts=output, subject="MODEL", agreement="ID", node="CONFIG")
    print_line(f"{output}: {len(outputs):,} answers of {date}, by their root {root}")
    print_line(f"Next: log it, with your own for the capitals: {step}")
