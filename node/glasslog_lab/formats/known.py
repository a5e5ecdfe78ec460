"""The one table of formats: those that are read, and those that people try, with what to do instead (M1).

A row tells a document by how it begins, or by the fields that it has at its top as JSON or YAML. The first row that
fits counts.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from glasslog_lab.formats.cyclonedx import CONVERT as _CONVERT_CYCLONEDX
from glasslog_lab.formats.reading import Json

HEAD_BYTES = 1 << 20  # bytes inspected for detection; a card's front matter can be long


class Known(NamedTuple):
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
_WEIGHTS = "attest weights with `glasslog attest model`; import what describes them"
_DATA = "attest data with `glasslog attest dataset`; import what describes them"
_KEEP = "attest its key facts manually, and store the file with `glasslog vault originals add`"
_RUN_FOLDER = "give the folder of the run that contains it"
_CARD = "give the README.md beside it, or attest the folder with `glasslog attest model`"
# Atomic groups prevent catastrophic backtracking on hostile documents.
_XML = r"\s*+(?:<\?xml[^>]*+>\s*+)?+(?>(?:<!--.*?-->\s*+)*)"
_REMARKS = r"(?>(?:\s|#[^\n]*\n)*)"
_RDF = r"<rdf:RDF(?>.*?spdx\.org/rdf/terms)"

# Ordered: binary signatures, then text patterns, then top-level fields.
KNOWN: tuple[Known, ...] = (
    Known(_begins(r"SQLite format 3\0"), "mlflow-store"),
    Known(_begins(r":W&B"), "the log of a W&B run", _RUN_FOLDER),
    Known(_begins(r"\s*\Z"), "empty", "fetch it again, or name another file"),
    Known(_begins(r"\x1f\x8b"), "compressed with gzip", _UNPACK),
    Known(_begins(r"BZh[1-9]|\xfd7zXZ\0|\x28\xb5\x2f\xfd|7z\xbc\xaf"), "packed", _UNPACK),
    Known(_begins(r"PK\x03\x04"), "a ZIP archive (such as a PyTorch checkpoint or an Office file)", _UNPACK),
    Known(_begins(r".{257}ustar"), "a tar archive", _UNPACK),
    Known(_begins(r"%PDF-(\d\.\d)"), "a PDF {}, which is not machine-readable", _KEEP),
    Known(_begins(r"\x80[\x02-\x05]"), "a Python pickle, which is never opened: it could run code",
          _WEIGHTS),
    Known(_begins(r"\x89HDF|GGUF|\x93NUMPY|.{7}\0\{"), "a weights file", _WEIGHTS),
    Known(_begins(r"PAR1|ARROW1"), "a data file", _DATA),
    Known(_begins(r"\x89PNG|\xff\xd8\xff|GIF8"), "a picture", _KEEP),
    Known(_begins(r"\x0a\x03(1\.\d)"), "CycloneDX {} as Protocol Buffers; only JSON is supported",
          _CONVERT_CYCLONEDX + " --input-format protobuf"),
    Known(_begins(r"\xd2?\x84[\x40-\x5b]"), "a SCITT signed statement (COSE)", "register it at a node's /entries"),
    Known(_begins(r"-----BEGIN ([A-Z0-9 ]+)-----"), "{} as PEM",
          "give public keys with --key and certificates with --root, and a document to import"),
    Known(_begins(_XML + r"<(?:\w+:)?bom\s[^>]*cyclonedx\.org/schema/bom/(\d\.\d+)"),
          "CycloneDX {} as XML; only JSON is supported", _CONVERT_CYCLONEDX),
    Known(_begins(_XML + _RDF + r"(?>.*?specVersion>)(SPDX-\d\.\d)"), "{} as RDF/XML",
          _CONVERT_SPDX),
    Known(_begins(_XML + _RDF), "SPDX 2 as RDF/XML", _CONVERT_SPDX),
    Known(_begins(_XML + r"<Document(?>.*?<spdxVersion>)(SPDX-\d\.\d)"), "{} as XML", _CONVERT_SPDX),
    Known(_begins(_REMARKS + r"@prefix[^\n]*spdx\.org/rdf/terms"), "SPDX 2 as Turtle", _CONVERT_SPDX),
    Known(_begins(_REMARKS + r"(?-i:SPDXVersion):\s*(SPDX-\d\.\d)"), "{} as tag-value", _CONVERT_SPDX),
    Known(_begins(_XML + r"<([\w:.-]+)[\s/>]"), "XML of unknown format: its first element is {}",
          _KEEP),
    Known(_begins(r"\s*```"), "wrapped in a Markdown code fence", "remove the lines with ```"),
    Known(_begins(r"\s*/[/*]"), "JSON with comments, which JSON does not allow", "remove the comments"),
    Known(_begins(r"eyJ[\w-]+\.[\w-]*\."), "a JSON Web Signature", "import what it signs, as a DSSE envelope"),
    Known(_begins(r"---[ \t]*\n(?:[^\n]*\n)*?---[ \t]*(?:\n|\Z)"), "card"),
    Known(_has("mediaType", "verificationMaterial"), "sigstore"),
    Known(_has("payload", "payloadType"), "dsse"),
    Known(_has("_type", "predicateType"), "intoto"),
    Known(_has("bomFormat"), "cyclonedx"),
    Known(_has("@context", "@graph"), "spdx"),
    Known(_has("@context", "@type"), "croissant"),
    Known(_has("storagePolicy", "contents"), "wandb"),
    Known(_has("spdxVersion"), "{}, which has no fields for models or datasets", _CONVERT_SPDX),
    Known(_has("runs", "version"), "SARIF {}, a code scanner's report", _KEEP),
    Known(_has("run"), "mlflow"),
    Known(_has("runs"), "mlflow"),
    Known(_has("info", "data"), "mlflow"),
    Known(_has("results", "versions"), "the results of an evaluation harness",
          "attest them with `glasslog attest evaluation`"),
    Known(_has("attestations"), "a response of GitHub's attestations API",
          "import the bundles that `gh attestation download` writes"),
    Known(_has("base64Signature"), "a signature in cosign's older form, which names no file",
          "sign again with cosign 3, or with --new-bundle-format"),
    Known(_has("signed", "signatures"), "TUF metadata, or an in-toto 0.9 link or layout",
          "convert it to an in-toto statement v1, or store it with `glasslog vault originals add`"),
    Known(_has("schemaVersion", "layers"), "the manifest of an OCI image",
          "import its attestations, which `cosign download attestation` writes"),
    Known(_has("weight_map"), "the index of sharded weights", _WEIGHTS),
    Known(_has("peft_type"), "the configuration of an adapter", _CARD),
    Known(_has("model_type"), "the configuration of a model ({})", _CARD),
    Known(_has("architectures"), "the configuration of a model", _CARD),
    Known(_has("transformers_version"), "a configuration of Hugging Face Transformers", _CARD),
    Known(_has("tokenizer_class"), "the configuration of a tokenizer", _CARD),
    Known(_has("nbformat"), "a Jupyter notebook", _KEEP),
    Known(_has("startedAt", "program"), "the metadata of a W&B run", _RUN_FOLDER),
    Known(_has("_runtime"), "the summary of a W&B run", _RUN_FOLDER),
    Known(_has("_wandb"), "the configuration of a W&B run", _RUN_FOLDER),
    Known(_has("run_id", "artifact_uri"), "the meta.yaml of an MLflow run", _RUN_FOLDER),
    Known(_has("run_uuid", "artifact_uri"), "the meta.yaml of an MLflow run", _RUN_FOLDER),
    Known(_has("artifact_path", "flavors"), "the description of an MLflow model", _CARD),
    Known(_has("cff-version"), "a citation file", _KEEP),
    Known(_has("outs"), "dvc"),
    Known(_has("stages"), "dvc"),
)  # fmt: skip


def tell_by_head(head: bytes) -> Known | None:
    """Return the first format whose pattern matches the document's leading bytes."""
    for row in KNOWN:
        if isinstance(row.signature, re.Pattern) and (found := row.signature.match(head)) is not None:
            version = found[1].decode("latin-1") if found.re.groups and found[1] is not None else ""
            return row._replace(what=row.what.replace("{}", version))
    return None


def tell_by_members(fields: Mapping[str, Json]) -> Known | None:
    """Return the first format whose required fields are all at the document's top level."""
    for row in KNOWN:
        if isinstance(row.signature, frozenset) and row.signature <= fields.keys():
            texts = (fields[name] for name in sorted(row.signature, reverse=True))
            version = next((text for text in texts if isinstance(text, str)), "")
            return row._replace(what=row.what.replace("{}", version[:40]))
    return None
