"""Draw a model's lineage as text, for ``model lineage`` and ``model assess``."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from glasslog.claims.finding_descriptions import Examination, describe_link, list_links
from glasslog.claims.lineage import Derivation, Lineage, Node, describe_releases, describe_withdrawn
from glasslog.claims.model_summary import describe_named
from glasslog.claims.usage_terms import Terms
from glasslog.claims.weights_attribution import Basis
from glasslog.quoting import quote_name, quote_text, truncate
from glasslog.sentences import format_log_indices
from glasslog.timestamps import DateOf

_LINES_MAX = 2_000  # the longest lineage that is printed; the output says if it is truncated


def describe_lineage(
    lineage: Lineage, terms: Mapping[bytes, Terms], examinations: Iterable[Examination], date: DateOf
) -> list[str]:
    """Format the lineage tree, releases, detected derivations (Z8), withdrawals and gaps."""
    return [
        *draw_text(lineage, terms, date),
        *(each.describe() for each in lineage.coverage),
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


def is_reported_missing(lineage: Lineage, digest: str) -> bool:
    """Return whether one of the lineage's gaps names this abbreviated digest."""
    return any(digest in fact.split() for fact, _ in lineage.missing)


def _name(node: Node) -> str:
    """Return a lineage node's kind and name. A name that repeats its kind is quoted, as in "training run 'run'"."""
    if not node.name or (node.pin is not None and node.name == node.pin.base.repository):
        return node.kind.label
    quote = quote_text if node.name.lower() in node.kind.label.split() else quote_name
    return f"{node.kind.label} {quote(node.name)}"


def _list_remarks(node: Node) -> list[str]:
    remarks = [] if node.disowned_at is None else [f"DISOWNED{format_log_indices([node.disowned_at])}"]
    remarks += [] if node.pin is None else [str(node.pin)]
    return remarks + ([f"attested by {', '.join(node.candidates)}, none of whom is cited"] if node.candidates else [])


def _title(node: Node, date: DateOf) -> str:
    """Return a lineage node's label: kind, name, digest prefix, author and date."""
    facts = [] if node.leaf is None else [f"attested by {node.author} on {date(node.leaf, node.time)}"]
    facts += _list_remarks(node)
    return f"{_name(node)} {node.digest.hex()[:16]}, {', '.join(facts) or 'no attestation to follow'}"


def _short_title(lineage: Lineage, node: Node, author_above: str) -> str:
    """Return a label without the date. It has the author only if the node above has another, and a digest if needed."""
    digest, facts = node.digest.hex()[:16], _list_remarks(node)
    if node.leaf is not None and node.author != author_above:
        facts.insert(0, f"attested by {node.author}")
    if node.leaf is None and not facts and not is_reported_missing(lineage, digest):
        facts.append("no attestation to follow")
    is_identified = node.digest != lineage.root and (node.leaf is not None or node.pin is not None)
    return ", ".join([_name(node) if is_identified else f"{_name(node)} {digest}", *facts])


def _label(edge: Derivation, source: Node, *, is_shared: bool, is_short: bool) -> str:
    """Return a lineage edge's label, with the author's own name for the source if the node shows another.

    The label names the author if the target ``is_shared`` by several authors' lineages.
    """
    is_other = edge.called not in ("", source.name) and edge.pin is None
    called = f", which {edge.author} calls “{truncate(edge.called)}”" if is_other else ""
    matched = ", matched by digest" if edge.basis is Basis.DIGEST else ""
    author = f", says {edge.author}" if is_shared else ""
    return f"{edge.relation}{author}{'' if is_short else format_log_indices([edge.index])}{called}{matched}: "


def draw_text(lineage: Lineage, terms: Mapping[bytes, Terms], date: DateOf | None) -> list[str]:
    """Draw the lineage as an indented tree with licence terms. A repeated node is not expanded again.

    Without ``date`` the tree is short: it leaves out dates and the edges' log indices, and has each run's coverage.
    """
    above: dict[bytes, list[tuple[str, Node | None]]] = {}
    for edge in lineage.tree_edges:
        source, is_shared = lineage.find_source(edge), len(lineage.views.get(edge.target, ())) > 1
        label = _label(edge, source, is_shared=is_shared, is_short=date is None)
        above.setdefault(edge.target, []).append((label, source))
    for named in lineage.named:
        above.setdefault(named.target, []).append((describe_named(named) + format_log_indices([named.index]), None))
    coverage = {each.run.index: each for each in lineage.coverage if date is None}
    lines: list[str] = []
    shown, described = set[bytes](), set[tuple[bytes, str]]()
    waiting: list[tuple[int, str, str, Node | None]] = [(0, "", "", lineage.nodes[lineage.root])]
    while waiting and len(lines) < _LINES_MAX:
        depth, author_above, label, node = waiting.pop()
        if node is None:
            lines.append(f"{'  ' * depth}{label}")
            continue
        digest = node.digest
        is_repeated = digest in shown and digest in above
        is_new = (digest, node.author) not in described
        described.add((digest, node.author))
        suffix = f": {terms[digest]}" if is_new and digest in terms and node is lineage.nodes[digest] else ""
        if is_new and node.leaf is not None and (stated := coverage.get(node.leaf)) is not None:
            suffix += f": {stated.coverage.describe(is_partial=stated.is_partial)}"
        for claim in node.withdrawals[:1] if is_new else ():
            suffix += f"; WITHDRAWN since {claim.predicate.since}, reason: {claim.predicate.reason}"
            suffix += format_log_indices([claim.index])
        title = _short_title(lineage, node, author_above) if date is None else _title(node, date)
        lines.append(f"{'  ' * depth}{label}{title}{' (see above)' if is_repeated else ''}{suffix}")
        if not is_repeated:
            shown.add(digest)
            waiting += [(depth + 1, node.author, *source) for source in reversed(above.get(digest, []))]
    if waiting:
        lines.append(f"truncated after {_LINES_MAX} lines")
    return lines
