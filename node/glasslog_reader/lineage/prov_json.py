"""Export a lineage as W3C PROV-JSON, using the ``prov`` package.

Models and datasets are entities, runs are activities, and authors are agents. A link found by a test is not a
derivation, but an examination activity that used both artifacts. Each record has its attestation's log index as
``glasslog:leaf``; ``glasslog:date`` is the attestation's date, not the artifact's.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from prov.constants import XSD
from prov.model import ProvDocument

from glasslog.claims import Terms
from glasslog.claims.assessment.source_names import describe_named
from glasslog.claims.disputes.finding_descriptions import Examination, describe_link
from glasslog.claims.lineage.lineage import Derivation, Lineage, NamedSource, Node
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.ledger.independence import EpochLabels
from glasslog.ledger.timestamps import DateOf
from glasslog.text.sentences import say

_NAMESPACE = "urn:glasslog:"


def write_prov_json(
    lineage: Lineage,
    terms: Mapping[bytes, Terms],
    date: DateOf,
    tested: Sequence[Examination] = (),
    *,
    origin: str,
    size: int,
    labels: EpochLabels | None = None,
    limits: Sequence[str] = (),
) -> str:
    """Return the PROV-JSON text (W3C Member Submission 2013) of a lineage in the log ``origin`` at ``size``."""
    document = ProvDocument()
    document.add_namespace("glasslog", _NAMESPACE)
    about: dict[str, Any] = {"glasslog:origin": origin, "glasslog:size": size, "glasslog:indexed": " ".join(limits)}
    authors = {*(node.author for node in lineage.nodes.values()), *(claim.author for claim in lineage.claimants)}
    for author in sorted(authors - {""}):
        document.agent(f"glasslog:author:{author}", {"prov:label": author})
    for digest, node in lineage.nodes.items():
        attributes = {**_describe(node, terms.get(digest), date), **about, **_label(node, labels)}
        rivals = [claim for claim in lineage.claimants if digest == lineage.root and claim.author != node.author]
        if rivals:
            attributes |= {"glasslog:note": say("model.claims.order"), "glasslog:contested": bool(lineage.conflicts)}
            attributes["glasslog:publisher"] = lineage.publisher
        known: dict[Any, Any] = {key: value for key, value in attributes.items() if value != ""}
        if node.kind is PartKind.RUN:
            document.activity(_name(node), None, None, known)
        else:
            document.entity(_name(node), known)
        if node.kind is PartKind.RUN and node.author:
            document.wasAssociatedWith(_name(node), f"glasslog:author:{node.author}")
        elif node.author:
            _add_entry(document, node, node.author, node.name, node.leaf, attributes.get("glasslog:license", ""))
        for claim in rivals:
            _add_entry(document, node, claim.author, claim.name, claim.first.index, ", ".join(claim.licences))
    for number, source in enumerate(lineage.named):
        _add_named(document, lineage, source, f"glasslog:named:{source.index}-{number}")
    for edge in lineage.edges:
        _add_edge(document, lineage, edge)
    for link in tested:
        _add_test(document, lineage, link)
    text = document.serialize(format="json")
    assert text is not None, "without a destination it is returned"
    value = json.loads(text)
    value["prefix"][XSD.prefix] = XSD.uri  # ``prov`` omits this prefix, but converters to PROV-N need it
    return json.dumps(value, indent=2) + "\n"


def _label(node: Node, labels: EpochLabels | None) -> dict[str, str]:
    """Return the label of the epoch that logged a node's attestation, unless it is a consortium's (L17)."""
    if labels is None or node.leaf is None or not (cautions := labels.cautions([node.leaf])):
        return {}
    return {"glasslog:independence": labels.at(node.leaf).kind.value, "glasslog:caution": cautions[0]}


def _describe(node: Node, terms: Terms | None, date: DateOf) -> dict[str, Any]:
    attributes: dict[str, Any] = {"prov:label": node.name, "glasslog:digest": node.digest.hex()}
    attributes["glasslog:kind"] = node.kind.value
    if node.version is not None:
        attributes["glasslog:version"] = node.version
    if node.leaf is not None:
        stated = date(node.leaf, node.time)
        attributes |= {"glasslog:leaf": node.leaf, "glasslog:date": stated.moment, "glasslog:date_basis": stated.basis}
    if node.pin is not None:
        attributes |= {"glasslog:purl": node.pin.base.purl, "glasslog:pinned_by": node.pin.author}
    if terms is not None:
        attributes["glasslog:source"], attributes["glasslog:license"] = (
            ", ".join(terms.sources),
            ", ".join(terms.licences),
        )
        attributes["glasslog:terms"] = "; ".join(map(str, terms.grants))
    return attributes


def _add_entry(document: ProvDocument, node: Node, author: str, name: str, index: int | None, licence: str) -> None:
    """Record that an author attested a model, dataset or run, without implying that the author created it."""
    facts: dict[Any, Any] = {
        "prov:type": document.valid_qualified_name("glasslog:EnteredBy"),
        "prov:label": "attested by",
        "glasslog:name": name,
        "glasslog:leaf": index,
        "glasslog:license": licence or None,
    }
    document.wasAttributedTo(_name(node), f"glasslog:author:{author}", other_attributes=facts)


def _add_named(document: ProvDocument, lineage: Lineage, source: NamedSource, name: str) -> None:
    """Add a model's input that the attestation identifies only by name or URL."""
    document.entity(name, {"prov:label": source.name, "glasslog:kind": source.kind.value})
    target = lineage.nodes[source.target]
    facts: dict[Any, Any] = {"prov:label": describe_named(source), "glasslog:leaf": source.index}
    relate = document.used if target.kind is PartKind.RUN else document.wasDerivedFrom
    relate(_name(target), name, other_attributes=facts)


def _add_edge(document: ProvDocument, lineage: Lineage, edge: Derivation) -> None:
    source, target = lineage.nodes[edge.source], lineage.nodes[edge.target]
    facts: dict[Any, Any] = {"prov:label": edge.relation, "glasslog:leaf": edge.index}
    facts |= {"glasslog:called": edge.called or None, "glasslog:resolved_by": edge.basis.value}
    facts["glasslog:resolved_to"] = lineage.describe_other_source(edge)
    if source.kind is PartKind.RUN:
        document.wasGeneratedBy(_name(target), _name(source), other_attributes=facts)
    elif target.kind is PartKind.RUN:
        document.used(_name(target), _name(source), other_attributes=facts)
    else:
        document.wasDerivedFrom(_name(target), _name(source), other_attributes=facts)


def _add_test(document: ProvDocument, lineage: Lineage, test: Examination) -> None:
    """Add a test that compared two artifacts as a PROV activity that used both, without implying derivation."""
    name, examiner = f"glasslog:examination:{test.index}", f"glasslog:author:{test.author}"
    document.agent(examiner, {"prov:label": test.author})
    facts: dict[Any, Any] = {
        "prov:label": describe_link(test),
        "glasslog:leaf": test.index,
        "glasslog:grade": test.grade,
    }
    document.activity(name, None, None, facts)
    document.wasAssociatedWith(name, examiner)
    for part in (test.suspect, test.reference):
        if part.digest and part.digest not in lineage.nodes:
            label = part.name or part.digest.hex()
            document.entity(_name(part), {"prov:label": label, "glasslog:kind": part.kind.value})
        if part.digest:
            document.used(name, _name(part))


def _name(node: Node) -> str:
    kind = {PartKind.MODEL: "model", PartKind.RUN: "run", PartKind.DATASET: "dataset"}[node.kind]
    return f"glasslog:{kind}:{node.digest.hex()}"
