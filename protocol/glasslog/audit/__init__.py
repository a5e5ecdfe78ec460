"""Audit a copy of the log by recomputing everything from its leaves and signatures (specs/auditing.md)."""

import sys
from types import ModuleType

import glasslog
from glasslog.audit.comparison import Comparison, Relation, Side
from glasslog.audit.conflict import Fork, check_fork, convict
from glasslog.audit.engine import audit, audit_against
from glasslog.audit.listening import Listener
from glasslog.audit.report import Finding, Report, Shows, Verdict
from glasslog.audit.rules import RULES
from glasslog.audit.source import Archive, LeafRun, Source
from glasslog.audit.stretch import Ahead, Errand, Stretch, walk_stretch

__all__ = [
    "RULES", "Ahead", "Archive", "Comparison", "Errand", "Finding", "Fork", "LeafRun", "Listener", "Relation", "Report",
    "Shows", "Side", "Source", "Stretch", "Verdict", "audit", "audit_against", "check_fork", "convict", "walk_stretch",
]  # fmt: skip


class _CallablePackage(ModuleType):
    """A module type that keeps ``glasslog.audit(...)`` callable after Python binds that name to this package."""

    def __call__(self, *arguments: object, **options: object) -> object:
        return vars(glasslog)["__getattr__"]("audit")(*arguments, **options)


sys.modules[__name__].__class__ = _CallablePackage
