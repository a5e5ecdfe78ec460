"""``glasslog.attest_model``: commit to the tensors and files of a model (specs/weights.md)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, cast

from glasslog.predicates.model import Model
from glasslog.predicates.values import TENSORS, Resource
from glasslog.statement import Statement
from glasslog.tensors import encode_list
from glasslog_api.attesting import Attestation, Submitter
from glasslog_api.calling import (
    NoteCollector,
    OneOrMany,
    OnNote,
    OnProgress,
    StrPath,
    list_values,
    optional_path,
    translate_errors,
)
from glasslog_api.identifying import report_reading
from glasslog_api.origin import ModelOrigin, OriginRequest, check_request, find_model_origin
from glasslog_api.statement_lookup import Places, make_places
from glasslog_host.errors import refuse
from glasslog_host.files import write_whole
from glasslog_host.texts import quote
from glasslog_lab.cache import Cache, find_cache_folder
from glasslog_lab.collecting import collecting_seldom
from glasslog_lab.locations import Location, as_location
from glasslog_lab.weights.containers import describe_unread
from glasslog_lab.weights.files import list_files, open_file
from glasslog_lab.weights.hashing import DIGESTS, hash_file
from glasslog_lab.weights.joining import describe_weights
from glasslog_lab.weights.measuring import ModelMeasured, measure
from glasslog_lab.weights.statement import check_facts, check_room, make_model, state_model


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelAttestation(Attestation):
    """The attestation of a model.

    Attributes:
        content_root: The root over the tensors, in hexadecimal; None if no tensors were read.
        origin: The recorded steps and operations that the model comes from; None unless ``run``, ``made_from`` or
            ``operation`` was passed.
        origin_lines: The same for people.
    """

    content_root: str | None
    origin: dict[str, Any] | None = None
    origin_lines: tuple[str, ...] = field(default=(), repr=False)

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values."""
        return Attestation.to_dict(self) | {"content_root": self.content_root, "origin": self.origin}


def attest_model(  # noqa: PLR0913  keyword arguments, one for each option of the command
    model: StrPath, *,
    name: str | None = None, version: str | None = None,
    license: str | None = None,  # noqa: A002  the field's name
    architecture: str | None = None, description: str | None = None, tokenizer: StrPath | None = None,
    base_model: OneOrMany | None = None, base_model_relation: str | None = None,
    run: StrPath | None = None, made_from: OneOrMany | None = None, operation: str | None = None,
    step_proof: StrPath | None = None, recipe: StrPath | None = None,
    digests: OneOrMany | None = None, main: str | None = None, weights: str | None = None,
    follow_links: bool = False, as_files: bool = False, cache: bool = True,
    manifest: StrPath | None = None, tensors: StrPath | None = None,
    log: StrPath | None = None, policy: StrPath | None = None,
    node: StrPath | None = None, token_file: StrPath | None = None, spool: StrPath | None = None,
    wait: bool = False, as_is: bool = False, dry_run: bool = False,
    on_progress: OnProgress | None = None, on_note: OnNote | None = None,
) -> ModelAttestation:  # fmt: skip
    """Attest a model: its tensors by one root, whatever files hold them, and the digests of its files.

    The attestation is submitted only if ``node`` or ``spool`` is passed, never because of the environment or the
    context. To attest a model together with its lineage and release, use ``glasslog.publish``.

    Args:
        model: A file, a folder, a shard index, ``hf://ORG/NAME[@REVISION]`` or an object-store URL.
        name: Its name. Default: the name of the file or folder.
        version: Its version.
        license: Its licence, an SPDX expression.
        architecture: Its architecture, as its configuration names it.
        description: One paragraph about it.
        tokenizer: Its tokenizer's file, cited by digest.
        base_model: What it was made from: locations, attestation files, content roots, URIs or names. ``hf://`` and
            Hugging Face cache snapshots are pinned by repository, commit and content root.
        base_model_relation: ``finetune``, ``adapter``, ``merge``, ``quantized`` or ``distilled``.
        run: The journal of the run that produced it, or a folder of journals.
        made_from: Locations of the weights that it was derived from. The derivation is redone and compared.
        operation: What was done to them: ``cast``, ``merged-adapter``, ``average`` or ``moving-average``.
        step_proof: With ``run``, where to write the proof that the run recorded this step.
        recipe: With ``run`` or ``made_from``, where to write the recipe of the derivation.
        digests: Compute only these: ``sha256``, ``blake3``, ``tensors``.
        main: The file that holds the model, if several do.
        weights: The key under which a checkpoint keeps the model, such as ``ema``.
        follow_links: Follow symbolic links that lead out of the folder.
        as_files: Digest the files without reading tensors.
        cache: Reuse the digests of unchanged files. The attestation says so if any were reused.
        manifest: Where to write the list of files, if it is too long for the attestation.
        tensors: Where to write the list of tensors, from which proofs and diffs can be made.
        log: A log in which references by id or log index are looked up.
        policy: The trust policy that verifies what is looked up in ``log``.
        node: Submit to this node: its address or its configuration file.
        token_file: The node's token, if ``node`` is an address.
        spool: Keep the attestation in this folder until a node takes it.
        wait: Return only when a published checkpoint covers the attestation.
        as_is: Submit even what the pre-submission check refuses.
        dry_run: Submit nothing. ``node`` and ``spool`` are still used to look up references.
        on_progress: Called with ``"reading"``, the bytes done and the total; possibly from another thread.
        on_note: Called with each of the result's ``notes`` as it arises.

    Returns:
        The attestation, its content root, and the receipt if it was submitted.

    Raises:
        OperatingError: FILE-nn, LOCATION-nn, WEIGHTS-nn the model cannot be read; MODEL-06 it does not come from
            ``run``; MODEL-08 the derivation gives other weights; ATTEST-nn an invalid reference; PRED-nn an invalid
            field; GATE-nn refused by the pre-submission check; CLIENT-nn the node refused or did not answer.

    Example:
        >>> model = glasslog.attest_model("model", name="smol-sums", license="Apache-2.0")
        >>> model.statement["predicate"]["name"], model.state
        ('smol-sums', 'unsent')
    """
    notes = NoteCollector(on_note)
    places = make_places(log, policy, node, token_file, spool, notes)
    submitter = Submitter(places, wait=wait, as_is=as_is, dry_run=dry_run)
    tensors, manifest, step_proof, recipe = map(optional_path, (tensors, manifest, step_proof, recipe))
    with translate_errors(), collecting_seldom():
        submitter.check(tensors, manifest, step_proof, recipe)
        facts: dict[str, Any] = {
            "name": name, "version": version, "license": license, "architecture": architecture,
            "description": description, "tokenizer": None if tokenizer is None else _cite_file(tokenizer),
            "base_model": _cite_models(list_values(base_model), replace(places, on_progress=on_progress)) or None,
            "base_model_relation": base_model_relation,
        }  # fmt: skip
        check_facts(facts)
        wanted = _check_digests(list_values(digests))
        request = OriginRequest(optional_path(run), list_values(made_from), operation, step_proof, recipe)
        journals = check_request(request, facts["base_model"])
        location = as_location(model)
        read = partial(_measure, cache=Cache(find_cache_folder()) if cache else None, on_progress=on_progress)
        how: dict[str, Any] = {"on_listed": check_room} if manifest is None else {}
        measured = read(
            location, digests=wanted, main=main, weights=weights, follow=follow_links, as_files=as_files, **how
        )
        if tensors is not None and not measured.read:
            from glasslog_lab.weights.sides import require_tensors

            require_tensors(location, measured)
        origin: ModelOrigin | None = None
        if request.run or request.made_from or operation:
            read_source = partial(read, digests=("tensors",), follow=True)
            origin = find_model_origin(location, measured, request, journals, facts["base_model"] or (), read_source)
            facts |= origin.fields
        statement = _build_statement(measured, facts, tensors, manifest)
        if not (as_files or digests or weights):
            _note_what_was_read(measured, notes)
        receipt = submitter.submit(statement)
    return ModelAttestation(
        raw_statement=statement, receipt=receipt, notes=tuple(notes.lines),
        content_root=None if measured.content_root is None else measured.content_root.hex(),
        origin=None if origin is None else origin.value, origin_lines=() if origin is None else origin.lines,
    )  # fmt: skip


def _check_digests(names: Sequence[str]) -> Sequence[str]:
    if unknown := [name for name in names if name not in DIGESTS]:
        refuse("MODEL-05", f"there is no digest {unknown[0]!r}")
    return names or tuple(DIGESTS)


def _measure(location: Location, *, on_progress: OnProgress | None, **how: Any) -> ModelMeasured:  # noqa: ANN401  passed on to measure
    return measure(location, on_read=report_reading(location, on_progress), **how)


def _build_statement(
    measured: ModelMeasured, facts: dict[str, Any], tensors: Path | None, manifest: Path | None
) -> Statement:
    """Return the model's statement, and write the lists of its tensors and files if they are asked for."""
    if tensors is not None:
        write_whole(tensors, listing := encode_list(measured.tensors))
        digest = {"sha256": sha256(listing).digest()}
        evidence = Resource(name=tensors.name, digest=digest, media_type="application/cbor")
        facts = facts | {"evidence": (*facts.get("evidence", ()), evidence)}
    model = make_model(measured, **{key: value for key, value in facts.items() if value is not None})
    statement, listed = state_model(model, manifest=manifest is not None)
    if listed is not None and manifest is not None:
        write_whole(manifest, listed)
    return statement


def _note_what_was_read(measured: ModelMeasured, note: OnNote) -> None:
    """Note what the attestation leaves out, or which of several sets of weights it is about."""
    if not measured.read:
        cause = describe_unread(file.name for file in measured.files)
        note(f"{cause}: the statement has the files' digests, and leaves tensors and parameters out")
    elif (which := describe_weights(measured.metadata)) is not None:
        note(which)


def _cite_file(where: StrPath) -> Resource:
    location = as_location(where)
    if location.is_folder:
        refuse("FILE-03", f"{quote(str(location))} is a folder")
    [(name, place)] = list_files(location).items()
    with open_file(name, place) as file:
        found = hash_file(file, (), {"sha256"}, lambda _count: None)
    return Resource(name=name, digest={"sha256": cast("bytes", found.sha256)})


def _cite_models(words: Sequence[str], places: Places) -> tuple[Resource, ...]:
    if not words:
        return ()
    from glasslog_api.references import References

    refer = partial(References(places).refer, Model, "base_model", many=True, digits=TENSORS)
    return tuple(resource for word in words for resource in refer(word))
