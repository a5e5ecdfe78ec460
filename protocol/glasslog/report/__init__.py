"""Build a reproducible audit report as a pure data structure (specs/protocol/report.md)."""

from glasslog.audit.report import Software
from glasslog.report.attestation import make_statement
from glasslog.report.builder import ReportInputs, build_report
from glasslog.report.document import FORMAT, ReportDocument, SigningKey

__all__ = ["FORMAT", "ReportDocument", "ReportInputs", "SigningKey", "Software", "build_report", "make_statement"]
