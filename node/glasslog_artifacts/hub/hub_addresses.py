"""Parse ``hf://`` addresses, which name a repository of the Hugging Face Hub. Nothing here uses the network."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from typing import Literal, NamedTuple
from urllib.parse import unquote

from glasslog_artifacts.file_names import escapes_folder
from glasslog_host.errors import refuse

type Kind = Literal["model", "dataset"]
type Choose = Callable[[Sequence[str], Collection[str]], Sequence[str]]
"""A function that returns the files to download, given all files of a Hub repository and those already cached."""
_HUB_URL = re.compile(
    r"hf://(?:(?P<kind>model|dataset)s/)?(?P<repository>[\w.-]+(?:/[\w.-]+)?)"
    r"(?:@(?P<revision>refs/(?:pr|convert)/[^/]+|[^/]+))?(?:/(?P<below>[^?]*))?",
    re.ASCII | re.IGNORECASE,
)
# KServe writes hf://ORG/NAME:REVISION. With an "@" after it, the colon belongs to a login.
_COLON_FORM = re.compile(r"\A(hf://(?:models/|datasets/)?[\w.-]+(?:/[\w.-]+)?):(?=[^@]+\Z)", re.ASCII | re.IGNORECASE)
_OTHER_HUB_URL = re.compile(r"hf://(?P<kind>spaces|buckets|kernels|collections)/", re.IGNORECASE)
REPOSITORY_NAME = re.compile(r"[A-Za-z0-9][\w.-]*(/[A-Za-z0-9][\w.-]*)?")
HUB_WEBSITE = "https://huggingface.co/"
DEFAULT_BRANCH = "main"
FULL_COMMIT = re.compile("[0-9a-f]{40}|[0-9a-f]{64}")  # a repository's object IDs are SHA-1 or SHA-256


class HubPin(NamedTuple):
    """A repository of the Hugging Face Hub at one commit, which is given in full."""

    repository: str
    commit: str
    kind: Kind = "model"

    @property
    def purl(self) -> str:
        """The package URL, ``pkg:huggingface/ORG/NAME@COMMIT``."""
        return f"pkg:huggingface/{self._reference}"

    @property
    def url(self) -> str:
        """The location that resolves to this commit, ``hf://ORG/NAME@COMMIT``."""
        return f"hf://{self._reference}"

    @property
    def _reference(self) -> str:
        return f"{'datasets/' if self.kind == 'dataset' else ''}{self.repository}@{self.commit}"


class HubUrl(NamedTuple):
    """The parts of an ``hf://`` URL. ``below`` is a path inside the repository, or empty."""

    repository: str
    kind: Kind
    revision: str | None
    below: str


def respell_revision(url: str) -> str:
    """Return ``hf://ORG/NAME:REVISION`` as ``hf://ORG/NAME@REVISION``, and any other text unchanged."""
    return _COLON_FORM.sub(r"\1@", url)


def find_hub_repository(where: object) -> str | None:
    """Return the model repository in an ``hf://`` URL, without any network access; None for any other location."""
    if not isinstance(where, str) or _OTHER_HUB_URL.match(where):
        return None
    found = _HUB_URL.fullmatch(respell_revision(where))
    return None if found is None or (found["kind"] or "").lower() == "dataset" else found["repository"]


def parse_hub_url(url: str, kind: Kind = "model") -> HubUrl:
    """Split an ``hf://`` URL whose credentials are masked. Raises OperatingError LOCATION-01 if it is malformed."""
    if other := _OTHER_HUB_URL.match(url):
        fact = f"{url} names one of the Hub's {other['kind'].lower()}, and only models and datasets can be read there"
        refuse("LOCATION-01", fact, "download the files, and give their folder")
    found = _HUB_URL.fullmatch(respell_revision(url))
    if found is None or escapes_folder(f"{found['repository']}/{unquote(found['revision'] or '')}/{found['below']}"):
        step = f"write hf://{'datasets/' if kind == 'dataset' else ''}ORG/NAME[@REVISION][/PATH], with no token in it"
        refuse("LOCATION-01", f"{url} does not name a Hub repository", step)
    repo_type: Kind = "dataset" if (found["kind"] or "").lower() == "dataset" else "model"
    revision = unquote(found["revision"]) if found["revision"] else None
    return HubUrl(found["repository"], repo_type, revision, (found["below"] or "").strip("/"))
