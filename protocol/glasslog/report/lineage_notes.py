"""Word what a report's lineage has no column for: pins, publishers, runs' coverage, and licences (report.md, G13)."""

from __future__ import annotations

from glasslog.audit.report import Verdict
from glasslog.claims.assessment.model_assessment import Assessment
from glasslog.claims.lineage.lineage import describe_unlinked_models
from glasslog.text.quoting import add_version, truncate
from glasslog.text.sentences import format_log_indices, say


def list_notes(assessment: Assessment) -> list[str]:
    """Return the notes on a model's lineage; none if the log supports no answer."""
    report = assessment.judgement.report
    if report.verdict is Verdict.BROKEN or report.is_partial:
        return []
    lineage = assessment.lineage

    notes: list[str] = []
    for pin in assessment.pins:
        sentences = [pin.describe(), *pin.describe_objections()]
        notes.append(" ".join(sentences) + format_log_indices([pin.pin.index]))
    notes += [publisher.describe(report.date) for publisher in lineage.publishers]
    notes += [sentence + format_log_indices([index]) for sentence, index in describe_unlinked_models(lineage)]
    notes += [assessment.training.describe_coverage(coverage) for coverage in lineage.coverage]

    # These come last, because a mixture of many datasets would otherwise displace the other notes.
    for digest, node in lineage.nodes.items():
        terms = assessment.terms.get(digest)
        if terms is not None and node.leaf is not None:
            name = add_version(truncate(node.name), node.version)
            notes.append(say("lineage.terms", name=name, author=node.author, terms=terms))
    return notes
