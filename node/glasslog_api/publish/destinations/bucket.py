"""Copy a release to a prefix of an S3 bucket."""

from __future__ import annotations

from contextlib import suppress

from glasslog_api.publish.destinations.base import ReleaseCopy, find_copied
from glasslog_artifacts.files.locations import Location, mask_credentials, resolve
from glasslog_artifacts.files.object_stores import connect
from glasslog_artifacts.model_layout import PROOF_NAME
from glasslog_artifacts.weights.model_files import Progress
from glasslog_host.errors import OperatingError, refuse


class BucketDestination:
    """A prefix that is empty, or has a part of the same release.

    Raises:
        OperatingError: PUBLISH-10 the URL names an object; LOCATION-nn; EXTRA-01.
    """

    def __init__(self, url: str) -> None:
        self.text, self._copied = mask_credentials(url).rstrip("/"), set[str]()
        self._existing: Location | None = None
        try:
            self._existing = resolve(url)
        except OperatingError as error:
            if error.code != "FILE-01":  # an unused prefix does not exist
                raise
        if self._existing is not None and not self._existing.is_folder:
            refuse("PUBLISH-10", f"{self.text} is an object, not a prefix", "give --to an unused prefix")
        self._store, self._path = connect(self.text, self.text)

    def check(self, release: ReleaseCopy) -> None:
        """Refuse a prefix with objects that are in the way."""
        if self._existing is not None:
            self._copied = find_copied(self._existing, release)

    def prepare(self) -> None:
        """Check the permission to write by starting an upload and aborting it, which leaves no object."""
        bucket, _, key = f"{self._path}/{PROOF_NAME}".partition("/")
        with self._store.explaining("write to"):
            upload = self._store.system.call_s3("create_multipart_upload", Bucket=bucket, Key=key)
            with suppress(PermissionError):  # aborting is a permission of its own, which the copy does not need
                self._store.system.call_s3(
                    "abort_multipart_upload", Bucket=bucket, Key=key, UploadId=upload["UploadId"]
                )

    def write(self, release: ReleaseCopy, proof: bytes, on_written: Progress) -> str:
        """Upload the missing files, and then the proof. S3 shows an object only when it is complete."""
        for name, file in release.files.items():
            if name not in self._copied:
                with self._store.explaining("write", name):
                    self._store.system.put_file(str(release.paths[name]), f"{self._path}/{name}")
            on_written(file.size)
        with self._store.explaining("write", release.proof_name):
            self._store.system.pipe_file(f"{self._path}/{release.proof_name}", proof)
        return self.text
