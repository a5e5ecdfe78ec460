"""Detect placeholders left by failed downloads: Git LFS pointers, web pages and server error messages.

A clone without Git LFS, a sign-in page or an expired URL leaves a file with the right name and the wrong content. Its
digest would be meaningless, so such files are recognised by their first bytes.
"""

from __future__ import annotations

import json
import re
from pathlib import PurePosixPath
from typing import NamedTuple, Protocol, cast

POINTER_BYTES_MAX = 1_024
HEAD_BYTES = 4_096  # bytes inspected; a longer file is not an error message
ZIP_START = b"PK\x03\x04"  # archives are searched for placeholders too
COMPRESSIONS = {b"\x1f\x8b": ".gz", b"\x28\xb5": ".zst"}
_FETCH_AGAIN = "download it again, signing in if required, and check the result"

# Suffixes of files that legitimately contain HTML.
_DOCUMENTS = frozenset(
    {".aspx", ".ejs", ".erb", ".hbs", ".htm", ".html", ".j2", ".jinja", ".jinja2", ".markdown", ".md", ".mdx", ".mhtml",
     ".php", ".rst", ".shtml", ".svelte", ".svg", ".tmpl", ".vue", ".xhtml"}
)  # fmt: skip
_LFS = re.compile(rb"version https?://(?:git-lfs\.github\.com|hawser\.github\.com|git-media\.io)/")
_ANNEX = re.compile(rb"(?:\.\./)*(?:\.git)?/?annex/objects/\S+\s*")
_BEFORE = r"\s*+(?:<\?xml[^>]*+>\s*+|(?><!--.*?-->)\s*+)*+"  # possessive, to avoid catastrophic backtracking
_PAGE = re.compile(_BEFORE + r"<(?:!doctype\s+html|html|head|body|title)\b", re.IGNORECASE | re.DOTALL)
_STORE = re.compile(_BEFORE + r"<(?:Error|ErrorResponse|EnumerationResults|ListBucketResult)\b", re.DOTALL)
_SENTENCE = re.compile(
    r"\s*(?:4\d\d:? )?(?:(?:\w+ ){0,2}not found|access (?:to \S+ is )?(?:denied|restricted)|forbidden|unauthori[sz]ed"
    r"|invalid (?:username|credentials|token))\b[^\n]*\s*",
    re.IGNORECASE,
)
_ERROR_FIELDS = {"error", "errors", "message", "detail"}
_CONTEXT_FIELDS = {
    "code",
    "details",
    "documentation_url",
    "error_description",
    "errorcode",
    "instance",
    "path",
    "reason",
    "request_id",
    "requestid",
    "status",
    "statuscode",
    "success",
    "timestamp",
    "title",
    "traceid",
    "type",
}


class Readable(Protocol):
    """A random-access source of bytes."""

    @property
    def size(self) -> int:
        """The size in bytes."""
        ...

    def read_at(self, offset: int, count: int) -> bytes:
        """Return at most ``count`` bytes."""
        ...


class Placeholder(NamedTuple):
    """A detected placeholder: a description that completes "the file is ...", and the remedy."""

    what: str
    next_step: str


def recognise_pointer(data: bytes) -> Placeholder | None:
    """Return a description if a file's complete content is a Git LFS or git-annex pointer, otherwise None."""
    if len(data) > POINTER_BYTES_MAX:
        return None
    data = data.removeprefix(b"\xef\xbb\xbf")
    if _LFS.match(data):
        step = "run `git lfs pull` in its repository, or pass only a file that was downloaded"
        return Placeholder("a Git LFS pointer, not the real file", step)
    if _ANNEX.fullmatch(data):
        step = "run `git annex get .` in its repository, or pass only a file that was downloaded"
        return Placeholder("a git-annex pointer, not the real file", step)
    return None


def recognise(name: str, file: Readable) -> Placeholder | None:
    """Return a description if a file looks like a placeholder for its real content, otherwise None."""
    head = file.read_at(0, HEAD_BYTES)
    if (pointer := recognise_pointer(head)) is not None:
        return pointer
    text = _read_text(head)
    if _STORE.match(text):
        return Placeholder("an object store's XML response, not the requested file", _FETCH_AGAIN)
    if _PAGE.match(text):
        what = "a web page (HTML)"
    elif file.size <= HEAD_BYTES and _is_message(text, name):
        what = "a server's error message"
    else:
        return None
    is_meant = PurePosixPath(name).suffix.lower() in _DOCUMENTS
    return None if is_meant else Placeholder(f"{what}, not the requested file", _FETCH_AGAIN)


def _read_text(head: bytes) -> str:
    """Decode a file's first bytes. Only ASCII must come out right, since the patterns use nothing else."""
    if head[:2] in (b"\xff\xfe", b"\xfe\xff"):  # PowerShell redirects output as UTF-16
        return head.decode("utf-16", "replace")
    return head.removeprefix(b"\xef\xbb\xbf").decode("latin-1")


def _is_message(text: str, name: str) -> bool:
    """Return whether text is an error sentence or JSON error object; a .json file may have only error fields."""
    if not text.lstrip().startswith("{"):
        return _SENTENCE.fullmatch(text) is not None
    try:
        value: object = json.loads(text)
    except ValueError, RecursionError:
        return False
    if not isinstance(value, dict):
        return False
    fields = {key.lower(): item for key, item in cast("dict[str, object]", value).items()}
    is_json = name.lower().endswith(".json")
    return any(fields.get(key) for key in _ERROR_FIELDS) and (
        not is_json or fields.keys() <= _ERROR_FIELDS | _CONTEXT_FIELDS
    )
