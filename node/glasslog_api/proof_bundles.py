"""Build proof bundles from a copy of the log, without a node: for one entry, or for a search's results."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from glasslog.bundle.builder import export_tlog_proof, make_bundle, make_dated_bundle
from glasslog.bundle.encoding import entry_bundle
from glasslog.bundle.verifier import verify_bundle
from glasslog.errors import ProtocolError, WithheldError
from glasslog.ledger.block import decode_header_leaf
from glasslog.trust.policy import Policy
from glasslog_host.errors import OperatingError, RequestError, as_operating, refuse
from glasslog_host.files.file_io import cannot_write, write_atomically
from glasslog_host.shell_commands import format_command
from glasslog_reader.light.trust_root import follow_to_newest
from glasslog_reader.log_view import LogView
from glasslog_reader.publisher_bundles import extend_bundle, find_credit
from glasslog_reader.searching.newest_checkpoint import open_newest
from glasslog_reader.sources.entry_reader import SourceReader
from glasslog_reader.witnessing.witnessed_log import open_with_cosignatures

_ID = re.compile("[0-9a-f]{64}")


def make_from_log(log: str, entry: str, *, dated: bool = True, policy: Policy | None = None) -> bytes:
    """Build an entry's proof bundle from a copy of the log. With ``dated`` it also proves the entry's date.

    A publisher's attestation gets a publisher bundle, and can be named by its own id or its envelope's.
    If the trust policy requires witnesses, the bundle has the checkpoint that they cosigned.

    Raises:
        RequestError: PROVE-01 if there is no such entry, or it is not published yet.
        OperatingError: The log cannot be read; WITNESS-nn, the entry is not shown to be witnessed.
    """
    author, _, number = entry.rpartition("/")
    with ExitStack() as stack:
        with as_operating():
            witnessed = stack.enter_context(LogView(log, policy)).witnessed
        source, reader = witnessed.source, SourceReader(witnessed.source)
        unconfirmed = stack.enter_context(LogView(log, None, source=source))
        if entry.isdecimal():
            index: int | None = int(entry)
        elif author and number.isdecimal():
            index = reader.search(author=author, number=int(number))
        elif _ID.fullmatch(entry):
            index = reader.search(statement=bytes.fromhex(entry))
            if index is None:
                found = unconfirmed.lookup.find([wanted := bytes.fromhex(entry)], subjects_only=True)
                index = next((relayed.index for relayed in found if relayed.id == wanted), None)
                if index is None and unconfirmed.lookup.omitted:
                    fact = f"{entry} was not found, but {unconfirmed.lookup.omitted[0]}"
                    raise RequestError("PROVE-01", fact, "give the log index or the envelope's id", status=0)
        else:
            step = "give a log index, an attestation's id (64 hexadecimal digits), or AUTHOR/NUMBER"
            raise RequestError("PROVE-01", f"{entry} is not a reference to a log entry", step, status=0)
        if witnessed.unread and (index is None or index >= source.size):
            fact = f"{entry} is not among the first {source.size:,} items of {log}, which your witnesses cosigned"
            refuse("WITNESS-11", fact)
        if index is None:
            fact = f"{entry} is not among the {source.size} leaves of {log}"
            raise RequestError("PROVE-01", fact, status=0)
        try:
            return extend_bundle(
                unconfirmed, reader, index, (make_dated_bundle if dated else make_bundle)(reader, index)
            )
        except WithheldError as error:
            raise OperatingError(error.code, error.fact) from error
        except ProtocolError as error:
            step = (
                f"give an author's entry below the published size, or audit the log: {format_command('audit', log=log)}"
            )
            raise RequestError("PROVE-01", error.fact, step, status=0) from error


def make_witnessed_tlog_proof(log: str, bundle: bytes) -> bytes | None:
    """Return the tlog-proof of a bundle's entry under the log's witnessed checkpoint; None unless that covers it.

    Raises:
        OperatingError: The log cannot be read; WITNESS-05, that checkpoint is not of this log.
    """
    index = entry_bundle(bundle).index
    with as_operating(), ExitStack() as stack:
        whole, _, _ = open_newest(stack, log, None, None, at_least=0, wait=0)
        witnessed = open_with_cosignatures(whole.source, index)
        if witnessed is None:
            return None
        return export_tlog_proof(make_bundle(SourceReader(witnessed), index))


@dataclass(frozen=True, slots=True)
class Proof:
    """The path of an entry's proof bundle, or the reason why there is none."""

    path: Path | None
    missing: str = ""

    def to_value(self) -> dict[str, object]:
        """Return the proof's JSON fields."""
        return {"bundle": None if self.path is None else str(self.path), "unproved": self.missing or None}


def require_policy(policy: Path | None, proofs: Path | None) -> None:
    """Raise OperatingError VERIFY-02 if proofs are requested without a trust policy."""
    if proofs is not None and policy is None:
        refuse("VERIFY-02", "--proofs needs --policy: a bundle is verified before it is written")


def describe_proofs(proofs: Mapping[int, Proof], policy: Path | None) -> str:
    """Return a line that counts the bundles written and shows how to verify one."""
    paths = [proof.path for proof in proofs.values() if proof.path is not None]
    step = f". Next: {format_command('verify', paths[0], policy=policy)}" if paths else ""
    return f"{len(paths)} of {len(proofs)} entries have a proof bundle{step}"


def write_proofs(view: LogView, indices: Iterable[int], folder: Path | None) -> dict[int, Proof]:
    """Verify and write a proof bundle for each log index, and return the outcomes. Without a folder, do nothing.

    Existing files are evidence and are never overwritten: if one differs from its new bundle, nothing is written.

    Raises:
        OperatingError: FIND-06 if a different bundle has the same name; the log, the policy or a file cannot be read or
            written.
    """
    proofs: dict[int, Proof] = {}
    if folder is None or (trusted := view.validators) is None:
        return proofs
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise cannot_write(folder, error) from error
    with view.without_policy() as unconfirmed:
        reader = SourceReader(unconfirmed.witnessed.source)
        trusted = follow_to_newest(unconfirmed.witnessed.source, trusted)
        paths = {index: folder / _name_proof(unconfirmed, reader, index) for index in indices}
        existing = {index for index, path in paths.items() if os.path.lexists(path)}
        for index in [
            *sorted(existing),
            *sorted(paths.keys() - existing),
        ]:  # compare all existing files before writing any
            path = paths[index]
            try:
                bundle = extend_bundle(unconfirmed, reader, index, make_dated_bundle(reader, index))
                verify_bundle(bundle, trusted)
            except ProtocolError as error:
                proofs[index] = Proof(None, f"{error.fact} ({error.code})")
                continue
            if index not in existing:
                write_atomically(path, bundle)
            elif not _has_contents(path, bundle):
                fact = (
                    f"{path} exists with different contents, from another history, size or version; nothing was written"
                )
                refuse("FIND-06", fact)
            proofs[index] = Proof(path)
    return proofs


def _has_contents(path: Path, data: bytes) -> bool:
    with path.open("rb") as file:
        return file.read(len(data) + 1) == data


def _name_proof(view: LogView, reader: SourceReader, index: int) -> str:
    """Return a bundle's file name, from the entry's log index and author."""
    if (credit := find_credit(view, reader, index)) is not None:
        return f"{index:09}-{credit.name}.bundle"
    place = reader.locate(index)
    header = None if place is None else reader.entry(place.first_index + place.leaves - 1)
    author = (
        "nobody" if header is None else decode_header_leaf(header)[0].author
    )  # an entry without a header gets no bundle
    return f"{index:09}-{author}.bundle"
