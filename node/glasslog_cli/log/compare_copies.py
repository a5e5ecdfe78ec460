"""``glasslog log compare``: detect a fork between copies of a log, and name the validators that signed both sides.

``audit --against`` prints the same lines and writes the same evidence files.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated

import typer

from glasslog.audit import Comparison, Relation
from glasslog.audit.author_forks import AUTHOR_FORK
from glasslog.audit.fork_proof import TWO_ROOTS, Culprit
from glasslog.audit.log_fork_detection import collect_culprits
from glasslog.consensus.equivocation_evidence import FORK_CAVEAT
from glasslog.ledger.independence import name_jurisdiction
from glasslog.text.plurals import count_of
from glasslog_api.fork_detection import EVIDENCE_LIMIT, run_comparison, write_evidence
from glasslog_cli.options import EvidenceOut, JsonFlag
from glasslog_cli.output import print_json
from glasslog_cli.verdicts import print_with_verdict
from glasslog_host.contexts import describe_policy
from glasslog_host.shell_commands import format_command

_HEADLINES = {
    0: "ONE HISTORY: these copies agree. A split view shown to others is not ruled out",
    1: "FORK: quorums signed conflicting checkpoints. Rely on neither until the fork is resolved",
    3: "UNDECIDED: these inputs are not enough to compare the histories",
}


def command(
    sides: Annotated[
        list[str],
        typer.Argument(metavar="A B ...", help="Copies, URLs, signed checkpoints or proof bundles of one log."),
    ],
    policy: Annotated[Path, typer.Option(help="The trust policy. Only its validators' names and keys are used.")],
    evidence_out: EvidenceOut = None,
    json: JsonFlag = False,
) -> None:
    """Check copies of a log for a fork, and name the validators that signed both sides.

    This does not audit the copies: two conflicting signed checkpoints are enough to prove misbehaviour.

    Exit status: 0 one history, 1 a fork, 2 unreadable, 3 undecided.
    """
    comparisons = run_comparison(sides, policy)
    used = describe_policy(policy)
    status = choose_status(comparisons)
    written = [] if evidence_out is None else write_evidence(comparisons, evidence_out)
    if json:
        print_json(
            {
                "status": status,
                "comparisons": [comparison.to_value() for comparison in comparisons],
                "culprits": [culprit.to_value() for culprit in collect_culprits(comparisons)],
                "evidence_files": [str(path) for path in written],
                "trust_policy": used.to_value(),
            }
        )
    else:
        files = [f"  evidence     {path}" for path in written]
        print_with_verdict([*describe(comparisons, status), *files, used.line], status)
    raise typer.Exit(status)


def choose_status(comparisons: Sequence[Comparison]) -> int:
    """Return the exit status: 1 if any pair forks, else 3 if any is undecided, else 0."""
    if any(comparison.contradicts for comparison in comparisons):
        return 1
    return 3 if any(comparison.undecided for comparison in comparisons) else 0


def describe(comparisons: Sequence[Comparison], status: int) -> list[str]:
    """Format the verdict and the comparisons as text."""
    lines = [_HEADLINES[status], *describe_comparisons(comparisons)]
    if status == 0 and any(
        side.source is not None for comparison in comparisons for side in (comparison.first, comparison.second)
    ):
        lines.append("  not checked  whether each copy matches its checkpoint: audit each to find out")
    for comparison in comparisons:
        if comparison.differing_leaf is not None:
            pair = f"{comparison.first.label} and {comparison.second.label}"
            lines.append(f"  differ       {pair}: from log index {comparison.differing_leaf} on")
        if (
            comparison.undecided
            and comparison.relation is Relation.UNDECIDED
            and comparison.first.source is comparison.second.source is None
        ):
            lines.append("  missing      add a full copy of either log, or two checkpoints of the same size")
    return lines


def describe_comparisons(comparisons: Sequence[Comparison], *, verbose: bool = True) -> list[str]:
    """Format each comparison's outcome, then every misbehaving signer. ``verbose`` adds what each of them signed."""
    lines: list[str] = []
    culprits = collect_culprits(comparisons)
    for comparison in comparisons:
        lines += _describe_comparison(comparison, verbose=verbose)
    for name in dict.fromkeys(culprit.name for culprit in culprits):
        summary, *signed = _describe_culprit([culprit for culprit in culprits if culprit.name == name])
        lines += [summary, *signed] if verbose else [summary]
    count = len({culprit.name for culprit in culprits if culprit.offence != AUTHOR_FORK})
    if culprits and not count:
        lines.append(f"  shown        an author signed two blocks with the same number. {EVIDENCE_LIMIT}")
    if count:
        least = max(comparison.least for comparison in comparisons)
        share = f"; two quorums share at least {least} (f + 1)" if least > 1 else ""
        lines.append(f"  shown        {count} signed both{share}. {EVIDENCE_LIMIT}")
    if any(culprit.offence == AUTHOR_FORK for culprit in culprits):
        lines.append(f"  note         {FORK_CAVEAT}")
    return lines


def _describe_comparison(comparison: Comparison, *, verbose: bool) -> list[str]:
    fact = comparison.undecided or comparison.fact
    first = comparison.first.label
    second = comparison.second.label
    label = _label(comparison)
    lines = [f"  compared     the checkpoints of {first} and {second}: {label}: {fact}"]
    if label == Relation.SAME.value and not verbose:
        return [f"  compared     {first} and {second} have the same checkpoint"]
    if label == Relation.PREFIX.value:
        shorter, longer = (first, second) if comparison.lag > 0 else (second, first)
        leaves = count_of(abs(comparison.lag), "leaf", "leaves")
        behind = f"  behind       {shorter} ends {leaves} before {longer}"
        return [*lines, behind] if verbose else [f"{behind}; their checkpoints agree"]
    if comparison.fork is not None and verbose:
        for side, names in zip((comparison.first, comparison.second), comparison.signers, strict=True):
            lines.append(f"  cosigned     {side.label}: {', '.join(names) or 'no validator of the trust policy'}")
    return lines


def _describe_culprit(offences: Sequence[Culprit]) -> list[str]:
    """Format one signer's offences, with the two signed messages of the most serious one."""
    first, *others = sorted(offences, key=lambda offence: offence.offence != TWO_ROOTS)
    summary = ", ".join(f"{offence.offence} at {offence.place}" for offence in (first, *others))
    return [
        f"  culprit      {first.name} ({name_jurisdiction(first.jurisdiction)}): {summary}",
        f"               key    {first.key}",
        *(f"               signed {_describe_signed(signed)}" for signed in (first.first, first.second)),
    ]


def _label(comparison: Comparison) -> str:
    if comparison.contradicts:
        return "FORK"
    return "undecided" if comparison.undecided else comparison.relation.value


def _describe_signed(signed: Mapping[str, object]) -> str:
    if "header" in signed:
        first, last, log = signed["first_leaf"], signed["last_leaf"], signed["log"]
        where = f"leaf {first}" if first == last else f"leaves {first} to {last}"
        return f"{where} of {log}: {format_command('log', 'prove', first, '-o', f'leaf-{first}.bundle', log=log)}"
    text = str(signed.get("line") or signed.get("vote"))
    return text if len(text) <= 100 else f"{text[:97]}..."
