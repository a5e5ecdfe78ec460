"""``glasslog bench watermark``, ``fingerprint`` and ``overlap``: measure the accuracy of the detection methods."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

import typer

from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_line
from glasslog_host.errors import lacks_package

if TYPE_CHECKING:
    from glasslog_trials.calibration.results import Found, Results


def coins(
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
        from glasslog_trials.calibration.trial import run_trial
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
    return f"{100 * share:.0f} % outputs" + f", {evasion}" * bool(evasion)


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


def _summarise_scores(found: Found) -> str:
    spread = f"z {found.smallest:.1f} to {found.largest:.1f}, median {found.median:.1f}"
    return f"{spread}; evidence against {found.if_named} of {found.students} if named before, {found.among_all} if not"
