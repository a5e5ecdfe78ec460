"""List the model snapshots in this machine's Hugging Face cache, without the Hub's client or the network."""

from __future__ import annotations

import os
import re
from pathlib import Path

from glasslog_artifacts.files.file_roles import is_document
from glasslog_artifacts.model_layout import is_metadata
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_read

# Only these names, not their suffixes: word2vec.model, vectors.txt and XGBoost's model.json are weights.
_TOKENIZER_OR_CONFIGURATION = re.compile(
    r"(?:(?:generation_|tokenizer_|preprocessor_|processor_|video_preprocessor_)?config|tokenizer|special_tokens_map"
    r"|added_tokens|vocab|normalizer|chat_template)\.json|(?:vocab|merges)\.txt|chat_template\.jinja"
    r"|(?:tokenizer|spiece|spm|sentencepiece(?:\.bpe)?|tiktoken)\.model|(?:source|target)\.spm|.+\.tiktoken"
)


def list_snapshots(cache: Path) -> dict[str, Path]:
    """Return the snapshots of all model repositories, by their ``hf://ORG/NAME@COMMIT`` addresses.

    Raises:
        OperatingError: FILE-01, a folder cannot be read. A model in it must not be passed over in silence.
    """
    if not os.path.isdir(cache):  # noqa: PTH112  raises nothing
        refuse("FILE-01", f"there is no Hugging Face cache in {cache}", "set HF_HUB_CACHE to the cache's folder")
    snapshots: dict[str, Path] = {}
    try:
        for folder in sorted(path for path in cache.iterdir() if path.name.startswith("models--")):
            repository = folder.name.removeprefix("models--").replace("--", "/")
            commits = sorted((folder / "snapshots").iterdir()) if (folder / "snapshots").exists() else []
            snapshots |= {f"hf://{repository}@{commit.name}": commit for commit in commits if commit.is_dir()}
    except OSError as error:
        raise cannot_read(error.filename or cache, error) from error
    return snapshots


def has_model(snapshot: Path) -> bool:
    """Return False if a snapshot has only a tokenizer, configuration and documents, and so neither weights nor code."""
    try:
        names = [path.name for path in snapshot.iterdir()]  # a subfolder is none of these, whatever it holds
        is_flat = not any((snapshot / name).is_dir() for name in names)
    except OSError:
        return True
    return not is_flat or not all(map(_is_harmless, names))


def _is_harmless(name: str) -> bool:
    is_text = is_document(name) and not name.lower().endswith(".ipynb")  # a notebook is code
    return is_text or is_metadata(name) or _TOKENIZER_OR_CONFIGURATION.fullmatch(name) is not None
