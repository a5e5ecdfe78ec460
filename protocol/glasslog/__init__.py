"""glasslog: a transparency log for AI provenance.

Publish a model with its lineage, and load a download only if it verifies::

    import glasslog

    glasslog.publish("out/merged", name="smol-sums@1", license="Apache-2.0")

    model = glasslog.verify("downloaded/", publisher="lab-1.example", policy="policy")
    AutoModelForCausalLM.from_pretrained(model.path)

    glasslog.withdraw("smol-sums@1", reason="safety")

Make single attestations, trace or assess a model's lineage, or verify a whole copy of the log::

    glasslog.attest_dataset("train.jsonl", source="synthetic", license="CC0-1.0", node="config.toml")
    glasslog.attest_model("out/merged", name="smol-sums", node="config.toml")

    glasslog.lineage("downloaded/", log="https://log.example", policy="policy").nodes
    glasslog.assess("downloaded/", log="https://log.example", policy="policy").failures
    glasslog.audit("https://log.example", policy="policy").verdict

Each function documents its arguments, and raises ``OperatingError`` with a code and a next step (python.md).

The modules of this package are the pure protocol: no I/O, clock, randomness or threads. The exported names are the one
exception. They are defined in ``glasslog_api`` and other packages, and imported on first use.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from glasslog.lazy_exports import export_lazily

if TYPE_CHECKING:
    from glasslog_api.assess_model import AssessResult, assess
    from glasslog_api.attest.dataset import DatasetAttestation, attest_dataset
    from glasslog_api.attest.model import ModelAttestation, attest_model
    from glasslog_api.audit_log import AuditResult, audit
    from glasslog_api.model_lineage import LineageResult, lineage
    from glasslog_api.pin.models import pin
    from glasslog_api.pin.result import PinResult
    from glasslog_api.publish.release import Publication, publish
    from glasslog_api.register.register import RegisterResult, register
    from glasslog_api.verify.model import verify
    from glasslog_api.verify.result import VerificationError, VerifiedModel
    from glasslog_api.version import __version__ as __version__
    from glasslog_api.withdraw.release import WithdrawResult, withdraw
    from glasslog_artifacts.datasets.options import CsvOptions, ReadOptions
    from glasslog_host.errors import OperatingError

__all__ = [
    "AssessResult",
    "AuditResult",
    "CsvOptions",
    "DatasetAttestation",
    "LineageResult",
    "ModelAttestation",
    "OperatingError",
    "PinResult",
    "Publication",
    "ReadOptions",
    "RegisterResult",
    "VerificationError",
    "VerifiedModel",
    "WithdrawResult",
    "assess",
    "attest_dataset",
    "attest_model",
    "audit",
    "lineage",
    "pin",
    "publish",
    "register",
    "verify",
    "withdraw",
]

if not TYPE_CHECKING:  # type checkers use the imports above, and so still report a misspelt name
    __getattr__ = export_lazily(
        __name__,
        {
            "glasslog_api.assess_model": ["AssessResult", "assess"],
            "glasslog_api.attest.dataset": ["DatasetAttestation", "attest_dataset"],
            "glasslog_api.attest.model": ["ModelAttestation", "attest_model"],
            "glasslog_api.audit_log": ["AuditResult", "audit"],
            "glasslog_api.model_lineage": ["LineageResult", "lineage"],
            "glasslog_api.pin.models": ["pin"],
            "glasslog_api.pin.result": ["PinResult"],
            "glasslog_api.publish.release": ["Publication", "publish"],
            "glasslog_api.register.register": ["RegisterResult", "register"],
            "glasslog_api.verify.model": ["verify"],
            "glasslog_api.verify.result": ["VerificationError", "VerifiedModel"],
            "glasslog_api.version": ["__version__"],
            "glasslog_api.withdraw.release": ["WithdrawResult", "withdraw"],
            "glasslog_artifacts.datasets.options": ["CsvOptions", "ReadOptions"],
            "glasslog_host.errors": ["OperatingError"],
        },
    )

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__, "__version__"})
