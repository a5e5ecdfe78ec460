"""Audit a copy of the log by recomputing everything from its leaves and signatures (specs/protocol/auditing.md)."""

import sys
from types import ModuleType
from typing import TYPE_CHECKING

import glasslog
from glasslog.lazy_exports import export_lazily

if TYPE_CHECKING:
    from glasslog.audit.engine import audit, audit_against
    from glasslog.audit.fork_proof import Fork, check_fork, find_equivocators
    from glasslog.audit.listeners import Listener
    from glasslog.audit.log_fork_detection import Comparison, Relation, Side
    from glasslog.audit.log_source import Archive, LeafRun, Source
    from glasslog.audit.parallel_ranges import RangeProvider, RangeResult, RangeTask, audit_range
    from glasslog.audit.report import RULES, Finding, FindingKind, Report, Verdict
else:
    __getattr__ = export_lazily(
        __name__,
        {
            "glasslog.audit.engine": ["audit", "audit_against"],
            "glasslog.audit.fork_proof": ["Fork", "check_fork", "find_equivocators"],
            "glasslog.audit.listeners": ["Listener"],
            "glasslog.audit.log_fork_detection": ["Comparison", "Relation", "Side"],
            "glasslog.audit.log_source": ["Archive", "LeafRun", "Source"],
            "glasslog.audit.parallel_ranges": ["RangeProvider", "RangeResult", "RangeTask", "audit_range"],
            "glasslog.audit.report": ["RULES", "Finding", "FindingKind", "Report", "Verdict"],
        },
    )

__all__ = [
    "RULES",
    "Archive",
    "Comparison",
    "Finding",
    "FindingKind",
    "Fork",
    "LeafRun",
    "Listener",
    "RangeProvider",
    "RangeResult",
    "RangeTask",
    "Relation",
    "Report",
    "Side",
    "Source",
    "Verdict",
    "audit",
    "audit_against",
    "audit_range",
    "check_fork",
    "find_equivocators",
]


class _CallablePackage(ModuleType):
    """A module type that keeps ``glasslog.audit(...)`` callable after Python binds that name to this package."""

    def __call__(self, *arguments: object, **options: object) -> object:
        return vars(glasslog)["__getattr__"]("audit")(*arguments, **options)


sys.modules[__name__].__class__ = _CallablePackage
