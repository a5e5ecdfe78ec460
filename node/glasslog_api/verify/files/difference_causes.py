"""Say why a file differs from the released one. Often a tool stored the untouched content in another form."""

from __future__ import annotations

import hashlib
import os
import shlex
from collections.abc import Iterable
from dataclasses import replace
from unicodedata import is_normalized, normalize

from glasslog.predicates.field_types import File
from glasslog_api.verify.result import Reason
from glasslog_artifacts.files.locations import Location, find_in_cache
from glasslog_artifacts.files.placeholder_files import HEAD_BYTES, recognise_pointer
from glasslog_artifacts.weights.model_files import Entry
from glasslog_host.shell_commands import join_words
from glasslog_host.text_files import quote

DOWNLOAD_AGAIN = "do not load it; download it again from the publisher"
LINK_CODE = "FILE-02"  # a link that is not followed says nothing against the model, so it gives no verdict
_TEXT_BYTES_MAX = 64 << 20
_LEFT_BY = {
    ".DS_Store": "the Finder of macOS",
    "Thumbs.db": "Windows Explorer",
    "desktop.ini": "Windows Explorer",
}


def advise_for_cache(location: Location, reason: Reason) -> Reason:
    """In the Hugging Face cache, name the command that repairs a file, because a plain download would keep it."""
    step = "do not load it" if reason.next_step == DOWNLOAD_AGAIN else reason.next_step
    is_about_content = reason.next_step == DOWNLOAD_AGAIN or reason.code in ("weights-changed", "other-model")
    if not is_about_content or (found := find_in_cache(location)) is None:
        return reason
    pin, cache, folder = found
    if reason.file is None:
        words, cure = (
            ["cache", "rm", f"{pin.kind}/{pin.repository}"],
            "remove the model with `{}` and download it again",
        )
    else:
        name = (folder / (reason.file if location.is_folder else reason.file.rpartition("/")[2])).as_posix()
        words, cure = ["download", pin.repository, name, "--revision", pin.commit, "--force-download"], "run `{}`"
    command = join_words(["hf", *words, "--cache-dir", str(cache)])
    return replace(reason, next_step=f"{step}; if the cache is damaged, {cure.format(command)}")


def explain_added(name: str, kind: str) -> Reason:
    """Return the reason for a file that is not in the release or pin. ``kind`` is one of these two words."""
    last = name.rpartition("/")[2]
    tool = _LEFT_BY.get(last) or ("macOS" if last.startswith("._") else "Python" if "__pycache__/" in name else None)
    fact = f"{quote(name)} was added: it is not in the {kind}"
    if tool is not None:
        return Reason("file-added", f"{fact}; {tool} writes such files", "remove the file, and verify again", name)
    if last.endswith(".dvc"):
        step = "have DVC track the model's folder as a whole, so that its own files are kept outside"
        return Reason("file-added", f"{fact}; DVC writes such files", step, name)
    return Reason(
        "file-added", fact, "do not load it; remove the file, or download the model again into an empty folder", name
    )


def explain_difference(location: Location, entry: Entry, released: File) -> Reason | None:
    """Return the reason if a file cannot be the released one, judging by its kind and size alone."""
    name, problem = entry.name, entry.problem
    if problem is not None and problem.code == LINK_CODE:
        return Reason(LINK_CODE, problem.fact, problem.next_step, name)
    if problem is not None and problem.code == "FILE-06":
        return Reason("file-missing", problem.fact, problem.next_step, name)
    if problem is not None:
        return Reason("file-changed", f"{quote(name)} is not the published file: {problem.fact}", DOWNLOAD_AGAIN, name)
    if entry.size is None or entry.size == released.bytes:
        return None
    if (pointer := explain_pointer(location, entry)) is not None:
        return pointer
    may_be_text = max(entry.size, released.bytes) <= min(_TEXT_BYTES_MAX, 2 * min(entry.size, released.bytes))
    if may_be_text and (converted := _explain_line_ends(location, name, released)) is not None:
        return converted
    fact = f"{quote(name)} was changed: it has {entry.size:,} bytes, and {released.bytes:,} were published"
    return Reason("file-changed", fact, DOWNLOAD_AGAIN, name)


def explain_pointer(location: Location, entry: Entry) -> Reason | None:
    """Return the reason if a file is only the pointer that Git LFS or git-annex keeps for its content."""
    is_small = entry.size is not None and entry.size <= HEAD_BYTES
    found = recognise_pointer(location.read_file(entry.name, HEAD_BYTES) or b"") if is_small else None
    if found is None:
        return None
    tool, command = ("git-annex", "git annex get .") if "annex" in found.what else ("Git LFS", "git lfs pull")
    fact = f"{quote(entry.name)} is a {tool} pointer: its content was not downloaded"
    return Reason("file-missing", fact, f"run `{command}` in the model's folder", entry.name)


def _explain_line_ends(location: Location, name: str, released: File) -> Reason | None:
    """Line ends are never accepted in another form, because they change a chat template's tokens."""
    with_lf = (location.read_file(name, _TEXT_BYTES_MAX) or b"").replace(b"\r\n", b"\n")
    if hashlib.sha256(with_lf).digest() == released.digest.get("sha256"):
        fact = f"{quote(name)} has the published text with CRLF line ends, as Git writes them with core.autocrlf"
        step = "clone it again with `git clone -c core.autocrlf=false -c core.eol=lf` and the repository's address"
    elif hashlib.sha256(with_lf.replace(b"\n", b"\r\n")).digest() == released.digest.get("sha256"):
        fact = f"{quote(name)} has the published text, but it was published with CRLF line ends, and these were lost"
        step = "ask the publisher to commit it again with core.autocrlf=false, or restore the line ends with unix2dos"
    else:
        return None
    return Reason("file-changed", fact, step, name)


def pair_spellings(missing: Iterable[str], added: Iterable[str]) -> dict[str, str]:
    """Return, for released names that are missing, the added name that differs only in case or Unicode form."""
    by_folded = {normalize("NFC", name).casefold(): name for name in added}
    paired = ((name, by_folded.pop(normalize("NFC", name).casefold(), None)) for name in missing)
    return {name: other for name, other in paired if other is not None}


def opens_as(location: Location, released: str, stored: str) -> bool:
    """Return whether the file system gives the stored file for the released name, as those of macOS do."""
    try:
        return location.path is not None and os.path.samefile(location.path / released, location.path / stored)  # noqa: PTH121  two paths
    except OSError:
        return False


def explain_spelling(location: Location, released: str, stored: str) -> Reason:
    """Return the reason for a file that a loader would not find, because its name is spelled in another way."""
    if normalize("NFC", released) != normalize("NFC", stored):
        fact = f"{quote(released)} is missing, and {quote(stored)} differs from that name only in case"
        return Reason("file-missing", fact, f"rename it to {quote(released)}", released)
    form = "nfc" if is_normalized("NFC", released) else "nfd"
    fact = f"the name of {quote(released)} is stored in another Unicode form than it was published in, as macOS does"
    step = f"rename the files with `convmv -r -f utf8 -t utf8 --{form} --notest {shlex.quote(location.text)}`"
    return Reason("file-missing", fact, step if location.path else "upload it under the published name", released)
