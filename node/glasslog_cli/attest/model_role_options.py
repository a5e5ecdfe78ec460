"""The options by which ``publish`` and ``attest run`` name a run's teachers and evaluators."""

from __future__ import annotations

from typing import Annotated

from glasslog_cli.options import location_option

TeacherOption = Annotated[
    list[str] | None,
    location_option(
        "A model whose outputs affected the updates, such as a reward model: its weights, attestation or name. "
        "Default: from glasslog.toml.",
        metavar="MODEL",
    ),
]
EvaluatorOption = Annotated[
    list[str] | None,
    location_option(
        "A model that the run used, and that did not affect the updates: its weights, attestation or name. "
        "Default: from glasslog.toml.",
        metavar="MODEL",
    ),
]
