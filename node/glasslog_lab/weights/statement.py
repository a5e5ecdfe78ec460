"""A ``model`` statement from what was measured (specs/statements.md), with the list of files where it is too long."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from hashlib import sha256
from json.encoder import encode_basestring_ascii
from typing import Any

from glasslog.errors import ProtocolError
from glasslog.limits import SUBJECTS_MAX
from glasslog.predicates.base import Subject
from glasslog.predicates.model import Model
from glasslog.predicates.schema import LIST_ITEMS_MAX
from glasslog.predicates.values import Commitment, File, Resource
from glasslog.statement import Statement
from glasslog.tensors import CONTENT_ROOT
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.weights.containers import is_looked_into
from glasslog_lab.weights.measuring import ModelMeasured

MANIFEST_NAME = "files.ndjson"
MANIFEST_TYPE = "application/x-ndjson"
_TOO_LONG = {"STMT-01", "STMT-09"}  # bytes, subjects


def check_facts(facts: dict[str, Any]) -> None:
    """Check what is declared about a model, None for nothing, before anything of it is read.

    Raises:
        OperatingError: PRED-nn, a member that no statement can hold.
    """
    said: dict[str, Any] = {"name": "unnamed", "format": "files"}
    said |= {name: value for name, value in facts.items() if value is not None}
    try:
        Model(**said).statement(Subject("unnamed", {"sha256": bytes(32)}))
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, "state it otherwise, or leave it out") from error


def check_room(names: Collection[str], digests: Collection[str]) -> None:
    """Refuse files that no statement can list, whatever is in them; ``digests`` are those that will be computed.

    Raises:
        OperatingError: MODEL-03; PRED-04 a name that is too long.
    """
    digest: dict[str, bytes | str] = {name: bytes(32) for name in digests if name != "tensors"}
    if not digest or len(names) <= SUBJECTS_MAX:
        return
    if len(names) > LIST_ITEMS_MAX:
        raise _too_many(len(names))
    may_have_root = any(is_looked_into(name) or name.endswith((".distcp", ".pth.tar")) for name in names)
    root = bytes(32) if "tensors" in digests and may_have_root else None
    files = tuple(File(name=name, bytes=0, digest=digest) for name in names)
    state_model(Model(name="-", format="-", content_root=_commit(root), files=files))  # the least that may be said


def make_model(measured: ModelMeasured, **facts: Any) -> Model:  # noqa: ANN401  the predicate's own members
    """Return the predicate of what was measured; ``facts`` are members that no file tells, such as ``license``.

    Raises:
        OperatingError: MODEL-04 nothing was digested that a model could be known by.
    """
    files = tuple(
        [File(name=file.name, bytes=file.size, digest=one) for file in measured.files if (one := file.digest)]
    )
    if not files and measured.content_root is None:
        fact = f"{quote(measured.name)} was read for its tensors alone, and none were found: {measured.no_root}"
        refuse("MODEL-04", fact)
    stated: dict[str, Any] = {
        "name": measured.name,
        "format": measured.format,
        "content_root": _commit(measured.content_root),
        "optimizer_root": _commit(measured.optimizer_root),
        "tensors": len(measured.tensors) if measured.read else None,
        "parameters": measured.parameters if measured.read and measured.packing is None else None,
        "files": files,
        "digests_reused": True if measured.reused else None,
    }
    return Model(**stated | facts)


def state_model(model: Model, *, manifest: bool = False) -> tuple[Statement, bytes | None]:
    """Return the statement about a model; with ``manifest`` and where its files do not fit, their list apart.

    The list is JSON, a line for each file in the bytewise order of names; the statement has its SHA-256.

    Raises:
        OperatingError: MODEL-03 no statement can hold this.
    """
    ordered = replace(model, files=tuple(sorted(model.files, key=lambda file: file.name.encode())))
    if len(model.files) <= LIST_ITEMS_MAX:
        try:
            return ordered.statement(*_list_subjects(ordered)), None
        except ProtocolError as error:
            if error.code not in _TOO_LONG:
                raise OperatingError(error.code, error.fact, "state it otherwise, or leave it out") from error
    if not manifest or not model.files:
        raise _too_many(len(model.files))
    listed = write_manifest(ordered.files)
    resource = Resource(name=MANIFEST_NAME, digest={"sha256": sha256(listed).digest()}, media_type=MANIFEST_TYPE)
    short = replace(ordered, files=(), manifest=resource)
    try:
        return short.statement(*_list_subjects(short)), listed
    except ProtocolError as error:
        fact = f"no statement can hold this, even without its files: {error}"
        raise OperatingError("MODEL-03", fact) from error


def write_manifest(files: tuple[File, ...]) -> bytes:
    """Return the list of files: a line of JSON for each."""
    text, lines = encode_basestring_ascii, list[str]()
    for file in files:
        digests = ""
        for name, one in sorted(file.digest.items()):
            if isinstance(one, bytes):
                digests += f', {text(name)}: "{one.hex()}"'
        lines.append(f'{{"bytes": {file.bytes}, "digest": {{{digests[2:]}}}, "name": {text(file.name)}}}\n')
    return "".join(lines).encode()


def _too_many(count: int) -> OperatingError:
    fact = f"one statement cannot hold {count} files and what is stated beside them"
    return OperatingError("MODEL-03", fact, "give --manifest FILE, where their list is then written")


def _list_subjects(model: Model) -> list[Subject]:
    subjects = list[Subject]()
    if model.content_root is not None:
        subjects.append(Subject(model.name, model.content_root.digest))
    elif model.manifest is not None and model.manifest.digest is not None:
        subjects.append(Subject(MANIFEST_NAME, model.manifest.digest))
    files = [Subject(file.name, file.digest) for file in model.files]
    # Without tensors the files are all there is to know it by: then a statement that cannot hold them is refused.
    fits = len(subjects) + len(files) <= SUBJECTS_MAX or not subjects
    return subjects + files if fits else subjects


def _commit(root: bytes | None) -> Commitment | None:
    return None if root is None else Commitment(digest={CONTENT_ROOT: root})
