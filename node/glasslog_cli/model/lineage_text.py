"""Draw a model's lineage as text, for ``model lineage`` and ``model assess``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from glasslog.claims.assessment.source_names import describe_named
from glasslog.claims.assessment.training_summary import Training
from glasslog.claims.disputes.finding_descriptions import Examination, describe_link, list_links
from glasslog.claims.index.weights_attribution import Basis
from glasslog.claims.lineage.lineage import (
    Derivation,
    Lineage,
    Node,
    describe_releases,
    describe_unlinked_models,
    describe_withdrawn,
)
from glasslog.claims.lineage.usage_terms import Terms
from glasslog.ledger.timestamps import DateOf
from glasslog.text.quoting import quote_name, quote_text, quote_title, truncate
from glasslog.text.sentences import format_log_indices

_LINES_MAX = 2_000  # the longest lineage that is printed; the output says if it is truncated


class _Step(NamedTuple):
    """One line of a lineage: a node with the edge that leads to it, or only a ``text``.

    ``facts`` are the node's terms and withdrawal.
    """

    depth: int
    edge: Derivation | None = None
    node: Node | None = None
    text: str = ""
    is_repeated: bool = False
    facts: str = ""


def describe_lineage(
    lineage: Lineage,
    training: Training,
    terms: Mapping[bytes, Terms],
    examinations: Iterable[Examination],
    date: DateOf,
) -> list[str]:
    """Format the lineage tree, the stages of training, releases, detected derivations (Z8), withdrawals and gaps."""
    return [
        *draw_text(lineage, terms, date),
        *(sentence for sentence, _ in (training.summary.describe() if training.summary.is_listed else ())),
        *map(training.describe_coverage, lineage.coverage),
        *(sentence for sentence, _ in describe_unlinked_models(lineage)),
        *describe_releases(lineage, date),
        *(f"{describe_link(link)}{format_log_indices([link.index])}" for link in list_links(lineage, examinations)),
        *describe_withdrawn(lineage),
        *(f"missing: {fact}" for fact, _ in lineage.missing),
        *(facts.describe(date) for facts in lineage.publishers),
        *describe_unweighed(lineage),
    ]


def describe_unweighed(lineage: Lineage) -> list[str]:
    """Format other publishers' attestations about a lineage (PB11)."""
    lines = [f"  {line}" for line in lineage.unweighed.describe()]
    return ["without weight, unless model assess is given --trust ID or --publisher ID:", *lines] if lines else []


def _name(node: Node) -> str:
    """Return a lineage node's kind and name. A name that repeats its kind is quoted, as in "training run 'run'"."""
    if not node.name or (node.pin is not None and node.name == node.pin.base.repository):
        return node.kind.label
    quote = quote_text if node.name.lower() in node.kind.label.split() else quote_name
    return f"{node.kind.label} {quote(node.name) if node.version is None else quote_title(node.name, node.version)}"


def _list_remarks(node: Node) -> list[str]:
    remarks = [] if node.disowned_at is None else [f"DISOWNED{format_log_indices([node.disowned_at])}"]
    remarks += [] if node.pin is None else [str(node.pin)]
    return remarks + ([f"attested by {', '.join(node.candidates)}, none of whom is cited"] if node.candidates else [])


def _title(node: Node, date: DateOf) -> str:
    """Return a lineage node's label: kind, name, digest prefix, author and date."""
    facts = [] if node.leaf is None else [f"attested by {node.author} on {date(node.leaf, node.time)}"]
    facts += _list_remarks(node)
    return f"{_name(node)} {node.digest.hex()[:16]}, {', '.join(facts) or 'no attestation to follow'}"


def _qualify(lineage: Lineage, edge: Derivation, source: Node, index: str = "") -> str:
    """Return what follows an edge's relation, such as the author's own name for a source that the node calls otherwise.

    It names the author if several authors' lineages share the target.
    """
    is_other = edge.called not in ("", source.name) and edge.pin is None
    called = f", which {edge.author} calls “{truncate(edge.called)}”" if is_other else ""
    matched = ", matched by digest" if edge.basis is Basis.DIGEST else ""
    author = f", says {edge.author}" if len(lineage.views.get(edge.target, ())) > 1 else ""
    return f"{author}{index}{called}{matched}"


def draw_text(lineage: Lineage, terms: Mapping[bytes, Terms], date: DateOf) -> list[str]:
    """Draw the lineage as an indented tree with licence terms."""
    lines: list[str] = []
    for step in _walk(lineage, terms):
        text = step.text
        if (node := step.node) is not None:
            text = f"{_title(node, date)}{' (see above)' * step.is_repeated}{step.facts}"
            if (edge := step.edge) is not None:
                text = f"{edge.relation}{_qualify(lineage, edge, node, format_log_indices([edge.index]))}: {text}"
        lines.append("  " * step.depth + text)
    return lines


def _walk(lineage: Lineage, terms: Mapping[bytes, Terms]) -> Iterator[_Step]:
    """Yield the lineage depth first. A repeated node is not expanded again."""
    inputs: dict[bytes, list[_Step]] = {}
    for edge in lineage.tree_edges:
        inputs.setdefault(edge.target, []).append(_Step(0, edge, lineage.find_source(edge)))
    for named in lineage.named:
        text = describe_named(named) + format_log_indices([named.index])
        inputs.setdefault(named.target, []).append(_Step(0, text=text))
    shown, described = set[bytes](), set[tuple[bytes, str]]()
    waiting = [_Step(0, node=lineage.nodes[lineage.root])]
    for _ in range(_LINES_MAX):
        if not waiting:
            return
        step = waiting.pop()
        if (node := step.node) is None:
            yield step
            continue
        digest = node.digest
        is_repeated = digest in shown and digest in inputs
        is_new = (digest, node.author) not in described
        described.add((digest, node.author))
        facts = f": {terms[digest]}" if is_new and digest in terms and node is lineage.nodes[digest] else ""
        for claim in node.withdrawals[:1] if is_new else ():
            facts += f"; WITHDRAWN since {claim.predicate.since}, reason: {claim.predicate.reason}"
            facts += format_log_indices([claim.index])
        yield step._replace(is_repeated=is_repeated, facts=facts)
        if not is_repeated:
            shown.add(digest)
            waiting += [each._replace(depth=step.depth + 1) for each in reversed(inputs.get(digest, []))]
    if waiting:
        yield _Step(0, text=f"truncated after {_LINES_MAX} lines")
