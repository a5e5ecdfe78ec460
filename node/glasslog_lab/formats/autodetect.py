"""Detect a document's format from its content, never from its name alone, and run the matching importer (M1).

``FORMAT_RULES`` lists the supported formats, and common unsupported ones with advice. A rule matches by leading bytes
or by top-level JSON or YAML fields; the first match wins.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from glasslog_artifacts.files.locations import Where
from glasslog_artifacts.files.placeholder_files import recognise
from glasslog_artifacts.weights.readers.random_access import MemoryWindow
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import in_utf8
from glasslog_lab.formats import mlflow, wandb
from glasslog_lab.formats.croissant import import_croissant
from glasslog_lab.formats.cyclonedx import CONVERT_CYCLONEDX, import_bom
from glasslog_lab.formats.dsse import read_envelope, read_payload
from glasslog_lab.formats.dvc import import_dvc
from glasslog_lab.formats.file_digests import check_folder
from glasslog_lab.formats.huggingface import import_card, import_pointer, read_pointer
from glasslog_lab.formats.import_result import Imported, Original, combine
from glasslog_lab.formats.intoto import check_summary, import_envelope, import_statement
from glasslog_lab.formats.oms import OMS_TYPE, OMS_TYPE_OLD, import_bundle
from glasslog_lab.formats.parsing import DOCUMENT_BYTES_MAX, Cursor
from glasslog_lab.formats.safe_yaml import end_lines, load_yaml
from glasslog_lab.formats.sigstore import TrustedSigners, import_sigstore
from glasslog_lab.formats.spdx import import_document
from glasslog_lab.strict_json import Json, load_json, refusal

HEAD_BYTES = 1 << 20  # bytes inspected for detection; a card's front matter can be long
_COMPARE_THEMSELVES = ("oms", "lfs", "sigstore")
_BOM_FORMATS = ("cyclonedx", "spdx")
_INSIDE = {"slsa", "vsa"}  # predicates that can be nested in the formats below
_AROUND = {"intoto", "dsse", "sigstore"}
_LINES_MAX = 10_000
_YAML_KEYS = re.compile(rb"^([A-Za-z_-]+):", re.MULTILINE)  # top-level keys of malformed YAML
_STORE = "mlflow-store"


class FormatRule(NamedTuple):
    """A detection rule. ``what`` is a supported format's name, or, if there is a ``next_step``, a description.

    ``{}`` in ``what`` is replaced by the version: the pattern's first group, or the first string among the fields.
    """

    signature: re.Pattern[bytes] | frozenset[str]
    what: str
    next_step: str = ""


def _begins(pattern: str) -> re.Pattern[bytes]:
    return re.compile(pattern.encode("latin-1"), re.DOTALL | re.IGNORECASE)


def _has(*fields: str) -> frozenset[str]:
    return frozenset(fields)


_CONVERT_SPDX = "convert it to SPDX 3.0 JSON-LD with SPDX's tools-java: Convert FILE bom.jsonld"
_UNPACK = "unpack it, and import what is in it"
_WEIGHTS = "attest weights with `glasslog attest model`; import only metadata that describes them"
_DATA = "attest data with `glasslog attest dataset`; import only metadata that describes them"
_KEEP = "attest its key facts manually, and store the file with `glasslog vault originals add`"
_RUN_FOLDER = "give the folder of the run that contains it"
_CARD = "give the README.md beside it, or attest the folder with `glasslog attest model`"
# Atomic groups prevent catastrophic backtracking on hostile documents.
_XML = r"\s*+(?:<\?xml[^>]*+>\s*+)?+(?>(?:<!--.*?-->\s*+)*)"
_REMARKS = r"(?>(?:\s|#[^\n]*\n)*)"
_RDF = r"<rdf:RDF(?>.*?spdx\.org/rdf/terms)"

# Ordered: binary signatures, then text patterns, then top-level fields.
FORMAT_RULES: tuple[FormatRule, ...] = (
    FormatRule(_begins(r"SQLite format 3\0"), "mlflow-store"),
    FormatRule(_begins(r":W&B"), "the log of a W&B run", _RUN_FOLDER),
    FormatRule(_begins(r"\s*\Z"), "empty", "fetch it again, or name another file"),
    FormatRule(_begins(r"\x1f\x8b"), "compressed with gzip", _UNPACK),
    FormatRule(_begins(r"BZh[1-9]|\xfd7zXZ\0|\x28\xb5\x2f\xfd|7z\xbc\xaf"), "packed", _UNPACK),
    FormatRule(_begins(r"PK\x03\x04"), "a ZIP archive (such as a PyTorch checkpoint or an Office file)", _UNPACK),
    FormatRule(_begins(r".{257}ustar"), "a tar archive", _UNPACK),
    FormatRule(_begins(r"%PDF-(\d\.\d)"), "a PDF {}, which is not machine-readable", _KEEP),
    FormatRule(_begins(r"\x80[\x02-\x05]"), "a Python pickle, which is never opened: it could run code", _WEIGHTS),
    FormatRule(_begins(r"\x89HDF|GGUF|\x93NUMPY|.{7}\0\{"), "a weights file", _WEIGHTS),
    FormatRule(_begins(r"PAR1|ARROW1"), "a data file", _DATA),
    FormatRule(_begins(r"\x89PNG|\xff\xd8\xff|GIF8"), "a picture", _KEEP),
    FormatRule(
        _begins(r"\x0a\x03(1\.\d)"),
        "CycloneDX {} as Protocol Buffers; only JSON is supported",
        CONVERT_CYCLONEDX + " --input-format protobuf",
    ),
    FormatRule(_begins(r"\xd2?\x84[\x40-\x5b]"), "a SCITT signed statement (COSE)", "register it at a node's /entries"),
    FormatRule(
        _begins(r"-----BEGIN ([A-Z0-9 ]+)-----"),
        "{} as PEM",
        "give public keys with --key and certificates with --root, and a document to import",
    ),
    FormatRule(
        _begins(_XML + r"<(?:\w+:)?bom\s[^>]*cyclonedx\.org/schema/bom/(\d\.\d+)"),
        "CycloneDX {} as XML; only JSON is supported",
        CONVERT_CYCLONEDX,
    ),
    FormatRule(_begins(_XML + _RDF + r"(?>.*?specVersion>)(SPDX-\d\.\d)"), "{} as RDF/XML", _CONVERT_SPDX),
    FormatRule(_begins(_XML + _RDF), "SPDX 2 as RDF/XML", _CONVERT_SPDX),
    FormatRule(_begins(_XML + r"<Document(?>.*?<spdxVersion>)(SPDX-\d\.\d)"), "{} as XML", _CONVERT_SPDX),
    FormatRule(_begins(_REMARKS + r"@prefix[^\n]*spdx\.org/rdf/terms"), "SPDX 2 as Turtle", _CONVERT_SPDX),
    FormatRule(_begins(_REMARKS + r"(?-i:SPDXVersion):\s*(SPDX-\d\.\d)"), "{} as tag-value", _CONVERT_SPDX),
    FormatRule(_begins(_XML + r"<([\w:.-]+)[\s/>]"), "XML of unknown format: its first element is {}", _KEEP),
    FormatRule(_begins(r"\s*```"), "wrapped in a Markdown code fence", "remove the lines with ```"),
    FormatRule(_begins(r"\s*/[/*]"), "JSON with comments, which JSON does not allow", "remove the comments"),
    FormatRule(_begins(r"eyJ[\w-]+\.[\w-]*\."), "a JSON Web Signature", "import its payload as a DSSE envelope"),
    FormatRule(_begins(r"---[ \t]*\n(?:[^\n]*\n)*?---[ \t]*(?:\n|\Z)"), "card"),
    FormatRule(_has("mediaType", "verificationMaterial"), "sigstore"),
    FormatRule(_has("payload", "payloadType"), "dsse"),
    FormatRule(_has("_type", "predicateType"), "intoto"),
    FormatRule(_has("bomFormat"), "cyclonedx"),
    FormatRule(_has("@context", "@graph"), "spdx"),
    FormatRule(_has("@context", "@type"), "croissant"),
    FormatRule(_has("storagePolicy", "contents"), "wandb"),
    FormatRule(_has("spdxVersion"), "{}, which has no fields for models or datasets", _CONVERT_SPDX),
    FormatRule(_has("runs", "version"), "SARIF {}, a code scanner's report", _KEEP),
    FormatRule(_has("run"), "mlflow"),
    FormatRule(_has("runs"), "mlflow"),
    FormatRule(_has("info", "data"), "mlflow"),
    FormatRule(
        _has("results", "versions"),
        "the results of an evaluation harness",
        "attest them with `glasslog attest evaluation`",
    ),
    FormatRule(
        _has("attestations"),
        "a response of GitHub's attestations API",
        "import the bundles that `gh attestation download` writes",
    ),
    FormatRule(
        _has("base64Signature"),
        "a signature in cosign's older form, which names no file",
        "sign again with cosign 3, or with --new-bundle-format",
    ),
    FormatRule(
        _has("signed", "signatures"),
        "TUF metadata, or an in-toto 0.9 link or layout",
        "convert it to an in-toto statement v1, or store it with `glasslog vault originals add`",
    ),
    FormatRule(
        _has("schemaVersion", "layers"),
        "the manifest of an OCI image",
        "import its attestations, which `cosign download attestation` writes",
    ),
    FormatRule(_has("weight_map"), "the index of sharded weights", _WEIGHTS),
    FormatRule(_has("peft_type"), "the configuration of an adapter", _CARD),
    FormatRule(_has("model_type"), "the configuration of a model ({})", _CARD),
    FormatRule(_has("architectures"), "the configuration of a model", _CARD),
    FormatRule(_has("transformers_version"), "a configuration of Hugging Face Transformers", _CARD),
    FormatRule(_has("tokenizer_class"), "the configuration of a tokenizer", _CARD),
    FormatRule(_has("nbformat"), "a Jupyter notebook", _KEEP),
    FormatRule(_has("startedAt", "program"), "the metadata of a W&B run", _RUN_FOLDER),
    FormatRule(_has("_runtime"), "the summary of a W&B run", _RUN_FOLDER),
    FormatRule(_has("_wandb"), "the configuration of a W&B run", _RUN_FOLDER),
    FormatRule(_has("run_id", "artifact_uri"), "the meta.yaml of an MLflow run", _RUN_FOLDER),
    FormatRule(_has("run_uuid", "artifact_uri"), "the meta.yaml of an MLflow run", _RUN_FOLDER),
    FormatRule(_has("artifact_path", "flavors"), "the description of an MLflow model", _CARD),
    FormatRule(_has("cff-version"), "a citation file", _KEEP),
    FormatRule(_has("outs"), "dvc"),
    FormatRule(_has("stages"), "dvc"),
)


def match_head(head: bytes) -> FormatRule | None:
    """Return the first format whose pattern matches the document's leading bytes."""
    for row in FORMAT_RULES:
        if isinstance(row.signature, re.Pattern) and (found := row.signature.match(head)) is not None:
            version = found[1].decode("latin-1") if found.re.groups and found[1] is not None else ""
            return row._replace(what=row.what.replace("{}", version))
    return None


def match_fields(fields: Mapping[str, Json]) -> FormatRule | None:
    """Return the first format whose required fields are all at the document's top level."""
    for row in FORMAT_RULES:
        if isinstance(row.signature, frozenset) and row.signature <= fields.keys():
            texts = (fields[name] for name in sorted(row.signature, reverse=True))
            version = next((text for text in texts if isinstance(text, str)), "")
            return row._replace(what=row.what.replace("{}", version[:40]))
    return None


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportOptions:
    """Import settings: trusted signers, files to compare, and the run to select."""

    trust: TrustedSigners
    folder: Where | None = None
    threshold: int = 1
    allow_extra: bool = False
    run_id: str | None = None


def import_path(path: Path, options: ImportOptions, name: str | None = None) -> Imported:
    """Import a file or a run folder; ``name`` forces a format.

    Raises:
        OperatingError: FILE-nn on a read error; IMPORT-04 for an unknown or mismatched format; IMPORT-nn.
    """
    if path.is_dir():
        return _import_folder(path, options, name)
    if name in (None, "mlflow") and path.is_file():  # a pipe can be read only once, and is not a database
        with path.open("rb") as stream:
            match = match_head(stream.read(HEAD_BYTES))
        if match is not None and match.what == _STORE:
            return mlflow.import_store(path, options.run_id)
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
        imported = replace(imported, notes=(note, *imported.notes))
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


def _identify(data: bytes, where: str) -> FormatRule | None:
    """Return the format rule that matches a document, or None."""
    if read_pointer(data) is not None:
        return FormatRule(frozenset(), "lfs")
    head = in_utf8(data)[:HEAD_BYTES]
    if (unfetched := recognise("document.json", MemoryWindow(head))) is not None:
        return FormatRule(frozenset(), *unfetched)
    if (match := match_head(end_lines(head) if head.startswith(b"---") else head)) is not None:
        return match
    value = load_json(data, where) if _is_json(head) else _load_yaml(data, where)
    match = match_fields(value) if isinstance(value, dict) else None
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
        if error.code in ("IMPORT-14", "IMPORT-03") or match_fields(dict.fromkeys(names)) is not None:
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
    "sigstore": lambda data, where, options: import_sigstore(data, where, options.trust, options.folder),
    "dsse": lambda data, where, opts: import_envelope(data, where, opts.trust.keys, opts.threshold),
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
