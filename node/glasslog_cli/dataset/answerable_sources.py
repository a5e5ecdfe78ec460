"""Point from a dataset that cannot be searched for a text, such as one of tokens, to its answerable source (D35)."""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from glasslog.errors import ProtocolError
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, Commitment, Resource
from glasslog.text.quoting import quote_name
from glasslog_artifacts.datasets.attestation import read_dataset
from glasslog_artifacts.datasets.passage_lookup import find_answerable
from glasslog_host.contexts import resolve_log, resolve_node
from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import format_command

_FILES_MAX = 5_000  # JSON files that are examined beside an attestation
_HEAD_BYTES = 1 << 16
_SHOWN = 3  # sources in the text output; the JSON has all


class SourceToAsk(NamedTuple):
    """A dataset from which another is derived. ``statement`` is its answerable attestation; None if none is here."""

    name: str
    root: bytes
    statement: Path | None

    def to_value(self) -> dict[str, object]:
        """Return the source as JSON."""
        return {"name": self.name, "root": self.root.hex(), "statement": self.statement and str(self.statement)}


def find_sources(dataset: Dataset, folder: Path) -> list[SourceToAsk]:
    """Follow ``derivedFrom`` through the attestations in a folder, to the nearest answerable or absent sources.

    No log is read, because that would tell its server which dataset the user is about to ask about.
    """
    if find_answerable(dataset) is not None or not dataset.derived_from:
        return []
    attested, found = _read_folder(folder), list[SourceToAsk]()
    waiting, seen = deque(dataset.derived_from), {_read_root(dataset.records_root)}
    while waiting:
        reference = waiting.popleft()
        if (root := _read_root(reference)) is None or root in seen:
            continue
        seen.add(root)
        path, source = attested.get(root, (None, None))
        if source is None:
            found.append(SourceToAsk(reference.name or root.hex()[:16], root, None))
        elif find_answerable(source) is not None:
            found.append(SourceToAsk(source.name, root, path))
        else:
            waiting += source.derived_from
    return sorted(found, key=lambda source: source.statement is None)


def describe_sources(dataset: Dataset, sources: list[SourceToAsk], content: Path | None, url: str | None) -> list[str]:
    """Return the lines that name the first sources, each with the command that asks it or fetches its attestation."""
    lines, name = list[str](), quote_name(dataset.name)
    for source in sources[:_SHOWN]:
        derived = f"{name} is derived from {quote_name(source.name)}"
        if source.statement is None:
            known = resolve_log(None, resolve_node(None))
            log = "LOG" if known is None else known.value
            step = format_command("log", "search", f"{RECORDS}:{source.root.hex()}", proofs="sources", log=log)
            lines.append(f"{derived}, which may be answerable, but whose attestation is not beside it as JSON")
            lines.append(f"Next: {step}, and then ask with that dataset's file in sources as --statement")
        else:
            output = f"question-{source.root.hex()[:8]}.txt"
            step = format_command(
                "dataset", "ask", statement=source.statement, content=content, text_url=url, output=output
            )
            lines.append(f"{derived}, which is answerable; a text found there may have been left out of {name}")
            lines.append(f"Next: {step}")
    more = [f"--json lists {len(sources) - _SHOWN} more of its sources"] if len(sources) > _SHOWN else []
    return [*more, *lines]


def _read_folder(folder: Path) -> dict[bytes | None, tuple[Path | None, Dataset | None]]:
    """Return a folder's dataset attestations by records root. Of several with one root, an answerable one is chosen."""
    found = dict[bytes | None, tuple[Path | None, Dataset | None]]()
    for path in sorted(islice(folder.glob("*.json"), _FILES_MAX)):
        with suppress(OperatingError, ProtocolError):
            if path.is_file() and b"in-toto.io" in read_head(path).replace(b"\0", b""):  # UTF-16 has zero bytes
                dataset = read_dataset(path)
                if (root := _read_root(dataset.records_root)) not in found or find_answerable(dataset) is not None:
                    found[root] = path, dataset
    return found


def read_head(path: Path) -> bytes:
    """Return the start of a file, which tells an attestation from a large data file; nothing if it is unreadable."""
    with suppress(OSError), path.open("rb") as file:
        return file.read(_HEAD_BYTES)
    return b""


def _read_root(reference: Resource | Commitment | None) -> bytes | None:
    root = None if reference is None else (reference.digest or {}).get(RECORDS)
    return root if isinstance(root, bytes) else None
