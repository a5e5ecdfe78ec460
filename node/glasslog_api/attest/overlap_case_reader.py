"""Read the inputs of a dataset overlap test: a folder with both datasets' attestations or their proofs (H6)."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog_api.arguments import OnNote
from glasslog_api.attest.attestation_lookup import read_file
from glasslog_host.errors import as_operating
from glasslog_host.files.file_io import cannot_read, read_small

if TYPE_CHECKING:
    from glasslog.detection.overlap.overlap_inputs import CaseAttestation, OverlapCase
    from glasslog.trust.policy import Policy


def read_case(folder: Path, policy: Path | None, on_note: OnNote) -> OverlapCase:
    """Read the overlap case in a folder. Without a policy nothing is verified, so a result is at most a lead.

    Raises:
        OperatingError: OVERLAP-04 unless it has two datasets; FILE-01; NOTE-nn, POLICY-nn, BUNDLE-nn if a bundle does
            not verify; EXPORT-nn or IMPORT-nn for a malformed attestation file.
    """
    from glasslog.detection.overlap.overlap_inputs import OverlapCase
    from glasslog_lab.verified_attestations import read_trust_policy

    trusted, files = None if policy is None else read_trust_policy(policy), list_files(folder)
    if trusted is None:
        on_note(f"nothing in {folder} is verified, because no --policy is given: the result is at most a lead")
    attestations = [attestation for path in files for attestation in _read_stated(path, trusted)]
    with as_operating():
        return OverlapCase(attestations)


def list_files(folder: Path | None) -> list[Path]:
    """Return the files in an overlap case's folder, or an empty list if ``folder`` is None.

    Raises:
        OperatingError: FILE-01.
    """
    try:
        found = [] if folder is None else sorted(folder.iterdir())
    except OSError as error:
        raise cannot_read(folder, error, "give the folder with the case's proof bundles") from error
    return [path for path in found if path.is_file() and not path.name.startswith(".")]


def _read_stated(path: Path, policy: Policy | None) -> Iterator[CaseAttestation]:
    """Yield the attestations in a file. Other kinds of file, such as an overlap challenge, yield nothing."""
    from glasslog.bundle.encoding import BUNDLE_BYTES_MAX, is_bundle
    from glasslog.detection.overlap.overlap_inputs import CaseAttestation, read_bundle
    from glasslog_reader.trust_files import about_file

    with path.open("rb") as file:
        head = file.read(32)
    if policy is None or not is_bundle(head):
        yield from map(CaseAttestation, read_file(str(path)) or [])
        return
    data = read_small(path, BUNDLE_BYTES_MAX)
    with about_file(path):
        attestation = read_bundle(data, policy)
    yield attestation
