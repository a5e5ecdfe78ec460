"""``glasslog bench watermark``, ``fingerprint`` and ``overlap``: measure the accuracy of the detection methods."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

import typer

from glasslog_cli.attest.fingerprint import require_numpy
from glasslog_cli.options import JsonFlag, location_option
from glasslog_cli.output import print_error, print_json, print_line, print_lines
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.install_hints import lacks_package

if TYPE_CHECKING:
    from glasslog_trials.bench.overlap import OverlapEstimate
    from glasslog_trials.calibration.fingerprint import PairResults
    from glasslog_trials.calibration.watermark.results import Results, ScoreSummary


def bench_overlap(
    source: Annotated[Path, typer.Argument(help="The text to look for.")],
    other: Annotated[Path, typer.Argument(help="The text to search in.")],
    as_json: JsonFlag = False,
) -> None:
    """Compare overlap estimates with the true overlap of two texts, also under padding and filtering attacks."""
    from glasslog_trials.bench.overlap import measure_overlap

    measured = measure_overlap(source, other)
    if as_json:
        print_json(asdict(measured))
        return
    print_line(f"{measured.sequences:,} n-grams in {source}; in {other} are:")
    for one_in, estimated in measured.by_one_in.items():
        _print_estimate(f"one in {one_in:,} kept", estimated)
    for changed, estimated in measured.by_changed.items():
        _print_estimate(f"with a quarter copied, {changed:.0%} of words changed", estimated)
    for what, (known, drawn) in (
        ("padded by its owner", measured.padded),
        ("filtered by the copier", measured.cleaned),
    ):
        _print_estimate(f"{what}, epoch known", known)
        _print_estimate(f"{what}, epoch drawn afterwards", drawn)
    print_line(f"{measured.speed:.0f} MB/s on one core; SHA-256 {measured.sha256_speed:.0f} MB/s")


def _print_estimate(what: str, estimated: OverlapEstimate) -> None:
    bounds = f"{estimated.low:.2%} to {estimated.high:.2%}"
    print_line(f"  {what}: {estimated.found} of {estimated.asked}, so {bounds}; true {estimated.true:.2%}")


def bench_fingerprint(
    pairs: Annotated[int, typer.Option(min=2, help="The number of pairs of unrelated models to train.")] = 300,
    copies: Annotated[int, typer.Option(min=1, help="The number of modified copies, of all kinds together.")] = 70,
    changes: Annotated[
        str | None,
        location_option(
            "Instead of training, modify this model in nine ways and test which copies match.", metavar="WEIGHTS"
        ),
    ] = None,
    as_json: JsonFlag = False,
) -> None:
    """Train many small models, and measure how often fingerprints match unrelated models and copies.

    This takes about one second per pair.
    """
    require_numpy()
    from glasslog_trials.calibration.fingerprint import calibrate as measure

    if changes is not None:
        _try_changes(changes, as_json=as_json)
        return
    with temporary_folder() as scratch:
        found = measure(scratch, pairs, copies, print_error)
    if as_json:
        print_json(asdict(found))
        return
    print_lines(
        [
            "unrelated models, first half, with the highest z",
            *_list_trials(found.first),
            f"threshold: z = {found.threshold:.1f}",
            "unrelated models, second half, with the highest z",
            *_list_trials(found.second),
            f"so unrelated models match in at most {100 * found.bound:.1f} % of such cases (95 % confidence)",
            "copies, with the lowest z",
            *_list_trials(found.copies),
            "not copies, but with a shared origin that the log does not show, with the lowest z",
            *_list_trials(found.unstruck),
            f"a fingerprint takes the processor time of {found.cost:.1f} passes of SHA-256 over a model of 94 MB",
            (
                f"matching that model against its fingerprint takes the processor time of {found.trace_cost:.0f} "
                "SHA-256 passes"
            ),
        ]
    )


def _try_changes(weights: str, *, as_json: bool) -> None:
    from glasslog_artifacts.files.locations import as_location
    from glasslog_trials.calibration.weight_modifications import try_changes

    with temporary_folder() as scratch:
        found = try_changes(as_location(weights), scratch)
        if as_json:
            print_json({"changes": [asdict(change) for change in found]})
            return
        for change in found:
            print_line(change.line)


def _list_trials(tried: Sequence[PairResults]) -> list[str]:
    return [f"  {trial.line}" for trial in tried if trial.pairs]


def bench_watermark(
    texts: Annotated[Path, typer.Option(help="A folder of training texts: .txt, .txt.gz or .dict.dz files.")],
    output: Annotated[
        Path, typer.Option("--output", "-o", help="The results file. Results that it already has are kept.")
    ],
    only: Annotated[
        Literal["power", "null", "evasions"] | None,
        typer.Option(
            help="Run one part: power (how many outputs detection needs), null (also 1,000 wrong keys) or evasions."
        ),
    ] = None,
    as_json: JsonFlag = False,
) -> None:
    """Distil small language models from a watermarked teacher, and measure how many are detected.

    A full run takes about ten minutes on one processor. An interrupted run resumes: results are in the output file, and
    models in a folder next to it whose name ends in .kept.
    """
    try:
        from glasslog_trials.calibration.watermark.experiment import run_trial
    except ModuleNotFoundError as error:
        raise lacks_package("bench watermark", error.name or "torch") from None

    def report(row: dict[str, Any]) -> None:
        if not as_json:
            print_line(_describe_student(row))

    results = run_trial(texts, output, only, report)
    if as_json:
        print_json({"about": results.about, "wrong_keys": results.wrong_keys, "students": results.students})
    else:
        _print_students(results)


def _describe_student(row: dict[str, Any]) -> str:
    """Return a progress line with one student model's z-scores."""
    measured = ", ".join(f"z {row[way]:.1f} {how}" for way, how in _WAYS.items() if way in row)
    return f"teacher {row['teacher']}, {_name_setting(row['evasion'], row['share'])}: {measured}"


_WAYS = {"by_model": "by its probabilities", "by_text": "by its text"}


def _name_setting(evasion: str, share: float) -> str:
    from glasslog_trials.calibration.condition_names import describe

    return f"{100 * share:.0f} % outputs" + f", {describe(evasion)}" * bool(evasion)


def _print_students(results: Results) -> None:
    print_line()
    for evasion, share, found in results.summarise():
        print_line(f"{_name_setting(evasion, share)}:")
        for way, scores in found.items():
            print_line(f"  {_WAYS[way]:<21}{_summarise_scores(scores)}")
    for way, how in _WAYS.items():
        for who, under in results.wrong_keys.get(way, {}).items():
            print_line(
                f"{results.wrong_keys['keys']:,} wrong keys, {under['students']} students, {who}: z {how} has mean "
                f"{under['mean']:.2f}, deviation {under['deviation']:.2f}, largest {under['largest']:.2f}"
            )


def _summarise_scores(found: ScoreSummary) -> str:
    spread = f"z {found.smallest:.1f} to {found.largest:.1f}, median {found.median:.1f}"
    return (
        f"{spread}; evidence against {found.if_named} of {found.students} with pre-registration, "
        f"{found.among_all} without"
    )
