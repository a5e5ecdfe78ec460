"""Convert an imported document into attestations that claim no more than was verified (M19).

Every import yields an ``import-record`` with the original's digest, its verification level, and the dataset and
evaluation attestations made from it. Model metadata only completes the attestation of a locally hashed model. An import
never yields a release, which only its author can declare, or a training run, which needs commitments.

The log is permanent, and run metadata often contains tokens, host names, people's names or private paths. So only
allowlisted names, and metrics named with common words, are published; the rest are only counted (M14).
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Literal

from glasslog.encoding.statement import Statement
from glasslog.errors import DecodeError
from glasslog.limits import SUBJECTS_MAX
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import STATEMENT, Commitment, File, Resource
from glasslog.predicates.import_record import ImportedRun, ImportRecord
from glasslog.predicates.model import Model
from glasslog_host.errors import OperatingError
from glasslog_lab.digest_algorithms import WEAK_DIGESTS
from glasslog_lab.formats.import_result import (
    DatasetFacts,
    Digests,
    EvaluationFacts,
    FileFact,
    Imported,
    ModelFacts,
    Original,
    Reference,
    RunFacts,
)
from glasslog_lab.formats.model_matching import Link, ModelMatch, find_model, is_about
from glasslog_lab.formats.omissions import Omissions
from glasslog_lab.formats.parsing import flatten, is_uri
from glasslog_lab.strict_json import Json, refusal

GROUPS = ("hyperparameters", "environment", "seed", "metrics", "datasets")
_COMMON_WORDS = (
    "acc accuracy ap auc avg bleu ce cer character cross dev edit em entropy epoch error eval evaluation exact f1 "
    "final iou kappa log loss macro mae map match mcc mean micro mrr mse nll perplexity ppl pr precision r2 recall "
    "rmse roc rouge rouge1 rouge2 rougel score spearman step test top1 top5 total train training val valid validation "
    "weighted wer word"
)
_COMMON = frozenset(_COMMON_WORDS.split())
_JOINTS = re.compile(r"[\s/._@:-]+")
_SEED = re.compile(r"(.*[._/-])?(seed|random_state)", re.IGNORECASE)
# Names that may identify a person (V4) or hold a credential: published only if listed individually.
_PRIVATE = re.compile(
    r"(.*[\W_])?(user|username|user_id|e?mail|author|account|auth|login)"
    r"|.*(secret|password|passwd|passphrase|credentials?|(api|access|private)_?key|token)",
    re.IGNORECASE,
)
_SPECIAL_TOKEN = re.compile(r"(.*[\W_])?(bos|cls|eos|image|mask|pad|sep|unk)_token", re.IGNORECASE)  # tokenizer
_FILES_MAX = 200  # further files are listed only in the stored original
_TOO_LONG = "STMT-01"
_PLAIN_ID = re.compile("[A-Za-z0-9_-]{1,64}")  # invocation IDs that are URLs are not published
_LANGUAGE = re.compile("[a-z]{2,3}(-[A-Za-z0-9]{1,8})*")
type _Relation = Literal["finetune", "adapter", "merge", "quantized", "distilled"]
_RELATIONS: tuple[_Relation, ...] = ("finetune", "adapter", "merge", "quantized", "distilled")


@dataclass(frozen=True, slots=True)
class PublishedMetadata:
    """The publishable parts of an import's runs and datasets; ``withheld`` names the rest."""

    runs: tuple[tuple[RunFacts, int], ...]  # each run with its number of withheld values
    datasets: tuple[DatasetFacts, ...]
    withheld: tuple[str, ...]


def apply_allowlist(imported: Imported, publish: Collection[str] = ()) -> PublishedMetadata:
    """Filter an import by an allowlist of ``GROUPS`` and individual names.

    Raises:
        OperatingError: IMPORT-17 if a listed name does not occur in the import.
    """
    runs, withheld, names = list[tuple[RunFacts, int]](), list[str](), {data.name for data in imported.datasets}
    for run in imported.runs:
        groups: dict[str, Mapping[str, Any]] = {
            "hyperparameters": dict(flatten(run.parameters)),
            "metrics": run.metrics,
            "environment": dict(flatten(run.internal)),
        }
        kept = {
            group: {name: value for name, value in values.items() if _is_published(name, group, publish)}
            for group, values in groups.items()
        }
        left = [name for group, values in groups.items() for name in values if name not in kept[group]]
        shown = replace(run, parameters=kept["hyperparameters"], metrics=kept["metrics"], internal=kept["environment"])
        runs.append((shown, len(left)))
        withheld += left
        names.update(*groups.values())
    datasets = tuple(data for data in imported.datasets if not runs or "datasets" in publish or data.name in publish)
    withheld += [data.name for data in imported.datasets if data not in datasets]
    _check_names(publish, names, imported)
    return PublishedMetadata(tuple(runs), datasets, tuple(withheld))


def _is_published(name: str, group: str, publish: Collection[str]) -> bool:
    """Return whether a value may be published: allowlisted by name, by group if not sensitive, or a common metric."""
    if _is_listed(name, publish) or (group in publish and not _is_private(name)):
        return True
    if group == "hyperparameters":
        return "seed" in publish and _SEED.fullmatch(name) is not None
    return group == "metrics" and all(word in _COMMON for word in _JOINTS.split(name.lower().replace("_", " ")))


def _is_listed(name: str, publish: Collection[str]) -> bool:
    """Return whether a name or one of its dotted parents is allowlisted: ``net`` covers ``net.depth``."""
    return any(name == listed or name.startswith(f"{listed}.") for listed in publish)


def _is_private(name: str) -> bool:
    return _PRIVATE.fullmatch(name) is not None and _SPECIAL_TOKEN.fullmatch(name) is None


def _check_names(publish: Iterable[str], names: Collection[str], imported: Imported) -> None:
    absent = [
        listed for listed in publish if listed not in GROUPS and not any(_is_listed(name, [listed]) for name in names)
    ]
    if absent:
        what = "has nothing" if imported.runs else "has no run, and nothing"
        fact = f"{what} called {absent[0]!r} to publish"
        step = f"choose a name that occurs in the document, or one of {', '.join(GROUPS)}"
        raise refusal("IMPORT-17", imported.evidence[0].name, fact, step)


@dataclass(frozen=True, slots=True)
class ImportAttestations:
    """The attestations made from an import; ``notes`` and ``withheld`` are shown to the user, not published."""

    statements: list[Statement]
    notes: tuple[str, ...] = ()
    withheld: tuple[str, ...] = ()


def make_attestations(
    imported: Imported, measured: Statement | None = None, *, publish: Collection[str] = (), is_same: bool = False
) -> ImportAttestations:
    """Return an import's attestations: signed statements unchanged, then extracted facts, then the import record.

    Args:
        imported: The parsed document.
        measured: The attestation of the locally hashed model, whose unset fields are filled from the document.
        publish: The allowlist of run metadata, as for ``apply_allowlist``.
        is_same: Treat the document as describing that model even if nothing links them.

    Raises:
        OperatingError: IMPORT-13 if the document contradicts the local model; IMPORT-16 if it does not fit an
            attestation; IMPORT-17 if an allowlisted name is missing.
    """
    selected = apply_allowlist(imported, publish)
    signed, notes = _keep_signed(imported, selected)
    model = None if measured is None else Model.read(measured)
    match = None if model is None else find_model(imported, model)
    results, lost = [*signed], Omissions()
    try:
        results += [_dataset(item, imported, lost) for item in selected.datasets]
        if measured is None or model is None or match is None:
            results += [_evaluation(item, imported, None, lost) for item in imported.evaluations]
            lost.select(imported.models, _is_bare, "models' metadata", "it is attested only with --model")
        elif match.tie is Link.NOTHING and not is_same:
            notes += _warn_unlinked(imported, match, model)
        else:
            if match.tie is not Link.DIGEST:
                word = match.tie.value if match.tie is Link.NAME else "--same-model alone"
                notes += (f"the document is linked to {model.name!r} by {word}",)
            ours = [item for item in imported.evaluations if is_about(item.model, match.facts)]
            if left := len(imported.evaluations) - len(ours):
                notes += (f"{left} results are for other models in the document, and were omitted",)
            results += [_evaluation(item, imported, next(iter(list_subjects(measured))), lost) for item in ours]
            enriched = enrich_model(model, match.facts, imported.evidence, lost)
            results.append(enriched.statement(*list_subjects(measured)))
            lost.select(
                imported.models,
                lambda facts: facts is match.facts or _is_bare(facts),
                "models' metadata",
                "--model names another model",
            )
        record, has_runs = _record(imported, selected, results, lost)
        if not has_runs:
            notes += ("its run metadata is too large for an attestation, and was omitted",)
    except DecodeError as error:
        raise OperatingError(
            "IMPORT-16",
            f"{imported.evidence[0].name} does not fit an attestation: {error.code} {error.fact}",
            "attest its key facts manually, with the file as evidence",
        ) from error
    return ImportAttestations([*results, record], (*notes, *lost.list_notes()), selected.withheld)


def _is_bare(facts: ModelFacts) -> bool:
    """Return whether a document says nothing about a model that its attestation could take over."""
    return not (facts.version or facts.architecture or facts.license or facts.description or facts.base_models)


def _keep_signed(imported: Imported, selected: PublishedMetadata) -> tuple[tuple[Statement, ...], tuple[str, ...]]:
    """Return the imported signed statements to log unchanged; none if they contain run values that stay private."""
    if not imported.statements or not any(count for _, count in selected.runs):
        return imported.statements, ()
    return (), ("the signed statement is not logged: it contains withheld values and cannot be redacted",)


def _warn_unlinked(imported: Imported, match: ModelMatch, model: Model) -> tuple[str, ...]:
    left = f"; its {len(imported.evaluations)} results were omitted" if imported.evaluations else ""
    step = "use --same-model if it does describe that model"
    return (f"nothing links it to {model.name!r}: {match.why}. Nothing is attested about that model{left}: {step}",)


def enrich_model(
    model: Model, facts: ModelFacts, evidence: Iterable[Original] = (), lost: Omissions | None = None
) -> Model:
    """Fill a model's unset fields from a card, BOM or bundle, and attach the evidence."""
    lost = lost or Omissions()
    relation = next((item for item in _RELATIONS if item == facts.base_model_relation), None)
    return replace(
        model,
        version=model.version or facts.version,
        architecture=model.architecture or facts.architecture,
        license=model.license or facts.license,
        description=model.description or _short(facts.description, lost),
        base_model=model.base_model or tuple(_resource(item, lost) for item in facts.base_models),
        base_model_relation=model.base_model_relation or relation,
        evidence=(*model.evidence, *(as_resource(item) for item in evidence)),
    )


def as_resource(evidence: Original) -> Resource:
    """Return the resource descriptor by which an attestation refers to an original document."""
    name = re.sub(r"[^\x20-\x7e]", "_", evidence.name.rsplit("/", 1)[-1])[:255] or "document"
    return Resource(name=name, digest={"sha256": evidence.digest}, media_type=evidence.media_type)


def _record(
    imported: Imported, selected: PublishedMetadata, attestations: Sequence[Statement], lost: Omissions
) -> tuple[Statement, bool]:
    """Return the import record that lists the attestations, and whether the run metadata fitted in it."""
    record = ImportRecord(
        format=imported.format,
        verdict=imported.checked.value,
        signers=tuple(Commitment(digest={"sha256": bytes.fromhex(item)}) for item in imported.signers),
        unchecked=imported.unchecked,
        statements=tuple(Resource(digest={STATEMENT: statement_id(item)}) for item in attestations),
        runs=tuple(_run(run, withheld, lost) for run, withheld in selected.runs),
        evidence=tuple(as_resource(item) for item in imported.evidence),
    )
    subjects = _list_subjects(imported, lost)
    try:
        return record.statement(*subjects), True
    except DecodeError as error:
        if error.code != _TOO_LONG or not record.runs:
            raise
        return replace(record, runs=()).statement(*subjects), False


def _run(run: RunFacts, withheld: int, lost: Omissions) -> ImportedRun:
    """Convert a run's metadata for the import record."""
    is_plain = run.invocation is not None and _PLAIN_ID.fullmatch(run.invocation) is not None
    lost.add(len(run.dependencies), len(run.dependencies), "run dependencies", "an import record has no such field")
    lost.add(
        int(run.invocation is not None and not is_plain), 1, "run ids", "not a plain name, and so possibly private"
    )
    lost.select([time for time in (run.started, run.finished) if time], _time, "run times", "not a valid date")
    return ImportedRun(
        name=lost.shorten(run.name, "names") or "run",
        build_type=run.build_type,
        builder=run.builder,
        invocation=run.invocation if is_plain else None,
        started=_time(run.started),
        finished=_time(run.finished),
        parameters=_texts(run.parameters),
        metrics=_texts(run.metrics),
        environment=_texts(run.internal),
        withheld=withheld,
    )


def _texts(values: Mapping[str, Json]) -> dict[str, Any] | None:
    """Convert values to strings, so that no JSON parser rounds a number."""
    return {
        name: value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
        for name, value in values.items()
    } or None


def _time(text: str | None) -> str | None:
    """Normalise a time to UTC with second precision; return None for an invalid date."""
    try:
        time = None if text is None else datetime.fromisoformat(text).astimezone(UTC)
    except ValueError, OverflowError:
        return None
    return None if time is None else time.isoformat(timespec="seconds").replace("+00:00", "Z")


def _list_subjects(imported: Imported, lost: Omissions) -> list[Subject]:
    """Return the subjects that the document names by strong digest, or else the document itself."""
    named = [(model.name, model.digests) for model in imported.models if model.digests]
    named += [(dataset.name, dataset.digests) for dataset in imported.datasets if dataset.digests]
    named += [(file.name, file.digests) for model in imported.models for file in model.files]
    named += [(file.name, file.digests) for dataset in imported.datasets for file in dataset.files]
    named += [(item.name or "output", item.digests) for run in imported.runs for item in run.outputs]
    named += [(item.name or "subject", item.digests) for item in imported.subjects]
    distinct = {(name, frozenset(_strong(digests).items())): (name, digests) for name, digests in named}
    strong = lost.select([*distinct.values()], lambda pair: _strong(pair[1]), "subjects", "no valid, strong digest")
    found = list[Subject]()
    for name, digests in lost.limit(strong, "subjects of the import record", SUBJECTS_MAX):
        if (subject := _name_subject(name, digests, lost)) not in found:
            found.append(subject)
    return found or [_name_original(item) for item in imported.evidence]


def _name_subject(name: str, digests: Digests, lost: Omissions) -> Subject:
    return Subject(lost.shorten(name, "names"), _strong(digests, lost))


def _name_original(evidence: Original) -> Subject:
    return Subject(as_resource(evidence).name or "document", {"sha256": evidence.digest})


def _dataset(facts: DatasetFacts, imported: Imported, lost: Omissions) -> Statement:
    usable = lost.select(
        facts.files,
        lambda file: file.size is not None and _strong(file.digests),
        "dataset files",
        "no size or no strong digest",
    )
    kept = lost.limit(usable, "dataset files", _FILES_MAX)
    named = lost.limit(kept, "listed files from their dataset's subjects", SUBJECTS_MAX - 1)
    subjects = [_name_subject(facts.name, facts.digests, lost)] if _strong(facts.digests) else []
    subjects += [_name_subject(file.name, file.digests, lost) for file in named]
    evidence = tuple(as_resource(item) for item in imported.evidence)
    fields = {
        "name": facts.name,
        "version": facts.version,
        "description": facts.description,
        "license": facts.license,
        "identifier": facts.uri,
        "files": facts.files,
        "derivedFrom": facts.derived_from,
        "languages": facts.languages,
    }
    checked = {"files"} if all(item.is_rehashed for item in facts.files) else set[str]()
    unverified = sorted(name for name, value in fields.items() if value and name not in checked)
    identifier = facts.uri if is_uri(facts.uri) and len(facts.uri or "") <= 2000 else None
    lost.add(int(bool(facts.uri) and identifier is None), 1, "dataset addresses", "not a URI, or too long")
    languages = lost.select(
        facts.languages, lambda tag: _LANGUAGE.fullmatch(tag) and len(tag) <= 35, "languages", "not a BCP 47 tag"
    )
    dataset = Dataset(
        name=lost.shorten(facts.name, "names"),
        version=lost.shorten(facts.version or "", "versions") or None,
        identifier=identifier,
        description=_short(facts.description, lost),
        license=facts.license,
        metadata=evidence[0],
        files=tuple(_file(file, lost) for file in sorted(kept, key=lambda item: item.name.encode())),
        derived_from=tuple(_resource(item, lost) for item in facts.derived_from),
        languages=tuple(languages),
        source_category=("other",),
        declared_unverified=(*unverified, "sourceCategory"),
        evidence=evidence,
    )
    return dataset.statement(*(subjects or [_name_original(imported.evidence[0])]))


def _evaluation(facts: EvaluationFacts, imported: Imported, measured: Subject | None, lost: Omissions) -> Statement:
    """Build an evaluation whose subject is the local model, else the document's model, else the document."""
    if measured is None:
        named = _name_subject(facts.model.name or "model", facts.model.digests, lost)
        measured = named if named.digest else _name_original(imported.evidence[0])
    return Evaluation(
        metric=lost.shorten(facts.metric, "names"),
        value=facts.value,
        dataset=_resource(facts.dataset, lost),
        harness=Resource(name="not stated"),
        assurance_level="self-reported",
        evidence=tuple(as_resource(item) for item in imported.evidence),
    ).statement(measured)


def _file(file: FileFact, lost: Omissions) -> File:
    return File(
        name=lost.shorten(file.name, "file paths", 1000), bytes=file.size or 0, digest=_strong(file.digests, lost)
    )


def _resource(reference: Reference, lost: Omissions) -> Resource:
    uri = reference.uri if is_uri(reference.uri) else None
    strong = _strong(reference.digests, lost)
    name = lost.shorten(reference.name, "names") if reference.name else None
    if name is None and uri is None and not strong:
        name = lost.shorten(reference.uri or "unnamed", "names")
    elif reference.uri:
        lost.add(int(uri is None), 1, "addresses in references", "not a URI")
    return Resource(name=name, uri=uri, digest=strong or None)


def _strong(digests: Digests, lost: Omissions | None = None) -> dict[str, bytes | str]:
    why = "not collision resistant, such as MD5 and SHA-1"
    kept = (lost or Omissions()).select_digests(digests.items(), lambda name, _: name not in WEAK_DIGESTS, why)
    return {name: bytes.fromhex(value) for name, value in kept.items()}


def _short(text: str | None, lost: Omissions) -> str | None:
    return lost.shorten(text, "descriptions", 2000) if text else None
