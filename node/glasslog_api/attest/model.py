"""``glasslog.attest_model``: commit to the tensors and files of a model (specs/protocol/weights.md)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple, cast

from glasslog.encoding.statement import Statement
from glasslog.gate.rejections_and_waivers import Waive, read_waivers
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.licences import correct_case
from glasslog.predicates.model import Model
from glasslog.weights.tensor_proofs import encode_list
from glasslog_api.arguments import (
    NoteCollector,
    OneOrMany,
    OnNote,
    OnProgress,
    StrPath,
    list_values,
    optional_path,
    translate_errors,
)
from glasslog_api.attest.attestation_lookup import LookupSources, make_sources
from glasslog_api.attest.origin_request import OriginRequest
from glasslog_api.attest.submission import Attestation, Submitter
from glasslog_api.model_argument_resolution import report_reading
from glasslog_api.parts import runs
from glasslog_api.publish.unintended_files import list_secrets, refuse_secrets
from glasslog_artifacts.files.digest_cache import open_user_cache
from glasslog_artifacts.files.file_listing import reduced_gc
from glasslog_artifacts.files.locations import Location, as_location
from glasslog_artifacts.weights.attestation import (
    check_facts,
    check_room,
    make_model,
    make_model_attestation,
    measure_to_attest,
)
from glasslog_artifacts.weights.hashing.file_digests import DIGESTS, hash_file
from glasslog_artifacts.weights.model_digests import MeasureOptions, ModelMeasurement, measure
from glasslog_artifacts.weights.model_files import list_files, open_file
from glasslog_artifacts.weights.reading_versions import VERSIONS, newest_version
from glasslog_host.advice import python_interface
from glasslog_host.errors import refuse
from glasslog_host.files.output_files import write_output
from glasslog_host.text_files import quote

NEWEST_READING = newest_version().number


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelAttestation(Attestation):
    """The attestation of a model.

    Attributes:
        content_root: The root over the tensors, in hexadecimal; None unless all weights were read; ``notes`` says why.
        origin: The recorded steps and operations that the model comes from; None unless ``run``, ``made_from`` or
            ``operation`` was passed.
        origin_lines: The origin as lines of text.
    """

    content_root: str | None
    origin: dict[str, Any] | None = None
    origin_lines: tuple[str, ...] = field(default=(), repr=False)

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values."""
        return Attestation.to_dict(self) | {"content_root": self.content_root, "origin": self.origin}


@python_interface({"--digest": "digests={}"})
def attest_model(  # noqa: PLR0913  keyword arguments, one for each option of the command
    model: StrPath,
    *,
    name: str | None = None,
    version: str | None = None,
    license: str | None = None,  # noqa: A002  the field's name
    architecture: str | None = None,
    description: str | None = None,
    tokenizer: StrPath | None = None,
    base_model: OneOrMany | None = None,
    base_model_relation: str | None = None,
    run: StrPath | None = None,
    made_from: OneOrMany | None = None,
    operation: str | None = None,
    step_proof: StrPath | None = None,
    recipe: StrPath | None = None,
    digests: OneOrMany | None = None,
    main: str | None = None,
    weights: str | None = None,
    reading: int = NEWEST_READING,
    follow_links: bool = False,
    as_files: bool = False,
    cache: bool = True,
    manifest: StrPath | None = None,
    tensors: StrPath | None = None,
    log: StrPath | None = None,
    policy: StrPath | None = None,
    node: StrPath | None = None,
    token_file: StrPath | None = None,
    spool: StrPath | None = None,
    wait: bool = False,
    as_is: bool = False,
    waive: Waive = None,
    dry_run: bool = False,
    on_progress: OnProgress | None = None,
    on_note: OnNote | None = None,
) -> ModelAttestation:
    """Attest a model's content root and file digests; submit that only if ``node`` or ``spool`` is passed.

    Args:
        model: A file, a folder, a shard index, ``hf://ORG/NAME[@REVISION]`` or an object-store URL.
        name: Its name. Default: the name of the file or folder.
        version: Its version.
        license: Its licence, an SPDX expression.
        architecture: Its architecture, as its configuration names it.
        description: One paragraph about it.
        tokenizer: Its tokenizer's file, cited by digest.
        base_model: What it was made from: locations, attestation files, content roots, URIs or names. The
            parents that its files name are added, as in ``publish``.
        base_model_relation: ``finetune``, ``adapter``, ``merge``, ``quantized`` or ``distilled``.
        run: The journal of the run that produced it, or a folder of journals.
        made_from: Locations of the weights that it was derived from. The derivation is recomputed and compared.
        operation: What was done to them: ``cast``, ``merged-adapter``, ``average``, ``moving-average``, ``export``.
        step_proof: With ``run``, where to write the proof that the run recorded this step.
        recipe: With ``run`` or ``made_from``, where to write the recipe of the derivation.
        digests: Compute only these: ``sha256``, ``blake3``, ``tensors``.
        main: The file that holds the model, if several do.
        weights: The key under which a checkpoint keeps the model, such as ``ema``.
        reading: The reading version. By default the newest; an earlier one recomputes a root that was logged under it.
        follow_links: Follow symbolic links that lead out of the folder.
        as_files: Digest the files without reading tensors.
        cache: Reuse the digests of unchanged files. The attestation says so if any were reused.
        manifest: Where to write the list of files, if it is too long for the attestation.
        tensors: Where to write the list of tensors, from which proofs and diffs can be made.
        log: A log in which references by id or log index are looked up.
        policy: The trust policy that verifies what is looked up in ``log``.
        node: Submit to this node: its address or its configuration file.
        token_file: The node's token, if ``node`` is an address.
        spool: Queue the attestation in this folder until a node accepts it.
        wait: Return only when a published checkpoint covers the attestation.
        as_is: Skip the pre-submission check for secrets and typos.
        waive: IDs of single findings of that check to ignore, as its error gives them.
        dry_run: Submit nothing. ``node`` and ``spool`` are still used to look up references.
        on_progress: Called with ``"reading"``, the bytes done and the total; possibly from another thread.
        on_note: Called with each of the result's ``notes`` as it arises.

    Returns:
        The attestation, its content root, and the receipt if it was submitted.

    Raises:
        OperatingError: FILE-nn, LOCATION-nn, WEIGHTS-nn the model cannot be read; MODEL-06, MODEL-08 it has another
            origin; MODEL-15 a parent is omitted; ATTEST-nn, PRED-nn an invalid reference or field; GATE-nn, CLIENT-nn
            it was not accepted.

    Example:
        >>> model = glasslog.attest_model("model", name="smol-sums", license="Apache-2.0")
        >>> model.statement["predicate"]["name"], model.state
        ('smol-sums', 'unsent')
    """
    notes = NoteCollector(on_note)
    submitter = Submitter(make_sources(log, policy, node, token_file, spool, notes), wait, as_is, dry_run, waive)
    facts = _Facts(name, version, license, architecture, description, tokenizer, base_model, base_model_relation)
    reader = _Reader(list_values(digests), main, weights, reading, follow_links, as_files, cache, on_progress)
    outputs = _Outputs(*map(optional_path, (tensors, manifest, step_proof, recipe)))
    request = OriginRequest(optional_path(run), list_values(made_from), operation, outputs.step_proof, outputs.recipe)
    with translate_errors(), reduced_gc():
        return _attest(model, facts, request, reader, outputs, submitter=submitter, notes=notes)


class _Facts(NamedTuple):
    """The caller's declarations about a model, named like the predicate's fields."""

    name: str | None
    version: str | None
    license: str | None
    architecture: str | None
    description: str | None
    tokenizer: StrPath | None
    base_model: OneOrMany | None
    base_model_relation: str | None

    def cite(self, places: LookupSources) -> dict[str, Any]:
        """Return the declared fields, with each model or file location replaced by a reference to it."""
        tokenizer = None if self.tokenizer is None else _cite_file(self.tokenizer)
        bases = _cite_models(list_values(self.base_model), places) or None
        licence = self.license and correct_case(self.license)
        return self._asdict() | {"license": licence, "tokenizer": tokenizer, "base_model": bases}


class _Outputs(NamedTuple):
    """The optional output files of ``attest_model``."""

    tensors: Path | None
    manifest: Path | None
    step_proof: Path | None
    recipe: Path | None


@dataclass(frozen=True, slots=True)
class _Reader:
    """The options that say how a model is read."""

    digests: Sequence[str]
    main: str | None
    weights: str | None
    reading: int
    follow: bool
    as_files: bool
    cache: bool
    on_progress: OnProgress | None

    def read_model(self, location: Location, *, has_manifest: bool) -> ModelMeasurement:
        options = self._make_options(location)
        options |= {"main": self.main, "weights": self.weights, "follow": self.follow, "as_files": self.as_files}
        options["digests"] = [name for name in DIGESTS if name in self.digests or not self.digests]
        if not has_manifest:
            options["on_listed"] = check_room
        return measure_to_attest(location, reading=self.reading, **options)

    def read_source(self, location: Location) -> ModelMeasurement:
        options = self._make_options(location)
        options |= {"digests": ["tensors"], "follow": True}
        # A source is cited by the root that all its attestations share, unless the caller asks for an older version.
        return measure(location, reading=None if self.reading == newest_version().number else self.reading, **options)

    def check(self) -> None:
        if unknown := [name for name in self.digests if name not in DIGESTS]:
            refuse("MODEL-05", f"unknown digest {unknown[0]!r}")
        if self.reading not in VERSIONS:
            refuse("MODEL-05", f"unknown reading version {self.reading}", f"choose from 1 to {newest_version().number}")

    def _make_options(self, location: Location) -> MeasureOptions:
        cache = open_user_cache() if self.cache else None
        return {"cache": cache, "on_read": report_reading(location, self.on_progress)}


def _attest(
    model: StrPath,
    declared: _Facts,
    request: OriginRequest,
    reader: _Reader,
    outputs: _Outputs,
    *,
    submitter: Submitter,
    notes: NoteCollector,
) -> ModelAttestation:
    submitter.check(*outputs)
    facts = declared.cite(replace(submitter.places, on_progress=reader.on_progress))
    check_facts(facts)
    reader.check()
    bases = facts["base_model"] or ()
    request.check(has_base=bool(bases))
    find_origin = runs.prepare_origin_search(request, bases, reader.read_source, submitter.places)
    location = as_location(model)
    measured = reader.read_model(location, has_manifest=outputs.manifest is not None)
    if location.is_folder and not submitter.as_is:
        _check_secrets(location, measured, submitter.waive)
    if outputs.tensors is not None and not measured.read:
        from glasslog_artifacts.weights.model_identity import require_tensors

        require_tensors(location, measured)
    origin = None if find_origin is None else find_origin(location, measured)
    if origin is not None:
        facts |= origin.fields
    if facts["base_model"] or _may_name_parents(location, measured):
        from glasslog_api.attest.model_parents import complete_parents  # slow to import

        words = list_values(declared.base_model)
        facts = complete_parents(
            location, measured, facts, bases, words, request, read=reader.read_source, submitter=submitter
        )
    statement = _build_statement(measured, facts, outputs.tensors, outputs.manifest)
    for note in measured.list_notes(is_chosen=reader.weights is not None):
        notes(note)
    receipt = submitter.submit(statement)
    return ModelAttestation(
        raw_statement=statement,
        receipt=receipt,
        notes=tuple(notes.lines),
        content_root=None if measured.content_root is None else measured.content_root.hex(),
        origin=None if origin is None else origin.value,
        origin_lines=() if origin is None else origin.lines,
    )


def _may_name_parents(location: Location, measured: ModelMeasurement) -> bool:
    """Return whether a model's files can lead to a parent. Otherwise no log has to be opened."""
    if not location.is_folder:
        return False
    from glasslog_api.parts.declared_parents import PIPELINE_INDEX, list_declared_parents

    names = {file.name for file in measured.files}
    return PIPELINE_INDEX in names or bool(list_declared_parents(location, names))


def _check_secrets(location: Location, measured: ModelMeasurement, waive: Waive) -> None:
    """Refuse files that may hold secrets, unless they are in a public repository."""
    secrets = list_secrets(file.name for file in measured.files)
    if not secrets:
        return
    from glasslog_api.parts.model_cards import is_public_repository  # slow to import

    if location.pin is None or not is_public_repository(location.pin.repository):
        refuse_secrets(secrets, read_waivers(waive), "remove them from the model")


def _build_statement(
    measured: ModelMeasurement, facts: dict[str, Any], tensors: Path | None, manifest: Path | None
) -> Statement:
    """Return the model's statement, and write the lists of its tensors and files if they are asked for."""
    if tensors is not None:
        write_output(tensors, listing := encode_list(measured.tensors))
        digest = {"sha256": sha256(listing).digest()}
        evidence = Resource(name=tensors.name, digest=digest, media_type="application/cbor")
        facts = facts | {"evidence": (*facts.get("evidence", ()), evidence)}
    model = make_model(measured, **{key: value for key, value in facts.items() if value is not None})
    statement, listed = make_model_attestation(
        model, manifest=manifest is not None, version_2_root=measured.version_2_root
    )
    if listed is not None and manifest is not None:
        write_output(manifest, listed)
    return statement


def _cite_file(where: StrPath) -> Resource:
    location = as_location(where)
    if location.is_folder:
        refuse("FILE-03", f"{quote(str(location))} is a folder")
    [(name, place)] = list_files(location).items()
    with open_file(name, place) as file:
        found = hash_file(file, (), {"sha256"}, lambda _count: None)
    return Resource(name=name, digest={"sha256": cast("bytes", found.sha256)})


def _cite_models(words: Sequence[str], places: LookupSources) -> tuple[Resource, ...]:
    if not words:
        return ()
    from glasslog_api.attest.references import References

    refer = partial(References(places).refer, Model, "base_model", many=True, digits=TENSORS)
    return tuple(resource for word in words for resource in refer(word))
