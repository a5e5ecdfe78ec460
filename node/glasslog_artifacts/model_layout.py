"""The standard file names in a model's folder: its weights, configuration, proof and metadata."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from pathlib import Path

PROOF_NAME = "glasslog.proof"
PIPELINE_INDEX = "model_index.json"  # diffusers lists a pipeline's components there
SIGNATURE_NAME = "model.sig"  # where OpenSSF model signing writes its signature
STANDARD_WEIGHTS = ("model.safetensors", "model.safetensors.index.json")  # what from_pretrained loads, in its order
# Exactly what huggingface_hub writes beside a download. Not the whole folder: where it doubles as a home directory,
# transformers imports code from `.cache/huggingface/modules/`.
_DOWNLOAD_METADATA = re.compile(
    r"\.(?:cache/)?huggingface/(?:\.gitignore(?:\.lock)?|CACHEDIR\.TAG|trees/[0-9a-f]{40}\.json"
    r"|(?:download|upload)/.+\.(?:metadata|lock|incomplete))"
    r"|\.glasslog\.proof\.[0-9a-f]{16}",  # left by a process that was killed while it wrote the proof
    re.DOTALL,
)
_VERSION_CONTROL_FILES = frozenset({".git", ".gitattributes", ".gitignore"})
_VERSION_CONTROL_FOLDERS = (".git/", ".hg/", ".svn/")
RECORDS_FOLDER = "glasslog-records"  # the recorder's private files, which are never released


def is_download_metadata(name: str) -> bool:
    """Return whether a path is ``hf download`` metadata or the top-level proof file; neither is part of a model."""
    return name == PROOF_NAME or (name.startswith(".") and _DOWNLOAD_METADATA.fullmatch(name) is not None)


def is_metadata(name: str) -> bool:
    """Return whether ``publish`` and ``verify`` ignore a path: top-level version-control or download metadata.

    An ignored file is unauthenticated, so nothing that a model loader reads or imports may be added here.
    """
    return name in _VERSION_CONTROL_FILES or name.startswith(_VERSION_CONTROL_FOLDERS) or is_download_metadata(name)


def is_component(folder: Path) -> bool:
    """Return whether a local folder is a component of a diffusers pipeline, such as its text encoder."""
    with suppress(OSError, TypeError, ValueError, RecursionError):
        return folder.name in json.loads((folder.parent / PIPELINE_INDEX).read_bytes())
    return False


def is_configuration(name: str) -> bool:
    """Return whether a relative path may be part of a transformers model's configuration or tokenizer."""
    return "/" not in name and name.endswith((".json", ".txt", ".model", ".jinja", ".tiktoken", ".spm"))
