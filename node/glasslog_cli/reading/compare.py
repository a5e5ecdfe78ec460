"""``glasslog compare``: replicas, mirrors and checkpoints of one log beside one another, and who signed two histories.

`audit --against` says it in the same words, and writes the same files, by which anybody can check it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from itertools import combinations
from pathlib import Path
from typing import Annotated

import typer

from glasslog.audit import Comparison, Relation
from glasslog.audit.author_forks import AUTHOR_FORK
from glasslog.audit.comparison import collect_culprits, compare, find_earlier
from glasslog.audit.conflict import TWO_ROOTS, Culprit
from glasslog_api.comparing import EVIDENCE_LIMIT, require_distinct, write_evidence
from glasslog_cli.output import print_json, print_line
from glasslog_cli.reading.audit import EvidenceOut
from glasslog_host.commands import spell_command
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import refuse
from glasslog_reader.files import load_policy
from glasslog_reader.sources import open_side

_HEADLINES = {
    0: "ONE HISTORY, as far as these show: whoever was shown something else is not among them",
    1: "FORK: quorums signed what no one history holds; rely on neither until it is known which stands",
    3: "UNDECIDED: what would decide it is not here",
}


def command(
    sides: Annotated[
        list[str], typer.Argument(metavar="A B ...", help="Replicas, tiles, URLs, notes, bundles or proofs of one log.")
    ],
    policy: Annotated[Path, typer.Option(help="The policy: only its names and keys count.")],
    evidence_out: EvidenceOut = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Say whether two or more are the same, one the beginning of the other, or a fork, and who signed both.

    Nothing is audited: two signed checkpoints are enough to convict. Status: 0 one history, 1 a fork, 2 unreadable,
    3 undecided.
    """
    comparisons = run_comparison(sides, policy)
    used = describe_policy(policy)
    status = judge(comparisons)
    written = [] if evidence_out is None else write_evidence(comparisons, evidence_out)
    if json:
        print_json(
            {
                "status": status,
                "comparisons": [one.to_value() for one in comparisons],
                "culprits": [one.to_value() for one in collect_culprits(comparisons)],
                "evidence_files": [str(path) for path in written],
                "trust_policy": used.to_value(),
            }
        )
    else:
        for line in describe(comparisons, status):
            print_line(line)
        for path in written:
            print_line(f"  evidence     {path}")
        print_line(used.line)
    raise typer.Exit(status)


def run_comparison(sides: Sequence[str], policy: Path) -> list[Comparison]:
    """Compare each pair.

    Raises:
        OperatingError: a side or the policy cannot be read; COMPARE-01 fewer than two sides; VERIFY-04 one twice.
    """
    if len(sides) < 2:
        refuse("COMPARE-01", "one side alone is compared with nothing")
    require_distinct(sides)
    bft = load_policy(policy).bft()
    with ExitStack() as stack:
        opened = [stack.enter_context(open_side(side)) for side in sides]
        logs = [side.source for side in opened if side.source is not None]
        earlier = find_earlier(opened, bft)
        return [compare(first, second, bft, logs, earlier) for first, second in combinations(opened, 2)]


def judge(comparisons: Sequence[Comparison]) -> int:
    """Return the exit status: a fork outweighs what is undecided, that outweighs one history."""
    if any(one.contradicts for one in comparisons):
        return 1
    return 3 if any(one.undecided for one in comparisons) else 0


def describe(comparisons: Sequence[Comparison], status: int) -> list[str]:
    """Return the comparisons for people."""
    lines = [_HEADLINES[status], *describe_comparisons(comparisons)]
    if status == 0 and any(side.source is not None for one in comparisons for side in (one.first, one.second)):
        lines.append("  not checked  whether the copies hold what their checkpoints sign: an audit of each says it")
    for one in comparisons:
        if one.differing_leaf is not None:
            lines.append(
                f"  differ       {one.first.label} and {one.second.label}: from log index {one.differing_leaf} on"
            )
        if one.undecided and one.relation is Relation.UNDECIDED and one.first.source is one.second.source is None:
            lines.append("  missing      with either log, or checkpoints of one size, it can be decided")
    return lines


def describe_comparisons(comparisons: Sequence[Comparison]) -> list[str]:
    """Return the comparisons for people: how each ended, then every culprit and what was signed."""
    lines: list[str] = []
    culprits = collect_culprits(comparisons)
    for each in comparisons:
        fact = each.undecided or each.fact
        lines.append(f"  compared     {each.first.label} with {each.second.label}: {_word(each)}: {fact}")
        if each.fork is not None:
            for side, names in zip((each.first, each.second), each.signers, strict=True):
                lines.append(f"  cosigned     {side.label}: {', '.join(names) or 'nobody of the policy'}")
    for name in dict.fromkeys(culprit.name for culprit in culprits):
        lines += _describe_culprit([culprit for culprit in culprits if culprit.name == name])
    count = len({culprit.name for culprit in culprits if culprit.offence != AUTHOR_FORK})
    if culprits and not count:
        lines.append(f"  shown        the same number was given to two blocks. {EVIDENCE_LIMIT}")
    if count:
        least = max(comparison.least for comparison in comparisons)
        share = f"; two quorums share at least {least} (f + 1)" if least else ""
        lines.append(f"  shown        {count} signed both{share}. {EVIDENCE_LIMIT}")
    return lines


def _describe_culprit(offences: Sequence[Culprit]) -> list[str]:
    """Return once who did it, with all that they did, and what they signed of that which weighs most."""
    first, *others = sorted(offences, key=lambda one: one.offence != TWO_ROOTS)
    did = ", ".join(f"{one.offence} at {one.place}" for one in (first, *others))
    return [
        f"  culprit      {first.name} ({first.jurisdiction}): {did}",
        f"               key    {first.key}",
        *(f"               signed {_statement(one)}" for one in (first.first, first.second)),
    ]


def _word(comparison: Comparison) -> str:
    if comparison.contradicts:
        return "FORK"
    return "undecided" if comparison.undecided else comparison.relation.value


def _statement(signed: Mapping[str, object]) -> str:
    if "header" in signed:
        first, last, log = signed["first_leaf"], signed["last_leaf"], signed["log"]
        where = f"leaf {first}" if first == last else f"leaves {first} to {last}"
        return f"{where} of {log}: {spell_command('prove', first, '-o', f'leaf-{first}.bundle', log=log)}"
    text = str(signed.get("line") or signed.get("vote"))
    return text if len(text) <= 100 else f"{text[:97]}..."
