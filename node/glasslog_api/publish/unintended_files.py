"""Recognise, by name, the files in a model's folder that its author probably does not mean to release."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass

from glasslog.gate.rejections_and_waivers import format_waivers, make_waiver
from glasslog_artifacts.files.file_roles import find_checkpoint, is_training_state
from glasslog_artifacts.model_layout import RECORDS_FOLDER
from glasslog_artifacts.weights.weight_variants import is_weights_file
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

CHECKPOINT, IGNORED, SECRET, UNFINISHED = "checkpoint", "gitignored", "secret", "unfinished-download"
_NAMES_SHOWN = 6
_DESCRIPTIONS = {
    SECRET: "possible secrets",
    CHECKPOINT: "training checkpoints",
    "training-state": "training state and logs",
    UNFINISHED: "unfinished downloads",
    "temporary": "caches, backups and system files",
    IGNORED: "ignored by .gitignore",
}
_SECRET = re.compile(
    r"\.env(?:\.(?!example$|sample$|template$).+)?|.+\.env|\.envrc|[._]netrc|\.(?:pypirc|npmrc|git-credentials)"
    r"|id_(?:rsa|dsa|ecdsa|ed25519)|(?:.*[-_.])?(?:private|key|privkey)\.pem|.+\.(?:key|p12|pfx)"
    r"|\.?(?:credentials|secrets?|(?:hf_)?token|kaggle)(?:\.(?:json|ya?ml|toml|txt))?",
    re.DOTALL,
)
_SECRET_FOLDERS = frozenset({".aws", ".ssh", ".gnupg"})
_LOG_FOLDERS = frozenset({"wandb", "mlruns", "lightning_logs"})
_TEMPORARY = re.compile(
    r"\.DS_Store|\._.+|Thumbs\.db|desktop\.ini|nohup\.out|\.nfs[0-9a-f]+|.+~|#.+#|\.#.+"
    r"|.+\.(?:sw[op]|bak|orig|tmp|pyc)",
    re.DOTALL,
)
_TEMPORARY_FOLDERS = frozenset(
    {"__pycache__", "__MACOSX", ".ipynb_checkpoints", ".idea", ".vscode", ".venv", ".git", ".pytest_cache"}
)
_UNFINISHED_SUFFIXES = (".incomplete", ".part", ".partial", ".crdownload", ".aria2")
_CONFIGURATION = re.compile(
    r"(?:.*[-_])?config(?:_\w+)?\.(?:json|ya?ml)|.+\.index\.json|.+\.(?:model|jinja|tiktoken|spm)|merges\.txt"
    r"|(?:tokenizer|vocab|special_tokens_map|added_tokens|chat_template|modules|model_index|params|tekken)\.(?:json|txt)"
    r"|(?:modeling|configuration|tokenization|(?:image_)?processing)_\w+\.py",
    re.DOTALL,
)


@dataclass(frozen=True, slots=True)
class UnintendedFile:
    """A file that does not look like part of the model.

    Attributes:
        name: Its path in the model's folder.
        kind: ``secret``, ``checkpoint``, ``training-state``, ``unfinished-download``, ``temporary`` or ``gitignored``.
    """

    name: str
    kind: str

    @property
    def group(self) -> str:
        """The checkpoint's or tool's folder that the file is in, with a final slash; otherwise the file's name."""
        *folders, _ = self.name.split("/")
        for depth, folder in enumerate(folders, 1):
            if folder in _SECRET_FOLDERS | _LOG_FOLDERS | _TEMPORARY_FOLDERS or find_checkpoint(f"{folder}/"):
                return "/".join(folders[:depth]) + "/"
        return self.name


def find_unintended(names: Iterable[str], is_ignored: Callable[[str], bool]) -> list[UnintendedFile]:
    """Return the files that look unintended. ``is_ignored`` says whether a ``.gitignore`` matches a name."""
    kinds = {name: _classify(name) or (IGNORED if is_ignored(name) else None) for name in names}
    return [UnintendedFile(name, kind) for name, kind in kinds.items() if kind is not None]


def _classify(name: str) -> str | None:
    *folders, last = name.split("/")
    if _SECRET.fullmatch(last) or not _SECRET_FOLDERS.isdisjoint(folders) or is_private_record(name):
        return SECRET
    if any(find_checkpoint(f"{folder}/") for folder in folders):
        return CHECKPOINT
    if is_training_state(last) or not _LOG_FOLDERS.isdisjoint(folders):
        return "training-state"
    if last.endswith(_UNFINISHED_SUFFIXES):
        return UNFINISHED
    if _TEMPORARY.fullmatch(last) or not _TEMPORARY_FOLDERS.isdisjoint(folders):
        return "temporary"
    return None


def list_secrets(names: Iterable[str]) -> list[str]:
    """Return the names that suggest a key or a password."""
    return sorted(name for name in names if _classify(name) == SECRET)


def describe_secrets(secrets: Collection[str]) -> str:
    """Say why these files stop a command."""
    return (
        f"the model has {list_names(secrets)}, which may hold secrets. The log would keep each name and digest for "
        "good, and a digest confirms a guessed password"
    )


def refuse_secrets(names: Iterable[str], waivers: Collection[str], how_to_drop: str) -> None:
    """Refuse the files of a pin or a model attestation that may hold secrets, unless the caller waives that finding.

    Raises:
        OperatingError: GATE-05.
    """
    secrets = list_secrets(names)
    waiver = make_waiver("secret files", secrets)  # a further file needs a new decision
    if secrets and waiver not in waivers:
        keep = " ".join(format_waivers([waiver]))
        refuse("GATE-05", describe_secrets(secrets), f"{how_to_drop}; if they are not secret, add {keep}")


def is_private_record(name: str) -> bool:
    """Return whether a file belongs to the recorder or is a dataset's secret. Such a file is never released."""
    return RECORDS_FOLDER in name.split("/") or name.endswith((".records.secret", ".inputs"))


def is_model_file(name: str) -> bool:
    """Return whether a file's name suggests weights, or the configuration, tokenizer or code that they load with."""
    return is_weights_file(name) or _CONFIGURATION.fullmatch(name.rpartition("/")[2]) is not None


def describe_unintended(files: Collection[UnintendedFile]) -> str:
    """Name the files by kind, in one line."""
    parts = list[str]()
    for kind, description in _DESCRIPTIONS.items():
        if groups := [file.group for file in files if file.kind == kind]:
            parts.append(f"{list_names(groups)} ({description})")
    return "; ".join(parts)


def list_names(names: Iterable[str]) -> str:
    """Quote the first few different names, and count the rest."""
    different = list(dict.fromkeys(names))
    rest = len(different) - _NAMES_SHOWN
    return ", ".join(map(quote, different[:_NAMES_SHOWN])) + (f" and {rest:,} more" if rest > 0 else "")
