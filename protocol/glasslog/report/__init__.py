"""Build a reproducible audit report as a pure data structure (specs/report.md)."""

from glasslog.report.building import Order, build_report
from glasslog.report.document import FORMAT, ReportDocument, SigningKey, Software
from glasslog.report.statement import make_statement

__all__ = ["FORMAT", "Order", "ReportDocument", "SigningKey", "Software", "build_report", "make_statement"]
