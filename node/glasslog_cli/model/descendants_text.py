"""The text of ``glasslog model lineage --descendants``."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from glasslog.predicates.pin import Pin, name_pin
from glasslog.text.quoting import quote_title

if TYPE_CHECKING:
    from glasslog.claims.lineage.descendants import Descendant
    from glasslog_api.model_descendants import DescendantDetails

_MATCHES = {
    "citation": "cites it",
    "digest": "matches only by digest",
    "model-card": "according to a model card",
    "release": "has the weights of a released descendant",
}


def describe_descendants(details: DescendantDetails) -> Iterator[str]:
    """Yield a heading with the count, a line for each descendant, and what limits the list."""
    title = _name_origin(details)
    count = len(details.descendants)
    counted = f"{count:,} descendant" if count == 1 else f"{count:,} descendants"
    if not details.is_complete:
        yield f"INCOMPLETE: found {counted} of {title}"
    elif not details.is_found:
        yield f"The log has nothing about {title}."
    else:
        yield f"The log shows {counted} of {title}"
    for descendant in details.descendants:
        yield f"  {_name_descendant(descendant)} (log index {descendant.work.index}): {_MATCHES[descendant.match]}"
    yield from details.gaps
    yield "Lineage is self-reported: a model that does not declare its source is not listed."
    yield from details.cautions
    yield details.policy.line


def _name_origin(details: DescendantDetails) -> str:
    work = details.work
    if work is None:
        return details.digest.hex()
    if isinstance(work.predicate, Pin):
        return f"{name_pin(work.predicate)}, pinned by {work.author} (log index {work.index})"
    title = quote_title(work.predicate.name, details.value["version"])
    return f"the {work.predicate.NAME} {title} by {work.author} (log index {work.index})"


def _name_descendant(descendant: Descendant) -> str:
    work = descendant.work
    if isinstance(work.predicate, Pin):
        return f"pin {name_pin(work.predicate)} by {work.author}"
    return f"{work.predicate.NAME} {quote_title(descendant.name, descendant.version)} by {work.author}"
