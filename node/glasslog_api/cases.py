"""A case of two datasets as a folder: bundles, or mere statements, under any names (specs/overlap.md, H6)."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog_api.calling import OnNote
from glasslog_api.statement_lookup import read_file
from glasslog_host.errors import as_operating
from glasslog_host.files import cannot_read, read_small

if TYPE_CHECKING:
    from glasslog.detection.overlap.case import Case, Stated
    from glasslog.policy import Policy


def read_case(folder: Path, policy: Path | None, on_note: OnNote) -> Case:
    """Return the case that a folder holds. Without a policy nothing in it is proved, which leaves leads.

    Raises:
        OperatingError: OVERLAP-04, it is not of two datasets; FILE-01; NOTE-nn, POLICY-nn, BUNDLE-nn, a bundle does
            not verify; EXPORT-nn or IMPORT-nn, a file of statements has a fault.
    """
    from glasslog.detection.overlap.case import Case
    from glasslog_lab.formats.logged import read_trusted

    trusted, files = None if policy is None else read_trusted(policy), list_files(folder)
    if trusted is None:
        on_note(f"nothing in {folder} is verified, as no --policy is given: what follows is a lead")
    stated = [one for path in files for one in _read_stated(path, trusted)]
    with as_operating():
        return Case(stated)


def list_files(folder: Path | None) -> list[Path]:
    """Return the files of a case; none where there is no case.

    Raises:
        OperatingError: FILE-01.
    """
    try:
        found = [] if folder is None else sorted(folder.iterdir())
    except OSError as error:
        raise cannot_read(folder, error, "name the folder with the case's bundles") from error
    return [one for one in found if one.is_file() and not one.name.startswith(".")]


def _read_stated(path: Path, policy: Policy | None) -> Iterator[Stated]:
    """Yield the statements of a file; none where it is another, such as the questions."""
    from glasslog.bundle.form import BUNDLE_BYTES_MAX, BUNDLE_HEADS
    from glasslog.detection.overlap.case import Stated, read_bundle
    from glasslog_reader.files import about_file

    with path.open("rb") as file:
        is_bundle = file.read(1) in BUNDLE_HEADS
    if policy is None or not is_bundle:
        yield from map(Stated, read_file(str(path)) or [])
        return
    data = read_small(path, BUNDLE_BYTES_MAX)
    with about_file(path):
        stated = read_bundle(data, policy)
    yield stated
