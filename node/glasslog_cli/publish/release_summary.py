"""Describe the result of ``glasslog.publish`` in lines of text."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import TYPE_CHECKING

from glasslog_cli.output import format_row

if TYPE_CHECKING:
    from glasslog_api.publish.release import Publication, PublishedAttestation

# The notes and gaps are sentences in the released JSON, so they are recognised by their fixed words.
_NO_FINGERPRINT = "No fingerprint is published: "
_NO_RUN = " has no recorded run nearby. Give one with --run."
_NO_ORIGIN = "its author states no run or model that it comes from"
_UNSTATED = {
    _NO_ORIGIN: "training run (--run), base model (--base)",
    "the release names no evaluation": "evaluation (--eval)",
}


def is_summarised(note: str) -> bool:
    """Return whether a note appears in the summary, so that it need not be printed while the command works."""
    return note.startswith(_NO_FINGERPRINT) or note.endswith(_NO_RUN)


def describe_publication(publication: Publication, *, verbose: bool) -> Iterator[str]:
    """Yield what was published, and what the release lacks."""
    yield _conclude(publication)
    if verbose:
        yield from _list_attestations(publication.attestations)
    yield from _describe_gaps(publication.gaps, verbose=verbose)
    is_run_named = not verbose and any(gap.endswith(_NO_ORIGIN) for gap in publication.gaps)
    for note in filter(is_summarised, publication.notes):
        if note.startswith(_NO_FINGERPRINT):
            cause = note.removeprefix(_NO_FINGERPRINT).removeprefix("the model has ").removesuffix(".")
            yield _row("fingerprint", f"none: {cause}")
        elif not is_run_named:
            yield _row("note", note)
    if publication.warnings:
        yield f"Read the {'warning' if len(publication.warnings) == 1 else 'warnings'} above."
    if publication.publisher is None:
        yield "No node is given, so the attestations were not compared with the log."


def _row(label: str, text: str) -> str:
    return format_row(label, text, len("fingerprint"))


def _conclude(publication: Publication) -> str:
    title = f"{publication.name}@{publication.version}"
    by = "" if publication.publisher is None else f" as {publication.publisher}"
    if publication.dry_run:
        return f"Dry run: {title} would be published{by}. Nothing was sent."
    index = f"(log index {publication.attestations[-1].log_index})"  # the release is the last attestation
    if any(attestation.is_new for attestation in publication.attestations):
        return f"Published {title}{by} {index}."
    return f"{title} is already published{by} {index}. Nothing was sent."


def _list_attestations(attestations: Sequence[PublishedAttestation]) -> Iterator[str]:
    """Yield a row for each attestation, and one for all segments of a run."""
    for is_segment, group in groupby(attestations, lambda attestation: attestation.kind == "segment"):
        adjacent = list(group)
        segments = [(adjacent, "segments", f"{len(adjacent):,} of the run")]
        for members, kind, text in segments if is_segment else [([each], each.kind, each.title) for each in adjacent]:
            index = members[-1].log_index
            state = "new" if any(attestation.is_new for attestation in members) else "logged"
            yield f"  {state:<7}{'' if index is None else index:>7}  {kind:<11}  {text}"


def _describe_gaps(gaps: Sequence[str], *, verbose: bool) -> Iterator[str]:
    """Yield the facts that the user left out with the options that state them, and then the other gaps and notes."""
    if unstated := [options for ending, options in _UNSTATED.items() if any(gap.endswith(ending) for gap in gaps)]:
        yield _row("not stated", f"{', '.join(unstated)}; `model assess` will show that as missing")
    for gap in gaps:
        if verbose or not gap.endswith(tuple(_UNSTATED)):
            rule, _, fact = gap.partition(": ")
            yield _row("gap or note", f"{fact} [{rule}]")
