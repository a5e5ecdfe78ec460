"""Detect a document's format from its content, never from its name alone, and run the matching importer (M1).

``KNOWN`` lists the supported formats, and common unsupported ones with advice. A row matches by leading bytes or by
top-level JSON or YAML fields; the first match wins.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from glasslog.rule_versions import FIRST, Rules
from glasslog_host.errors import OperatingError
from glasslog_host.files import read_small
from glasslog_host.text_files import in_utf8
from glasslog_lab.formats import mlflow, wandb
from glasslog_lab.formats.cards import import_card, import_pointer, read_pointer
from glasslog_lab.formats.croissant import import_croissant
from glasslog_lab.formats.cyclonedx import import_bom
from glasslog_lab.formats.dsse import read_envelope, read_payload
from glasslog_lab.formats.dvc import import_dvc
from glasslog_lab.formats.facts import Imported, Original, combine
from glasslog_lab.formats.intoto import check_summary, import_envelope, import_statement
from glasslog_lab.formats.known import HEAD_BYTES, Known, tell_by_head, tell_by_members
from glasslog_lab.formats.mlflow_store import import_store
from glasslog_lab.formats.oms import import_bundle
from glasslog_lab.formats.oms_statement import OMS_TYPE, OMS_TYPE_OLD
from glasslog_lab.formats.reading import DOCUMENT_BYTES_MAX, Cursor, Json, load_json, refusal
from glasslog_lab.formats.rehash import check_folder
from glasslog_lab.formats.sigstore import TrustedSigners, import_sigstore
from glasslog_lab.formats.spdx import import_document
from glasslog_lab.formats.yaml_reading import end_lines, load_yaml
from glasslog_lab.locations import Where
from glasslog_lab.placeholder_files import recognise
from glasslog_lab.weights.readers.random_access import MemoryWindow

_COMPARE_THEMSELVES = ("oms", "lfs", "sigstore")
_BOM_FORMATS = ("cyclonedx", "spdx")
_INSIDE = {"slsa", "vsa"}  # predicates that can be nested in the formats below
_AROUND = {"intoto", "dsse", "sigstore"}
_LINES_MAX = 10_000
_YAML_KEYS = re.compile(rb"^([A-Za-z_-]+):", re.MULTILINE)  # top-level keys of malformed YAML
_STORE = "mlflow-store"


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportOptions:
    """Import settings: trusted signers, files to compare, the run to select and the target log's ``rules``."""

    trust: TrustedSigners
    folder: Where | None = None
    threshold: int = 1
    allow_extra: bool = False
    run_id: str | None = None
    rules: Rules = FIRST


def import_path(path: Path, options: ImportOptions, name: str | None = None) -> Imported:
    """Import a file or a run folder; ``name`` forces a format.

    Raises:
        OperatingError: FILE-nn on a read error; IMPORT-04 for an unknown or mismatched format; IMPORT-nn.
    """
    if path.is_dir():
        return _import_folder(path, options, name)
    if name in (None, "mlflow") and path.is_file():  # a pipe can be read only once, and is not a database
        with path.open("rb") as stream:
            match = tell_by_head(stream.read(HEAD_BYTES))
        if match is not None and match.what == _STORE:
            return import_store(path, options.run_id)
    data = read_small(path, DOCUMENT_BYTES_MAX)
    documents = _split(data, str(path))
    if len(documents) == 1:
        return import_data(data, str(path), options, name)
    parts = [import_data(text, f"{path} {number}", options, name) for number, text in documents.items()]
    return combine(parts, Original.of(data, "application/jsonl", str(path)))


def import_data(data: bytes, where: str, options: ImportOptions, name: str | None = None) -> Imported:
    """Import a document as the format ``name``, or as the detected format.

    Raises:
        OperatingError: IMPORT-04 for an unknown or mismatched format; IMPORT-nn.
    """
    if name is not None and name not in FORMATS:
        raise refusal("IMPORT-04", where, f"there is no format {name!r}", _FORCE)
    if name is None:
        name = detect(data, where)
    elif (match := _identify(data, where)) is not None and not _fits(name, match.what):
        known = "mlflow" if match.what == _STORE else match.what
        shown = known if match.next_step else f"in the format {known}"
        raise refusal("IMPORT-04", where, f"is {shown}, not {name}", match.next_step or f"use --as {known}")
    imported = FORMATS[name](data, where, options)
    if name in _BOM_FORMATS and not imported.models and not imported.datasets:
        note = "it describes no model and no dataset, so only the document's digest is attested"
        imported = replace(imported, notes=(*imported.notes, note))
    return imported if name in _COMPARE_THEMSELVES else check_folder(imported, options.folder)


def detect(data: bytes, where: str = "the document") -> str:
    """Return the name of a document's format, based only on its content.

    Raises:
        OperatingError: IMPORT-02, IMPORT-03 or IMPORT-14 if it is malformed; IMPORT-04 if it is unsupported.
    """
    match = _identify(data, where)
    if match is None:
        raise refusal("IMPORT-04", where, f"is {_describe(data, where)}", _FORCE)
    if match.next_step:
        raise refusal("IMPORT-04", where, f"is {match.what}", match.next_step)
    return match.what


def _identify(data: bytes, where: str) -> Known | None:
    """Return the row of ``KNOWN`` that matches a document, or None."""
    if read_pointer(data) is not None:
        return Known(frozenset(), "lfs")
    head = in_utf8(data)[:HEAD_BYTES]
    if (unfetched := recognise("document.json", MemoryWindow(head))) is not None:
        return Known(frozenset(), *unfetched)
    if (match := tell_by_head(end_lines(head) if head.startswith(b"---") else head)) is not None:
        return match
    value = load_json(data, where) if _is_json(head) else _load_yaml(data, where)
    match = tell_by_members(value) if isinstance(value, dict) else None
    if match is not None and match.what == "sigstore" and _is_signed_model(Cursor(where, value)):
        return match._replace(what="oms")
    return match


def _is_signed_model(bundle: Cursor) -> bool:
    """Return whether a Sigstore bundle contains an OpenSSF Model Signing predicate."""
    envelope = bundle.get("dsseEnvelope")
    payload = None if envelope is None else read_payload(read_envelope(envelope)).value
    return isinstance(payload, dict) and payload.get("predicateType") in (OMS_TYPE, OMS_TYPE_OLD)


def _describe(data: bytes, where: str) -> str:
    """Describe a document of unknown format for an error message."""
    head = data[:HEAD_BYTES]
    if b"\0" in head:
        return "a binary file of unknown format"
    if not _is_json(head):
        return "text of unknown format"
    value = load_json(data, where)
    if not isinstance(value, dict):
        return "a JSON list, which is not a known format"
    names = ", ".join(list(value)[:5])
    return f"JSON of unknown format{f': its fields are {names}' if names else ''}"


def _is_json(head: bytes) -> bool:
    return head.lstrip()[:1] in (b"{", b"[")


def _load_yaml(data: bytes, where: str) -> Json:
    try:
        return load_yaml(data, where)
    except OperatingError as error:
        names = (name.decode() for name in _YAML_KEYS.findall(data[:HEAD_BYTES]))
        if error.code in ("IMPORT-14", "IMPORT-03") or tell_by_members(dict.fromkeys(names)) is not None:
            raise
        return None


def _fits(name: str, detected: str) -> bool:
    """Return whether the requested format is the detected one, or can be nested in it."""
    return name == detected or (name in _INSIDE and detected in _AROUND)


def _split(data: bytes, where: str) -> dict[str, bytes]:
    """Split JSON Lines (in-toto bundles, ``gh`` output) or a JSON list into documents, keyed by position."""
    text = in_utf8(data).strip()
    if text.startswith(b"["):
        value = load_json(data, where)
        listed = value if isinstance(value, list) else []
        return (
            {f"[{number}]": json.dumps(item).encode() for number, item in enumerate(listed)} if listed else {"": data}
        )
    first = text.partition(b"\n")[0].strip()
    if not (first.startswith(b"{") and first.endswith(b"}")):
        return {"": data}
    lines = {f"line {number}": line for number, line in enumerate(text.splitlines(), 1) if line.strip()}
    if len(lines) < 2 or not all(line.lstrip().startswith(b"{") for line in lines.values()):
        return {"": data}
    if len(lines) > _LINES_MAX:
        raise refusal("IMPORT-03", where, f"has over {_LINES_MAX} documents, one per line", "split it")
    return lines


def _import_folder(path: Path, options: ImportOptions, name: str | None) -> Imported:
    of_wandb = name in (None, "wandb") and bool(wandb.find_runs(path))
    of_mlflow = name in (None, "mlflow") and bool(mlflow.find_runs(path))
    if of_wandb and of_mlflow:
        raise refusal("IMPORT-17", str(path), "has both MLflow and W&B runs", "use --as mlflow or --as wandb")
    if of_wandb:
        return wandb.import_wandb_folder(path, options.run_id)
    if of_mlflow:
        return mlflow.import_run_folder(path, options.run_id)
    inside = next((file for file in ("mlflow.db", "README.md", "croissant.json") if (path / file).is_file()), None)
    step = "give the document itself" if inside is None else f"give the document itself, such as {path / inside}"
    raise refusal("IMPORT-04", str(path), "is a folder that contains no MLflow or W&B run", step)


def _import_slsa(data: bytes, where: str, options: ImportOptions) -> Imported:
    imported = import_data(data, where, replace(options, folder=None))
    if not imported.runs:
        raise refusal("IMPORT-04", where, "is not SLSA provenance", _FORCE)
    return imported


def _import_summary(data: bytes, where: str, options: ImportOptions) -> Imported:
    imported = import_data(data, where, replace(options, folder=None))
    top = Cursor(where, load_json(data, where))
    envelope = top.get("dsseEnvelope") or (top if "payloadType" in top.fields() else None)
    check_summary(top if envelope is None else read_payload(read_envelope(envelope)))
    return imported


def _import_signed_model(data: bytes, where: str, options: ImportOptions) -> Imported:
    extra, trust = options.allow_extra, options.trust
    return import_bundle(data, where, trust=trust, folder=options.folder, excluded=[Path(where)], allow_extra=extra)


FORMATS: Mapping[str, Callable[[bytes, str, ImportOptions], Imported]] = {
    "oms": _import_signed_model,
    "sigstore": lambda data, where, options: import_sigstore(data, where, options.trust, options.folder, options.rules),
    "dsse": lambda data, where, opts: import_envelope(data, where, opts.trust.keys, opts.threshold, opts.rules),
    "intoto": lambda data, where, _: import_statement(data, where),
    "slsa": _import_slsa,
    "vsa": _import_summary,
    "croissant": lambda data, where, _: import_croissant(data, where),
    "card": lambda data, where, _: import_card(data, where),
    "lfs": lambda data, where, options: import_pointer(data, where, options.folder),
    "mlflow": lambda data, where, options: mlflow.import_run_json(data, where, options.run_id),
    "dvc": lambda data, where, _: import_dvc(data, where),
    "wandb": lambda data, where, _: wandb.import_wandb(data, where),
    "cyclonedx": lambda data, where, _: import_bom(data, where),
    "spdx": lambda data, where, _: import_document(data, where),
}
"""The importer of each supported format, by name."""
_FORCE = "name the format: --as " + ", ".join(FORMATS)
