"""Decide where a release's proof file goes, and write it once the release is in the log."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from glasslog.bundle.model_proof import ModelProof
from glasslog.errors import ProtocolError
from glasslog.predicates.pin import HUB_PREFIX
from glasslog_api.arguments import OnNote, StrPath
from glasslog_api.publish.destinations.base import is_proof_file
from glasslog_api.publish.plan import ReleasePlan
from glasslog_api.publish.submission import LogSession, PlannedAttestation, find_in_log, make_proof
from glasslog_api.verify.search.proof_file import (
    find_proof_name,
    locate_proof,
    proof_name,
    read_proof,
    read_signed_checkpoint,
)
from glasslog_artifacts.files.locations import Location, find_snapshot_pin
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote
from glasslog_reader.lookup import Lookup
from glasslog_reader.proof_entries import list_proof_entries


@dataclass(frozen=True, slots=True)
class ProofOutput:
    """Where the proof is written, apart from the destination of ``--to``.

    Attributes:
        location: The model.
        path: A local file, instead of the model's location.
        is_skipped: Whether only the destination gets the proof, because the model's location is read-only.
    """

    location: Location
    path: Path | None = None
    is_skipped: bool = False

    def __str__(self) -> str:
        return locate_proof(self.location, proof_name(self.location)) if self.path is None else str(self.path)


def choose_proof_output(location: Location, given: StrPath | None, on_note: OnNote, *, is_copied: bool) -> ProofOutput:
    """Return where to write the proof. It is checked before anything is sent."""
    if given is None and is_copied:
        folder = location.path if location.is_folder or location.path is None else location.path.parent
        return ProofOutput(location, is_skipped=location.is_read_only or not os.access(folder or "", os.W_OK))
    if given is None and not location.is_read_only:
        return ProofOutput(location)
    path = Path(f"{location.name}.glasslog.proof" if given is None else given)
    if not path.absolute().parent.is_dir() or path.is_dir():
        refuse("FILE-08", f"cannot write the proof to {path}", "give --proof a file in an existing folder")
    folder = location.path.resolve() if location.path is not None and location.is_folder else None
    if folder is not None and path.resolve().is_relative_to(folder) and path.resolve() != folder / proof_name(location):
        refuse("PUBLISH-01", f"{path} would add a file to the model", "give --proof a place outside its folder")
    if path.exists():
        with path.open("rb") as file:
            if not is_proof_file(file.read(64)):
                refuse("PUBLISH-01", f"{path} exists and is not a proof file", "give --proof another name")
    if given is None:
        commit = find_snapshot_pin(location)
        where = "it" if commit is None else f"its folder in {HUB_PREFIX}{commit.repository}"
        on_note(f"{location} is read-only: upload {path} to {where} as {proof_name(location)}.")
    return ProofOutput(location, path)


def write_proof(
    plan: ReleasePlan, sent: Sequence[PlannedAttestation], session: LogSession, output: ProofOutput
) -> tuple[list[PlannedAttestation], ModelProof]:
    """Write the proof file, and return the attestations with their entries, and the proof."""
    own, location, path = session.own, output.location, output.path
    assert own.lookup is not None, "only a dry run has no log"
    planned = find_in_log(sent, own)
    entries = [item.logged for item in planned if item.logged is not None]
    if len(entries) < len(planned):
        fact = "the node reports the attestations as published, but its log does not have them all"
        raise OperatingError(
            "PUBLISH-08", fact, None if own.publisher is None else f"see why with `{session.status_command}`"
        )
    proved = list_proof_entries(own.lookup, entries, plan.measured.content_root, own.author)
    earlier: ModelProof | None = None
    if path is not None or find_proof_name(location) == proof_name(location):  # and not the proof of one of its files
        with suppress(ProtocolError, OperatingError):  # it may have recipes whose source files are gone
            earlier = read_proof(location, path)
    if earlier is not None and not output.is_skipped:
        _check_replaced(earlier, own.lookup, str(output), plan.on_note)
    attachments = [*plan.attachments, *(() if earlier is None else earlier.attachments)]
    proof = make_proof(own.lookup, proved, entries[-1], plan.measured, attachments)
    try:
        if path is not None:
            write_output(path, proof.encode())
        elif not output.is_skipped:
            location.write_file(proof_name(location), proof.encode())
    except OperatingError as error:
        step = "run the same command again, with --proof FILE if needed; it logs nothing twice"
        raise OperatingError("PUBLISH-08", f"the release is in the log, but: {error.fact}", step) from error
    return planned, proof


def _check_replaced(earlier: ModelProof, lookup: Lookup, where: str, on_note: OnNote) -> None:
    """Say if the proof file that is about to be replaced is from another log, and keep one that may prove a fork."""
    if (claimed := read_signed_checkpoint(earlier)) is None:
        return
    if earlier.bundles[0].genesis != lookup.leaf(0):
        on_note(f"{where} was a proof from another log, {quote(claimed.origin)}, and is replaced.")
    elif 0 < claimed.size <= lookup.size and not lookup.extends(claimed.size, claimed.root):
        fact = (
            f"the release is in the log, but {where} was not replaced: it shows another history of this log at size "
            f"{claimed.size:,}, and may be evidence of a fork"
        )
        compare = format_command("log", "compare", where, lookup.source.label, policy="POLICY")
        step = f"run {compare}, where POLICY is the log's trust policy; to publish anyway, move that file away"
        refuse("PUBLISH-08", fact, step)
