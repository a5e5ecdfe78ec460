"""A lineage in W3C PROV, serialized as PROV-JSON by the ``prov`` package.

Models and data sets are entities, runs activities, authors agents. What a test links is no derivation: the examination
is an activity that used both. Each thing and each relation carries the log index
of the statement that says so, as ``glasslog:leaf``; ``glasslog:date`` is the date of that statement, not of the thing.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from prov.constants import XSD
from prov.model import ProvDocument

from glasslog.claims import Terms
from glasslog.claims.answers import describe_named
from glasslog.claims.findings import Examination, tell_link
from glasslog.claims.lineage import Derivation, Lineage, NamedSource, Node, PartKind
from glasslog.dating import DateOf
from glasslog.sentences import say

_NAMESPACE = "urn:glasslog:"


def write_prov_json(
    lineage: Lineage, terms: Mapping[bytes, Terms], date: DateOf, tested: Sequence[Examination] = (), *, origin: str,
    size: int,
) -> str:  # fmt: skip
    """Return the PROV-JSON text (W3C Member Submission 2013) of what the log ``origin`` says at ``size``."""
    document = ProvDocument()
    document.add_namespace("glasslog", _NAMESPACE)
    about: dict[str, Any] = {"glasslog:origin": origin, "glasslog:size": size}
    authors = {*(node.author for node in lineage.nodes.values()), *(claim.author for claim in lineage.claimants)}
    for author in sorted(authors - {""}):
        document.agent(f"glasslog:author:{author}", {"prov:label": author})
    for digest, node in lineage.nodes.items():
        said = {**_describe(node, terms.get(digest), date), **about}
        rivals = [claim for claim in lineage.claimants if digest == lineage.root and claim.author != node.author]
        if rivals:
            said |= {"glasslog:note": say("model.claims.order"), "glasslog:contested": bool(lineage.conflicts)}
            said["glasslog:publisher"] = lineage.publisher
        known: dict[Any, Any] = {key: value for key, value in said.items() if value != ""}
        if node.kind is PartKind.RUN:
            document.activity(_name(node), None, None, known)
        else:
            document.entity(_name(node), known)
        if node.kind is PartKind.RUN and node.author:
            document.wasAssociatedWith(_name(node), f"glasslog:author:{node.author}")
        elif node.author:
            _add_entry(document, node, node.author, node.name, node.leaf, said.get("glasslog:license", ""))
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
    value["prefix"][XSD.prefix] = XSD.uri  # taken for known by ``prov``, and looked for by those who write PROV-N of it
    return json.dumps(value, indent=2) + "\n"


def _describe(node: Node, terms: Terms | None, date: DateOf) -> dict[str, Any]:
    said: dict[str, Any] = {"prov:label": node.name, "glasslog:digest": node.digest.hex()}
    said["glasslog:kind"] = node.kind.value
    if node.leaf is not None:
        stated = date(node.leaf, node.time)
        said |= {"glasslog:leaf": node.leaf, "glasslog:date": stated.moment, "glasslog:date_basis": stated.basis}
    if node.pin is not None:
        said |= {"glasslog:purl": node.pin.base.purl, "glasslog:pinned_by": node.pin.author}
    if terms is not None:
        said["glasslog:source"], said["glasslog:license"] = ", ".join(terms.sources), ", ".join(terms.licences)
        said["glasslog:terms"] = "; ".join(map(str, terms.grants))
    return said


def _add_entry(document: ProvDocument, node: Node, author: str, name: str, index: int | None, licence: str) -> None:
    """Add that an author entered something: the type says that this is no claim about who made it."""
    facts: dict[Any, Any] = {
        "prov:type": document.valid_qualified_name("glasslog:EnteredBy"), "prov:label": "entered by",
        "glasslog:name": name, "glasslog:leaf": index, "glasslog:license": licence or None,
    }  # fmt: skip
    document.wasAttributedTo(_name(node), f"glasslog:author:{author}", other_attributes=facts)


def _add_named(document: ProvDocument, lineage: Lineage, source: NamedSource, name: str) -> None:
    """Add a source for which its author gives only a name or URL."""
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


def _add_test(document: ProvDocument, lineage: Lineage, one: Examination) -> None:
    """Add an examination that links two: it used both, and nothing is said of which came from which."""
    name, examiner = f"glasslog:examination:{one.index}", f"glasslog:author:{one.author}"
    document.agent(examiner, {"prov:label": one.author})
    facts: dict[Any, Any] = {"prov:label": tell_link(one), "glasslog:leaf": one.index, "glasslog:grade": one.grade}
    document.activity(name, None, None, facts)
    document.wasAssociatedWith(name, examiner)
    if one.reference.digest and one.reference.digest not in lineage.nodes:
        label = one.reference.name or one.reference.digest.hex()
        document.entity(_name(one.reference), {"prov:label": label, "glasslog:kind": one.reference.kind.value})
    for part in (one.suspect, one.reference):
        if part.digest:
            document.used(name, _name(part))


def _name(node: Node) -> str:
    kind = {PartKind.MODEL: "model", PartKind.RUN: "run", PartKind.DATASET: "dataset"}[node.kind]
    return f"glasslog:{kind}:{node.digest.hex()}"
