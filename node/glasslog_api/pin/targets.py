"""Check what the caller asks to pin, before anything is read."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from glob import escape

from glasslog.predicates.pin import HUB_PREFIX, is_on_hub
from glasslog_artifacts.files.locations import is_url, mask_credentials
from glasslog_artifacts.hub.hub_addresses import parse_hub_url
from glasslog_artifacts.hub.repository_names import find_repository
from glasslog_artifacts.model_layout import is_metadata
from glasslog_artifacts.weights.loader_references import format_address
from glasslog_host.errors import refuse
from glasslog_host.shell_commands import join_words
from glasslog_host.text_files import quote

_SOURCE = re.compile(r"[A-Za-z][A-Za-z0-9+.-]+:[!-~]{1,1900}")  # a one-letter scheme is a Windows drive
_ABSOLUTE = re.compile(r"[/\\~]|[A-Za-z]:[/\\]")
_FILE_PATTERN = re.compile(r".*(?:[*?\[].*|\.[A-Za-z]\w*|/)|[^/]+", re.DOTALL)  # anything but a plain ORG/NAME
_SOURCE_STEP = "add --source with the URI under which others know the model, such as https://models.example/NAME"


@dataclass(frozen=True, slots=True)
class Target:
    """One model to pin.

    Attributes:
        source: The URI that the pin names, without a revision.
        include: The sorted patterns that select its files; none for all.
        revision: For the Hub, the branch, tag or commit.
        location: Otherwise the folder or object store, which is never published.
        is_watched: Whether it comes from a logged pin and not from the caller.
    """

    source: str
    include: tuple[str, ...]
    revision: str | None = None
    location: str | None = None
    is_watched: bool = False


def is_selected(name: str, include: Sequence[str]) -> bool:
    """Return whether a pin with these patterns covers a file. They match as those of ``hf download --include`` do."""
    patterns = (f"{pattern}*" if pattern.endswith("/") else pattern for pattern in include)
    return not is_metadata(name) and (not include or any(fnmatchcase(name, pattern) for pattern in patterns))


def list_targets(words: Sequence[str], source: str | None, include: Sequence[str], main: str | None) -> list[Target]:
    """Return each distinct model that the arguments name.

    Raises:
        OperatingError: PIN-01; LOCATION-01.
    """
    if not words:
        refuse("PIN-01", "no model is given", "name one, such as hf://ORG/NAME, or add --all to check your pins")
    if not all(text.strip() and text.isprintable() for text in include):
        refuse("PIN-01", "an --include pattern is empty or has a control character")
    if any(_ABSOLUTE.match(text) for text in include):
        refuse(
            "PIN-01", "an --include pattern is an absolute path, and would be public", "write it relative to the model"
        )
    if include and (strays := _list_stray_patterns(words, source)):
        options = join_words(word for pattern in (*include, *strays) for word in ("--include", pattern))
        fact = f"{quote(strays[0])} was read as a model, because --include takes only one pattern"
        refuse("PIN-01", fact, f"repeat the option for each pattern: {options}")
    if len(words) > 1 and (source is not None or main is not None):
        refuse("PIN-01", "--source and --main apply to one model, but several are given", "pin them one at a time")
    patterns = tuple(sorted({pattern.replace("\\", "/") for pattern in include}))
    targets = (
        _read_hub_url(word, source, patterns) if is_on_hub(word) else _name_files(word, source, patterns)
        for word in words
    )
    return list(dict.fromkeys(targets))


def _list_stray_patterns(words: Sequence[str], source: str | None) -> list[str]:
    """Return the arguments that are further patterns, written after one ``--include`` as for ``hf download``."""
    # Without --source no folder can be a model, so one that exists is a pattern such as onnx/.
    others = [word for word in words if not is_url(word) and (source is None or not os.path.isdir(word))]  # noqa: PTH112  it raises nothing for a long word
    strays = [word for word in others if _FILE_PATTERN.fullmatch(word) and not _ABSOLUTE.match(word)]
    return strays[1:] if len(strays) == len(words) else strays


def _read_hub_url(word: str, source: str | None, include: tuple[str, ...]) -> Target:
    shown = mask_credentials(word)
    url = parse_hub_url(shown)
    if source is not None:
        refuse("PIN-01", f"{shown} is its own source", "leave out --source")
    if url.kind != "model":
        refuse("PIN-01", f"{shown} is a dataset, and only models can be pinned", "use `glasslog attest dataset`")
    if url.below:
        words = [format_address(url.repository, url.revision), "--include", f"{escape(url.below)}*"]
        step = f"name the repository, and select the files with a pattern: {join_words(words)}"
        refuse("PIN-01", f"{shown} is a path inside a repository", step)
    return Target(HUB_PREFIX + url.repository, include, url.revision or "main")


def _name_files(word: str, source: str | None, include: tuple[str, ...]) -> Target:
    if not word.strip():
        refuse("PIN-01", "the model's location is empty", "give a path or a URL")
    if source is None:
        fact = f"{quote(mask_credentials(word))} is not an hf:// URL, and its location is never published"
        repository = find_repository(mask_credentials(word)) if "/" in word else None
        refuse("PIN-01", fact, f"write hf://{repository or 'ORG/NAME'} for a model on the Hub, or {_SOURCE_STEP}")
    if is_on_hub(source):
        step = "pin the hf:// URL itself, which uses the files in the Hugging Face cache"
        refuse("PIN-01", "--source names the Hub, but these files are not read from there", step)
    if mask_credentials(source) != source or "#" in source:
        refuse(
            "PIN-01",
            "--source has a user, a password, a query or a fragment, and would be public",
            "leave that part out",
        )
    if not _SOURCE.fullmatch(source.rstrip("/")) or source.lower().startswith("file:"):
        refuse("PIN-01", f"--source {quote(source)} is not a public URI", _SOURCE_STEP)
    return Target(source.rstrip("/"), include, location=word)
