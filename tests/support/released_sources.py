"""The sources of an earlier release, taken from the checkout's history."""

import io
import subprocess
import tarfile

import pytest
from tar_archives import extract_archive

from support.paths import ROOT


def unpack_sources(release, folder):
    """Unpack a release's `protocol/` and `node/` into a folder and return it. Without that commit, skip the test."""
    archive = subprocess.run(
        ["git", "archive", release, "protocol", "node"], cwd=ROOT, capture_output=True, check=False
    )
    if archive.returncode:
        pytest.skip(f"this checkout lacks the commit {release}")
    with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as files:
        extract_archive(files, folder)
    return folder
