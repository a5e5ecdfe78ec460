"""Open the destination of ``publish --to``, copy a logged release there, and verify the copy."""

from __future__ import annotations

import os
from pathlib import Path

from glasslog.bundle.model_proof import PROOF_BYTES_MAX, ModelProof
from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog_api.arguments import OnNote, OnProgress, StrPath
from glasslog_api.publish.destinations.base import Destination, ReleaseCopy
from glasslog_api.publish.destinations.bucket import BucketDestination
from glasslog_api.publish.destinations.folder import FolderDestination
from glasslog_api.publish.destinations.hub import HubDestination
from glasslog_api.publish.request import PublishRequest
from glasslog_api.verify.files.file_comparison import compare
from glasslog_api.verify.files.model_files import ModelFiles
from glasslog_api.verify.search.proof_file import proof_name
from glasslog_artifacts.files.locations import Location, as_location, is_url, mask_credentials, resolve
from glasslog_artifacts.progress_steps import count_steps
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_host.errors import OperatingError, refuse

_COPYING = "copying"


def open_destination(where: StrPath, source: Location, on_note: OnNote) -> Destination:
    """Return the destination that a path or URL names, without changing it.

    Raises:
        OperatingError: PUBLISH-10 it cannot take the release; LOCATION-nn; EXTRA-01.
    """
    source.require_path("--to copies only local files")
    scheme = where.partition("://")[0].lower() if isinstance(where, str) and is_url(where) else "file"
    if scheme == "hf":
        return HubDestination(os.fspath(where), on_note)
    if scheme in ("s3", "s3a"):
        return BucketDestination(os.fspath(where))
    if scheme != "file" or not os.fspath(where):
        step = "give --to a folder, s3://BUCKET/PREFIX or hf://ORG/NAME"
        refuse("PUBLISH-10", f"a release cannot be copied to {mask_credentials(os.fspath(where))!r}", step)
    return FolderDestination(as_location(where).require_path("a folder is needed"), source)


def describe_copy(request: PublishRequest, measured: ModelMeasurement) -> ReleaseCopy:
    """Return the files of a release as a destination needs them."""
    return ReleaseCopy(
        title=f"{request.name}@{request.version}",
        files={file.name: file for file in measured.files},
        paths={name: Path(str(place)) for name, place in request.files.places.items()},
        proof_name=proof_name(request.location),
        is_folder=request.location.is_folder,
    )


def name_copy(where: str, release: ReleaseCopy) -> str:
    """Return the location of the model at a destination: the destination itself, or the single file in it."""
    return where if release.is_folder else f"{where}/{next(iter(release.files))}"


def deliver(
    destination: Destination, release: ReleaseCopy, released: LoggedRelease, proof: ModelProof, on_progress: OnProgress
) -> str:
    """Copy a release and its proof, read them back and compare them with the log; return the model's location.

    Raises:
        OperatingError: PUBLISH-11 the copy failed, or differs from the release.
    """
    data, size = proof.encode(), sum(file.size for file in release.files.values())
    logged = f"{release.title} is in the log, but"
    try:
        where = destination.write(release, data, count_steps(on_progress, _COPYING, size))
        copy = resolve(name_copy(where, release))
        differences = [reason.fact for reason in compare(ModelFiles(copy, on_progress), released, proof).differences]
        beside = copy if release.is_folder else resolve(f"{where}/{release.proof_name}")
        if beside.read_file(release.proof_name, PROOF_BYTES_MAX) != data:
            differences.append(f"{release.proof_name} is not the proof that was written")
    except OperatingError as error:
        fact = f"{logged} its copy is incomplete or unverified: {error.fact}"
        step = f"{error.next_step}. Running the same command again finishes the copy, and logs nothing twice"
        raise OperatingError("PUBLISH-11", fact, step) from error
    if differences:
        fact = f"{logged} its copy in {destination.text} does not verify: {'; '.join(differences[:3])}"
        refuse("PUBLISH-11", fact, "remove what differs from the destination, and run the same command again")
    return copy.text
