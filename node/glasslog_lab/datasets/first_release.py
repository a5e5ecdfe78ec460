"""Choose each file's record format as release 0.1.0 did, for ``--reading 1`` (D16)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.datasets.compressions import SHORT_TARS
from glasslog_lab.datasets.options import BY_SUFFIX, SUFFIXES, Planned, RecordFormat
from glasslog_lab.datasets.sources import FoundFile, find_suffix, split_compression

_BY_SUFFIX: Mapping[str, RecordFormat] = {
    suffix: form
    for suffix, form in BY_SUFFIX.items()
    if form != "arrow"  # added in a later release
}
_KNOWN = {suffix for suffixes in SUFFIXES.values() for suffix in suffixes}


def plan(sources: Sequence[FoundFile], form: RecordFormat, *, described: bool) -> Planned:
    """Return each file's format under reading version 1; None for a file without records of the requested format.

    Raises:
        OperatingError: DATA-13 the format is ambiguous, or is Arrow or WARC.
    """
    if form in {"arrow", "warc"}:
        refuse(
            "DATA-13",
            f"release 0.1.0 read no {'Arrow' if form == 'arrow' else 'WARC'} files",
            "leave --reading out",
        )
    found: Planned
    if form not in {"auto", "files"}:
        suffixes = SUFFIXES[form]
        found = [
            (source, form if len(sources) == 1 or _suffix(source.name) in suffixes else None) for source in sources
        ]
        if all(own is None for _, own in found):
            refuse("DATA-13", f"none of the {len(sources)} files ends in {' or '.join(suffixes)}")
        return found
    if form == "files" or not may_hold_rows(sources):
        return [(source, "files") for source in sources]
    found = [(source, _BY_SUFFIX.get(_suffix(source.name))) for source in sources]
    others = [source for source, own in found if own is None]
    if len(others) == len(found):
        return [(source, "files") for source in sources]
    if others and not described:
        refuse("DATA-13", f"{quote(others[0].name)} is not in a record format, but other files are")
    return found


def may_hold_rows(sources: Sequence[FoundFile]) -> bool:
    """Return False if no file name suggests rows, samples or an archive, under any reading version."""
    names = "\n".join([source.name for source in sources]).lower()
    return any(suffix in names for suffix in (*BY_SUFFIX, *SHORT_TARS, ".zip"))


def find_compression(name: str) -> str:
    """Return the suffix of a file's compression, if reading version 1 supports it: gzip and zstd."""
    compression = split_compression(name)[1]
    return compression if compression == ".gz" or name.lower().endswith(".zst") else ""


def lacks_unpacker(name: str) -> bool:
    """Return whether reading version 1 cannot unpack a file, and so read its raw bytes."""
    return name.lower().endswith(".zip") or find_compression(name) != split_compression(name)[1]


def refuses_packed(name: str, form: RecordFormat | None) -> bool:
    """Return whether reading version 1 refused a file for being packed. Raw bytes pass only as files or lines."""
    if form == "parquet":
        return lacks_unpacker(name) or find_compression(name) != ""
    return form not in {None, "files", "lines"} and lacks_unpacker(name)


def _suffix(name: str) -> str:
    suffix = find_suffix(name)
    return suffix if suffix in _KNOWN and not lacks_unpacker(name) else ""
