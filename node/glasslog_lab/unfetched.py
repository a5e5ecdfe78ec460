"""What stands under a file's name where its content never came: a pointer, a web page, an error message.

A clone without Git LFS, a sign-in page and an address that has expired leave a file that looks like the right one.
Its digests are true and say nothing, so it is recognised by how it begins, whatever it is called.
"""

from __future__ import annotations

import json
import re
from pathlib import PurePosixPath
from typing import NamedTuple, Protocol, cast

POINTER_BYTES_MAX = 1_024
HEAD_BYTES = 4_096  # so much is looked at; a longer file is no message
_FETCH_AGAIN = "fetch it again, signed in where its source asks for that, and look at what came"

# Names under which a page is what is meant.
_DOCUMENTS = frozenset(
    {".aspx", ".ejs", ".erb", ".hbs", ".htm", ".html", ".j2", ".jinja", ".jinja2", ".markdown", ".md", ".mdx", ".mhtml",
     ".php", ".rst", ".shtml", ".svelte", ".svg", ".tmpl", ".vue", ".xhtml"}
)  # fmt: skip
_LFS = re.compile(rb"version https?://(?:git-lfs\.github\.com|hawser\.github\.com|git-media\.io)/")
_ANNEX = re.compile(rb"(?:\.\./)*(?:\.git)?/?annex/objects/\S+\s*")
_BEFORE = r"\s*+(?:<\?xml[^>]*+>\s*+|(?><!--.*?-->)\s*+)*+"  # possessive: a file of comments must not take for ever
_PAGE = re.compile(_BEFORE + r"<(?:!doctype\s+html|html|head|body|title)\b", re.IGNORECASE | re.DOTALL)
_STORE = re.compile(_BEFORE + r"<(?:Error|ErrorResponse|EnumerationResults|ListBucketResult)\b", re.DOTALL)
_SENTENCE = re.compile(
    r"\s*(?:4\d\d:? )?(?:(?:\w+ ){0,2}not found|access (?:to \S+ is )?(?:denied|restricted)|forbidden|unauthori[sz]ed"
    r"|invalid (?:username|credentials|token))\b[^\n]*\s*",
    re.IGNORECASE,
)
_SAYS = {"error", "errors", "message", "detail"}
_BESIDE = {
    "code", "details", "documentation_url", "error_description", "errorcode", "instance", "path", "reason",
    "request_id", "requestid", "status", "statuscode", "success", "timestamp", "title", "traceid", "type",
}  # fmt: skip


class Readable(Protocol):
    """Bytes that can be read anywhere."""

    @property
    def size(self) -> int:
        """How many bytes there are."""
        ...

    def read_at(self, offset: int, count: int) -> bytes:
        """Return at most ``count`` bytes."""
        ...


class Unfetched(NamedTuple):
    """``what`` a file is instead of its content, to stand behind "is", and what to do about it."""

    what: str
    next_step: str


def recognise_pointer(data: bytes) -> Unfetched | None:
    """Return what a whole file is that only says where its content lies; None where it is none."""
    if len(data) > POINTER_BYTES_MAX:
        return None
    data = data.removeprefix(b"\xef\xbb\xbf")
    if _LFS.match(data):
        step = "run `git lfs pull` in its repository, or name just a file that was fetched"
        return Unfetched("a pointer of Git LFS, not the file it stands for", step)
    if _ANNEX.fullmatch(data):
        step = "run `git annex get .` in its repository, or name just a file that was fetched"
        return Unfetched("a pointer of git-annex, not the file it stands for", step)
    return None


def recognise(name: str, file: Readable) -> Unfetched | None:
    """Return what stands in the place of a file's content; None where nothing says that it is not the file itself."""
    head = file.read_at(0, HEAD_BYTES)
    if (pointer := recognise_pointer(head)) is not None:
        return pointer
    text = _read_text(head)
    if _STORE.match(text):
        return Unfetched("the answer of an object store (XML), not the file it was asked for", _FETCH_AGAIN)
    if _PAGE.match(text):
        what = "a web page (HTML)"
    elif file.size <= HEAD_BYTES and _is_message(text, name):
        what = "the error message of a server"
    else:
        return None
    is_meant = PurePosixPath(name).suffix.lower() in _DOCUMENTS
    return None if is_meant else Unfetched(f"{what}, not the file it was asked for", _FETCH_AGAIN)


def _read_text(head: bytes) -> str:
    """Return the beginning as text, whose ASCII is right: what is looked for begins with nothing else."""
    if head[:2] in (b"\xff\xfe", b"\xfe\xff"):  # as PowerShell writes what a command prints
        return head.decode("utf-16", "replace")
    return head.removeprefix(b"\xef\xbb\xbf").decode("latin-1")


def _is_message(text: str, name: str) -> bool:
    """Whether text is a server's: a sentence, or a map that says an error, and in what is JSON by its name no more."""
    if not text.lstrip().startswith("{"):
        return _SENTENCE.fullmatch(text) is not None
    try:
        value: object = json.loads(text)
    except (ValueError, RecursionError):
        return False
    if not isinstance(value, dict):
        return False
    said = {key.lower(): one for key, one in cast("dict[str, object]", value).items()}
    is_json = name.lower().endswith(".json")
    return any(said.get(key) for key in _SAYS) and (not is_json or said.keys() <= _SAYS | _BESIDE)
