"""Which files the first release took for records, and as what: rules 1, which ``--reading 1`` still reads by (D16)."""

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
    if form != "arrow"  # which came later
}
_KNOWN = {suffix for some in SUFFIXES.values() for suffix in some}


def plan(sources: Sequence[FoundFile], form: RecordFormat, *, described: bool) -> Planned:
    """Return what each file is read as; None for one that holds no records of the kind asked for.

    Raises:
        OperatingError: DATA-13 nothing says what the records are, or they are Arrow's.
    """
    if form in {"arrow", "warc"}:
        refuse(
            "DATA-13",
            f"the first release read no {'Arrow' if form == 'arrow' else 'WARC'} files",
            "leave --reading out",
        )
    found: Planned
    if form not in {"auto", "files"}:
        wanted = SUFFIXES[form]
        found = [(one, form if len(sources) == 1 or _suffix(one.name) in wanted else None) for one in sources]
        if all(own is None for _, own in found):
            refuse("DATA-13", f"none of the {len(sources)} files ends in {' or '.join(wanted)}")
        return found
    if form == "files" or not may_hold_rows(sources):
        return [(one, "files") for one in sources]
    found = [(one, _BY_SUFFIX.get(_suffix(one.name))) for one in sources]
    others = [one for one, own in found if own is None]
    if len(others) == len(found):
        return [(one, "files") for one in sources]
    if others and not described:
        refuse("DATA-13", f"{quote(others[0].name)} is no container of records, and other files are")
    return found


def may_hold_rows(sources: Sequence[FoundFile]) -> bool:
    """Return False where it is sure, under either rules, that no name is one of rows, samples or an archive."""
    names = "\n".join([source.name for source in sources]).lower()
    return any(suffix in names for suffix in (*BY_SUFFIX, *SHORT_TARS, ".zip"))


def find_compression(name: str) -> str:
    """Return the suffix of the compression that a file was unpacked from: gzip and zstd, others came later."""
    compression = split_compression(name)[1]
    return compression if compression == ".gz" or name.lower().endswith(".zst") else ""


def lacks_unpacker(name: str) -> bool:
    """Whether a file is packed in a way that came later, so that its bytes were read as they lay."""
    return name.lower().endswith(".zip") or find_compression(name) != split_compression(name)[1]


def refuses_packed(name: str, form: RecordFormat | None) -> bool:
    """Whether a file was refused because it is packed: any bytes are a file, and have lines, and are nothing else."""
    if form == "parquet":
        return lacks_unpacker(name) or find_compression(name) != ""
    return form not in {None, "files", "lines"} and lacks_unpacker(name)


def _suffix(name: str) -> str:
    suffix = find_suffix(name)
    return suffix if suffix in _KNOWN and not lacks_unpacker(name) else ""
