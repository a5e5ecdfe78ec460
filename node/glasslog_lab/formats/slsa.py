"""SLSA provenance v1, written from the statements of a training (M12).

A training is a build: code, data and initial weights are its dependencies, hyperparameters its external parameters. Its
``buildType`` is ours, ``urn:glasslog:buildtype:training:v1``; the predicate keeps SLSA's own type.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import cast

from glasslog.errors import DecodeError
from glasslog.predicates.base import Subject
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.values import DigestSet
from glasslog.statement import STATEMENT_TYPE, Statement, from_json
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bill import hex_digests, keep_stated
from glasslog_lab.formats.dsse import dump_json
from glasslog_lab.formats.intoto import PROVENANCE_TYPE
from glasslog_lab.formats.reading import is_uri


def write_provenance(
    subjects: Sequence[Subject], run: TrainingRun, *, builder: str, outputs: Sequence[Subject]
) -> Statement:
    """Export a training run as SLSA provenance v1, with glasslog's training build type.

    Code, data and initial weights become dependencies, and hyperparameters become external parameters. ``subjects`` are
    those of the run's attestation, ``builder`` is the URI of its operator, and ``outputs`` are its models.

    Raises:
        OperatingError: EXPORT-03 if the builder is not a URI, there is no output, or the statement exceeds a limit.
    """
    if not is_uri(builder):
        raise OperatingError("EXPORT-03", f"the builder {builder[:80]!r} is not a URI", "name the builder by a URI")
    if not outputs:
        fact = f"the run {run.name} names no output by digest"
        raise OperatingError("EXPORT-03", fact, "give the attestation of the model that it produced")
    definition = run.build_definition
    named = [*definition.resolved_dependencies, *run.datasets, *([run.parent] if run.parent else [])]
    dependencies = [_describe(item.name, item.uri or item.download_location, item.digest) for item in named]
    if run.initial_weights is not None:
        dependencies.append(_describe("initial weights", None, run.initial_weights.digest))
    # SLSA requires external parameters, so fall back to the run's size if none were published.
    planned = {} if run.planned_steps is None else {"plannedSteps": run.planned_steps}
    chosen = {"worldSize": run.world_size, **planned}
    invocation = next((value for item in subjects for value in hex_digests(item.digest).values()), None)
    metadata = {"invocationId": invocation, "startedOn": run.started}
    predicate: dict[str, object] = {
        "buildDefinition": {
            "buildType": definition.build_type,
            "externalParameters": _write_value(definition.external_parameters) or chosen,
            **keep_stated({"internalParameters": _write_value(definition.internal_parameters)}),
            "resolvedDependencies": dependencies,
        },
        "runDetails": {
            "builder": {"id": builder},
            "metadata": keep_stated(metadata),
        },
    }
    models = [_describe(item.name, None, item.digest) for item in outputs]
    value = {"_type": STATEMENT_TYPE, "subject": models, "predicateType": PROVENANCE_TYPE, "predicate": predicate}
    try:
        return from_json(dump_json(value))
    except DecodeError as error:
        fact = f"the result is not a valid statement: {error.code} {error.fact}"
        raise OperatingError("EXPORT-03", fact, "shorten or split it") from error


def _describe(name: str | None, uri: str | None, digest: DigestSet | None) -> dict[str, object]:
    """Build an in-toto ResourceDescriptor."""
    return keep_stated({"name": name, "uri": uri, "digest": hex_digests(digest)})


def _write_value(value: object) -> object:
    """Convert byte strings to hex, recursively, so that the value can be written as JSON."""
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, dict):
        return {name: _write_value(item) for name, item in cast("dict[str, object]", value).items()}
    return [_write_value(item) for item in cast("list[object]", value)] if isinstance(value, list) else value
