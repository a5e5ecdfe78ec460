"""glasslog: a transparency log for AI provenance.

Publish a model with its lineage, and load a download only if it verifies::

    import glasslog

    glasslog.publish("out/merged", name="smol-sums@1", license="Apache-2.0")

    model = glasslog.verify("downloaded/", publisher="lab-1.example", policy="policy")
    AutoModelForCausalLM.from_pretrained(model.path)

Make single attestations, check a model's lineage against the custody rules, or verify a whole copy of the log::

    glasslog.attest_dataset("train.jsonl", source="synthetic", license="CC0-1.0", node="config.toml")
    glasslog.attest_model("out/merged", name="smol-sums", node="config.toml")

    glasslog.assess("downloaded/", log="https://log.example", policy="policy").failures
    glasslog.audit("https://log.example", policy="policy").verdict

Each function documents its arguments, and raises ``OperatingError`` with a code and a next step (specs/python.md).

The modules of this package are the pure protocol: no I/O, clock, randomness or threads. The exported names are the one
exception. They are defined in ``glasslog_api`` and other packages, and imported on first use.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from glasslog_api.assessing import AssessResult, assess
    from glasslog_api.attesting_datasets import DatasetAttestation, attest_dataset
    from glasslog_api.attesting_models import ModelAttestation, attest_model
    from glasslog_api.auditing import AuditResult, audit
    from glasslog_api.publishing import Publication, publish
    from glasslog_api.verdict import VerificationError, VerifiedModel
    from glasslog_api.verifying import verify
    from glasslog_host.errors import OperatingError
    from glasslog_lab.datasets.options import ReadOptions, Table

__all__ = [
    "AssessResult", "AuditResult", "DatasetAttestation", "ModelAttestation", "OperatingError", "Publication",
    "ReadOptions", "Table", "VerificationError", "VerifiedModel", "assess", "attest_dataset", "attest_model", "audit",
    "publish", "verify",
]  # fmt: skip

_MODULES = {
    "AssessResult": "glasslog_api.assessing",
    "AuditResult": "glasslog_api.auditing",
    "DatasetAttestation": "glasslog_api.attesting_datasets",
    "ModelAttestation": "glasslog_api.attesting_models",
    "OperatingError": "glasslog_host.errors",
    "Publication": "glasslog_api.publishing",
    "ReadOptions": "glasslog_lab.datasets.options",
    "Table": "glasslog_lab.datasets.options",
    "VerificationError": "glasslog_api.verdict",
    "VerifiedModel": "glasslog_api.verdict",
    "assess": "glasslog_api.assessing",
    "attest_dataset": "glasslog_api.attesting_datasets",
    "attest_model": "glasslog_api.attesting_models",
    "audit": "glasslog_api.auditing",
    "publish": "glasslog_api.publishing",
    "verify": "glasslog_api.verifying",
}

if not TYPE_CHECKING:  # type checkers use the imports above, and so still report a misspelt name

    def __getattr__(name: str) -> object:
        if name not in _MODULES:
            raise AttributeError(f"module 'glasslog' has no attribute {name!r}")
        return getattr(import_module(_MODULES[name]), name)

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
