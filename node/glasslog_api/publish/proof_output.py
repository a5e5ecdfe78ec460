"""Decide where a release's proof file goes, and write it once the release is in the log."""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from glasslog.bundle.model_proof import ModelProof
from glasslog.errors import ProtocolError
from glasslog_api.arguments import OnNote, StrPath
from glasslog_api.publish.destinations.base import is_proof_file
from glasslog_api.publish.plan import ReleasePlan
from glasslog_api.publish.submission import LogSession, PlannedAttestation, compare_with_log, make_proof
from glasslog_api.verify.proof_file import proof_name, read_proof
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.file_io import write_atomically
from glasslog_lab._locations import Location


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
        location = self.location
        if self.path is not None:
            return str(self.path)
        return f"{location.text.rstrip('/')}/{proof_name(location)}" if location.is_folder else f"{location.text}.proof"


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
        on_note(f"{location} is read-only: upload {path} to it as {proof_name(location)}.")
    return ProofOutput(location, path)


def write_proof(
    plan: ReleasePlan, session: LogSession, output: ProofOutput
) -> tuple[list[PlannedAttestation], ModelProof]:
    """Write the proof file, and return the attestations with their entries, and the proof."""
    own, location, path = session.own, output.location, output.path
    assert own.lookup is not None, "only a dry run has no log"
    planned = compare_with_log(plan.statements, own)
    entries = [item.logged for item in planned if item.logged is not None]
    if len(entries) < len(planned):
        fact = "the node reports the attestations as published, but its log does not have them all"
        raise OperatingError(
            "PUBLISH-08", fact, None if own.publisher is None else f"see why with `{session.status_command}`"
        )
    root = plan.measured.content_root
    lineage = [] if root is None else own.lookup.lineage(root, author=own.author)
    earlier: ModelProof | None = None
    with suppress(ProtocolError, OperatingError):  # it may have recipes whose source files are gone
        earlier = read_proof(location, path)
    attachments = [*plan.attachments, *(() if earlier is None else earlier.attachments)]
    proof = make_proof(own.lookup, [*entries, *lineage], entries[-1], plan.measured, attachments)
    try:
        if path is not None:
            write_atomically(path, proof.encode())
        elif not output.is_skipped:
            location.write_file(proof_name(location), proof.encode())
    except OperatingError as error:
        step = "run the same command again, with --proof FILE if needed; it logs nothing twice"
        raise OperatingError("PUBLISH-08", f"the release is in the log, but: {error.fact}", step) from error
    return planned, proof
