"""Bundles out of a log that no node serves: of one entry, or of all that ``find`` found or ``assess`` rests on."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from glasslog.block import decode_header_leaf
from glasslog.bundle.making import make_bundle, make_dated_bundle
from glasslog.bundle.verifying import verify_bundle
from glasslog.errors import ProtocolError
from glasslog_host.commands import spell_command
from glasslog_host.errors import RequestError, refuse
from glasslog_host.files import cannot_write, write_whole
from glasslog_reader.files import load_policy
from glasslog_reader.sources import open_source
from glasslog_reader.sources.reader import SourceReader

_ID = re.compile("[0-9a-f]{64}")


def make_from_log(log: str, entry: str, *, dated: bool = True) -> bytes:
    """Return the bundle of an entry out of a log that no node serves; it proves the entry's date where it is ``dated``.

    Raises:
        RequestError: PROVE-01, there is no such entry, or it is in no published block.
        OperatingError: the log cannot be read.
    """
    author, _, number = entry.rpartition("/")
    with open_source(log) as source:
        reader = SourceReader(source)
        if entry.isdecimal():
            index: int | None = int(entry)
        elif author and number.isdecimal():
            index = reader.search(author=author, number=int(number))
        elif _ID.fullmatch(entry):
            index = reader.search(statement=bytes.fromhex(entry))
        else:
            step = "give a log index, a statement's id (64 hexadecimal digits), or AUTHOR/NUMBER"
            raise RequestError("PROVE-01", f"{entry} names no entry of a log", step, status=0)
        if index is None:
            fact = f"none of the {source.size} leaves of {log} is {entry}"
            raise RequestError("PROVE-01", fact, status=0)
        try:
            return (make_dated_bundle if dated else make_bundle)(reader, index)
        except ProtocolError as error:
            step = f"name an author's entry below the published size, or audit the log: {spell_command('audit', log)}"
            raise RequestError("PROVE-01", error.fact, step, status=0) from error


@dataclass(frozen=True, slots=True)
class Proof:
    """The file of a leaf's bundle, or why there is none."""

    path: Path | None
    missing: str = ""

    def to_value(self) -> dict[str, object]:
        """Return it as members of a JSON object."""
        return {"bundle": None if self.path is None else str(self.path), "unproved": self.missing or None}


def require_policy(policy: Path | None, proofs: Path | None) -> None:
    """Require a policy where proofs are asked for.

    Raises:
        OperatingError: VERIFY-02, there is none.
    """
    if proofs is not None and policy is None:
        refuse("VERIFY-02", "--proofs needs --policy: a bundle is verified before it is written")


def describe_proofs(proofs: Mapping[int, Proof], policy: Path | None) -> str:
    """Return how many leaves have a bundle, and how to verify one of them."""
    made = [proof.path for proof in proofs.values() if proof.path is not None]
    step = f". Next: {spell_command('verify', made[0], policy=policy)}" if made else ""
    return f"{len(made)} of {len(proofs)} leaves have a bundle{step}"


def write_proofs(log: str, policy: Path | None, indices: Iterable[int], folder: Path | None) -> dict[int, Proof]:
    """Write a bundle for each leaf, verified against the policy first, and return what came of each by log index.

    A file that is there is evidence already: it stays, and if it is not the same bundle, nothing is written at all.
    Without a folder nothing is asked for.

    Raises:
        OperatingError: FIND-06, another bundle has a name that is needed; the log or the policy cannot be read, or a
            file not be read or written.
    """
    proofs: dict[int, Proof] = {}
    if folder is None or policy is None:
        return proofs
    trusted = load_policy(policy)
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise cannot_write(folder, error) from error
    with open_source(log) as source:
        reader = SourceReader(source)
        paths = {index: folder / _name_proof(reader, index) for index in indices}
        there = {index for index, path in paths.items() if os.path.lexists(path)}
        for index in [*sorted(there), *sorted(paths.keys() - there)]:  # nothing is written before all is compared
            path = paths[index]
            try:
                bundle = make_dated_bundle(reader, index)
                verify_bundle(bundle, trusted)
            except ProtocolError as error:
                proofs[index] = Proof(None, f"{error.fact} ({error.code})")
                continue
            if index not in there:
                write_whole(path, bundle)
            elif not _holds(path, bundle):
                fact = f"{path} is there with other contents, of another history, size or version; nothing was written"
                refuse("FIND-06", fact)
            proofs[index] = Proof(path)
    return proofs


def _holds(path: Path, data: bytes) -> bool:
    with path.open("rb") as file:
        return file.read(len(data) + 1) == data


def _name_proof(reader: SourceReader, index: int) -> str:
    """Return the name of a leaf's bundle: its place in the log, which never changes, and its author."""
    place = reader.locate(index)
    header = None if place is None else reader.entry(place.first_index + place.leaves - 1)
    author = "nobody" if header is None else decode_header_leaf(header)[0].author  # such a leaf gets no bundle
    return f"{index:09}-{author}.bundle"
