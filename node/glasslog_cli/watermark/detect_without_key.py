"""``glasslog watermark test-keyless`` and ``commit-day``: detect distillation without a watermark (B19)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from json import dumps
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog_cli.attest.destination import Destination, check_destination, emit_test_result, with_finding_destination
from glasslog_cli.options import JsonFlag, location_option, with_options
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog.detection.watermark.keyless_detection import GroupMeasurement, KeylessResult
    from glasslog.encoding.statement import Statement
    from glasslog.predicates.base import Subject
    from glasslog.predicates.examiner_results import TestedRule
    from glasslog_lab.detection.watermark.keyless_measurement import ServedOutputs

EXIT_UNTESTED, EXIT_LEAD, EXIT_NOTHING = 1, 3, 4

ServedFile = Annotated[
    Path, typer.Argument(help="The outputs that you served: a JSONL file with `prompt` and `answer` fields.")
]


@dataclass(frozen=True, slots=True)
class _KeylessResult:
    """The result of a keyless test, its suspect, and the number of control outputs."""

    judged: KeylessResult
    suspect: Subject
    others: int

    def to_value(self) -> dict[str, Any]:
        """Return the result as JSON fields."""
        judged, is_tested = self.judged, self.judged.outcome != "unable"
        return {
            "outcome": judged.outcome,
            "grade": judged.grade,
            "says": judged.says,
            "does_not_show": judged.does_not_show,
            "tokens": judged.fit.places,
            "z": judged.fit.z if is_tested else None,
            "difference": judged.difference if is_tested else None,
            "log10_bound": judged.log10_bound if is_tested else None,
            "tries": judged.tries,
            "rules": [{"rule": rule.rule, "state": rule.state, "note": rule.note} for rule in judged.rules],
        }

    def lines(self) -> list[str]:
        """Return the result as lines of text."""
        from glasslog.detection.grading import format_count, format_odds

        judged = self.judged
        headline = "NOT TESTED" if judged.outcome == "unable" else "NOTHING FOUND"
        lines = ["A LEAD" if judged.grade == "lead" else headline, judged.says, judged.does_not_show]
        known = ", ".join(
            f"{name}:{digest.hex() if isinstance(digest, bytes) else digest}"
            for name, digest in self.suspect.digest.items()
        )
        lines.append(f"  suspect  {known} ({quote(self.suspect.name)})")
        lines.append(f"  outputs  {judged.fit.places:,} sampled tokens, compared with {self.others:,} other outputs")
        if judged.outcome != "unable":
            odds = format_odds(judged.log10_bound)
            chance = (
                f"at most 1 in {odds}, if the sampling probabilities are right"
                if judged.log10_bound < -1
                else "not significant"
            )
            tries = f"{format_count(judged.tries)} {'attempt' if judged.tries == 1 else 'attempts'} in all"
            lines.append(f"  z        {judged.fit.z:.2f} standard deviations")
            lines.append(f"  p-value  {chance}; {tries}")
        marks = {"held": "passed", "broken": "FAILED", "unknown": "unknown"}
        return [*lines, *(f"  {marks[rule.state]:<9}{rule.rule}  {rule.note}" for rule in judged.rules)]


@dataclass(frozen=True, slots=True)
class Serving:
    """The sampling settings with which a lab served its outputs."""

    temperature: Annotated[float, typer.Option(min=0.01, help="The sampling temperature that you served with.")] = 1.0
    top_k: Annotated[int | None, typer.Option(min=1, help="The top-k limit that you served with, if any.")] = None
    top_p: Annotated[
        float | None, typer.Option(min=0.001, max=1.0, help="The top-p limit that you served with, if any.")
    ] = None
    key: Annotated[
        Path | None, typer.Option(metavar="KEYFILE", help="The watermark key that you served with, if any.")
    ] = None

    def describe(self) -> str:
        """Return the settings as the text that a finding records."""
        limits = {"top-k": self.top_k, "top-p": self.top_p}
        cuts = [f"{name} {value:g}" for name, value in limits.items() if value is not None]
        return ", ".join([f"temperature {self.temperature:g}", *cuts, *["under coins"] * (self.key is not None)])


def _with_serving(command: Callable[..., None]) -> Callable[..., None]:
    return with_options(command, "serving", Serving)


@with_finding_destination
@_with_serving
def run_keyless_test(  # noqa: PLR0913 - a command's options
    *,
    answers: ServedFile,
    others: Annotated[
        Path | None,
        typer.Option(
            help="All other outputs of that day, in the same format. Without this control nothing can be detected."
        ),
    ] = None,
    model: Annotated[str, location_option("Your model that produced the outputs. A Hub name also works.")],
    reference: Annotated[str, location_option("The public model that the suspect was made from, or a similar one.")],
    suspect: Annotated[str, location_option("The model that may be distilled from the outputs.")],
    day: Annotated[
        Path | None,
        typer.Option(
            metavar="BUNDLE", help="The proof bundle of the usage attestation that commits to that day's outputs."
        ),
    ] = None,
    policy: Annotated[Path | None, typer.Option(help="With --day: the trust policy that verifies the bundle.")] = None,
    tries: Annotated[
        int,
        typer.Option(
            "--attempts",
            min=1,
            help="How many groups and suspects you tested in all. The p-value is multiplied by this.",
        ),
    ] = 1,
    examiner: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="The organisation that runs the test. Required to attest the finding."),
    ] = None,
    serving: Serving,
    to: Destination,
) -> None:
    """Test for distillation without a watermark. The result is at most a lead.

    The test checks whether a suspect fits the outputs served to one group of accounts better than the other outputs of
    that day. It needs the exact sampling probabilities, so give every sampling setting that you served with. With -o,
    --spool or --node the finding is attested.

    Exit status: 1 not testable, 2 missing input, 3 a lead, 4 nothing found.
    """
    from glasslog.detection.watermark.keyless_detection import evaluate, skip_day_check

    check_destination(to)
    if examiner is None and to.is_named:
        refuse("COINS-18", "no examiner is given", "add --examiner with your organisation's name")
    check = None if day is None else _read_day(day, policy)
    measured = _measure([answers] if others is None else [answers, others], serving, model, reference, suspect)
    texts = [pair for file in measured.files for pair in file.texts]
    judged = evaluate(measured.group, measured.others, skip_day_check() if check is None else check(texts), tries)
    tested = _KeylessResult(judged, measured.suspect, len(measured.others.fits))
    finding = None if examiner is None else _make_finding(measured, judged, serving, examiner)
    status = {"unable": EXIT_UNTESTED, "linked": EXIT_LEAD}.get(judged.outcome, EXIT_NOTHING)
    emit_test_result(tested, finding, to, describe_policy(None if day is None else policy), status)
    raise typer.Exit(status)


def _read_day(bundle: Path, policy: Path | None) -> Callable[[Sequence[tuple[str, str]]], TestedRule]:
    """Verify a day's usage bundle, and return a function that checks outputs against the bundle's commitment.

    Raises:
        OperatingError: COINS-18 if there is no policy or the bundle commits to no outputs; as ``verify_bundle``.
    """
    from glasslog.bundle.encoding import BUNDLE_BYTES_MAX
    from glasslog.bundle.verifier import verify_bundle
    from glasslog.detection.watermark.keyless_detection import DAY_METHOD, check_day
    from glasslog.predicates.registry import read_statement
    from glasslog.predicates.usage_terms_and_reports import ApiUsage
    from glasslog_reader.trust_files import about_file, load_policy

    if policy is None:
        refuse("COINS-18", "--day needs a trust policy to verify the bundle", "add --policy FILE")
    trusted = load_policy(policy)
    with about_file(bundle):
        verified = verify_bundle(read_small(bundle, BUNDLE_BYTES_MAX), trusted)
        usage = None if verified.statement is None else read_statement(verified.statement)
    if not isinstance(usage, ApiUsage) or all(sketch.method != DAY_METHOD for sketch in usage.sketches):
        step = "give the bundle of an attestation made from the output of `glasslog watermark commit-day`"
        refuse("COINS-18", f"{bundle} does not commit to a day's outputs", step)
    return lambda texts: check_day(texts, usage, verified.author, verified.no_later_than, verified.index)


@dataclass(frozen=True, slots=True)
class _Measurement:
    """How well the suspect model fits the served and the control outputs, with the files and the three models used."""

    files: Sequence[ServedOutputs]
    group: GroupMeasurement
    others: GroupMeasurement
    own: Subject
    reference: Subject
    suspect: Subject


def _measure(files: Sequence[Path], serving: Serving, model: str, reference: str, suspect: str) -> _Measurement:
    """Measure the suspect's fit to the outputs in the first file, and to those in the second if there is one."""
    from glasslog.predicates.base import Subject
    from glasslog.predicates.field_types import TENSORS
    from glasslog_artifacts.files.digest_cache import open_user_cache
    from glasslog_artifacts.progress import show_steps
    from glasslog_lab.detection.watermark.keyless_measurement import (
        KeylessMeasurement,
        find_longest,
        read_served,
        reconstruct_sampling,
    )
    from glasslog_lab.detection.watermark.language_models import LanguageModel

    own = LanguageModel.open(model)
    read = [read_served(path, own) for path in files]
    for line in dict.fromkeys(note for file in read for note in file.notes):
        print_error(line)
    server = reconstruct_sampling(own, serving.temperature, serving.key, serving.top_k, serving.top_p)
    usual, suspected = LanguageModel.open(reference), LanguageModel.open(suspect)
    longest = find_longest(server, own, usual, suspected)
    with show_steps() as steps:
        group, others = KeylessMeasurement(server, usual, suspected, longest, steps).measure(
            *(file.answers for file in read)
        )
    if not group.fits:
        fact = f"{quote(str(files[0]))} has no sampled token among the first {longest:,}"
        refuse("COINS-22", fact, "give outputs that were sampled, not decoded greedily")
    cache = open_user_cache()
    return _Measurement(
        read,
        group,
        others,
        *(
            Subject(Path(language_model.name).name or "model", {TENSORS: language_model.find_root(cache)})
            for language_model in (own, usual, suspected)
        ),
    )


def _make_finding(measured: _Measurement, judged: KeylessResult, serving: Serving, examiner: str) -> Statement:
    from glasslog.detection.watermark.keyless_detection import make_finding
    from glasslog.predicates.field_types import Organisation, Resource

    group, *others = measured.files
    own, reference = (
        Resource(name=subject.name, digest=subject.digest) for subject in (measured.own, measured.reference)
    )
    with as_operating():
        return make_finding(
            judged,
            measured.suspect,
            own,
            answers=group.sha256,
            used=[reference, *(Resource(name="other answers", digest={"sha256": file.sha256}) for file in others)],
            parameters=serving.describe(),
            examiner=Organisation(name=examiner),
        )


def commit_day(
    answers: ServedFile,
    date: Annotated[
        str, typer.Option(metavar="DATE", help="The day on which you served the outputs, such as 2027-01-31.")
    ],
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the facts file (JSON).")],
    as_json: JsonFlag = False,
) -> None:
    """Commit to all outputs that you served on one day.

    This writes a facts file for `glasslog attest usage`, which puts the commitment in the log. Keep the file of
    outputs: `glasslog watermark test-keyless` needs all of it.
    """
    from glasslog.detection.watermark.keyless_detection import DAY_METHOD, digest_day
    from glasslog_lab.detection.watermark.model_outputs import read_outputs

    _, outputs = read_outputs(answers)
    root = digest_day(output.digested for output in outputs).hex()
    facts = {
        "side": "provider",
        "period": {"start": date, "end": date},
        "volumes": [{"unit": "answers", "amount": str(len(outputs))}],
        "sketches": [{"method": DAY_METHOD, "of": "answers", "commitment": {"digest": {"sha256": root}}}],
    }
    write_output(output, dumps(facts, indent=2).encode() + b"\n")
    if as_json:
        print_json({"output": str(output), "answers": len(outputs), "root": root})
        return
    step = format_command("attest", "usage", facts=output, subject="MODEL", agreement="ID", node="CONFIG")
    print_line(f"{output}: commits to {len(outputs):,} outputs of {date} with the root {root}")
    print_line(f"Next: log it, replacing the words in capitals: {step}")
