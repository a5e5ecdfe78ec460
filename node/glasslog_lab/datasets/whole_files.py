"""Read whole files as records: batch small files or samples into chunks, and note what they hold (D2, D3, D18)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache
from hashlib import sha256
from mimetypes import guess_type

from glasslog_lab.datasets.content_kinds import classify_file
from glasslog_lab.datasets.kernel import has_kernel
from glasslog_lab.datasets.options import Notes, ReadOptions
from glasslog_lab.datasets.signatures import HEAD_BYTES, is_text, tell_content, tell_page
from glasslog_lab.datasets.sources import FoundFile, split_compression
from glasslog_lab.unfetched import recognise_pointer
from glasslog_lab.walking import read_small_file


def read_small_files(sources: Iterable[FoundFile]) -> list[bytes]:
    """Return the contents of the leading files, up to the first that is large or may have to be refused."""
    contents = list[bytes]()
    for _, place in sources:
        read = read_small_file(place, at_place=False)  # the same checks as `read_source`
        if read is None or recognise_pointer(data := read[1]) is not None:
            break
        contents.append(data)
    return contents


def describe_small_files(
    names: Sequence[str], contents: Sequence[bytes], options: ReadOptions, notes: Notes
) -> list[bytes]:
    """Classify small files, add the notes of ``note_whole``, and return the SHA-256 of each."""
    if has_kernel():
        from glasslog_kernel.files import describe_files

        digests, texts = describe_files(contents, HEAD_BYTES)
    else:
        digests, texts = [sha256(data).digest() for data in contents], bytes(len(contents))
    for name, data in zip(names, contents, strict=True):
        notes.contents |= classify_file(name, data, len(data))
    if _is_noted(options):
        for name, data, is_sure_text in zip(names, contents, texts, strict=True):
            notes.add(_describe_whole(name, data[:HEAD_BYTES], is_sure_text=is_sure_text == 1), name)
    return digests


def note_whole(name: str, head: bytes, options: ReadOptions, notes: Notes) -> None:
    """Add a note about a file that became one record by default."""
    if _is_noted(options):
        notes.add(_describe_whole(name, head), name)


def _is_noted(options: ReadOptions) -> bool:
    return options.format == "auto" and options.reading != 1


def _describe_whole(name: str, head: bytes, *, is_sure_text: bool = False) -> str:
    if not head:
        return "empty, and one record"
    stem, dot, suffixes = name.rpartition("/")[2].partition(".")
    is_compressed, kind = _classify_name(f"x{dot}{suffixes}" if stem and ":" not in name else name)
    if is_compressed:
        return "compressed, and taken as one record; --format lines reads the lines in it"
    if (found := tell_content(name, head)) is not None and found.holds_rows:
        return f"{found.what}, and one record; for what is in it, {found.step}"
    if kind and not kind.startswith("text/") and (page := tell_page(name, head)) is not None:
        return f"{page.what}; it is one record all the same"
    if not kind.startswith("image/") and (is_sure_text or is_text(head)):
        return "the whole file is one record; --format lines makes each of its lines one"
    return "the whole file is one record"


@lru_cache(1_024)
def _classify_name(name: str) -> tuple[bool, str]:
    """Return whether a file is compressed, and its media type, from its suffixes."""
    return split_compression(name)[1] != "", guess_type(name)[0] or ""
