"""Compare a download with one release (specs/reference/verifying.md).

The promise is that a loader which opens a verified folder reads only verified bytes, and misses no released file that
it would have read. So a file passes only by its digest, never by what its name suggests that it is for.
"""

from __future__ import annotations

from dataclasses import replace

from glasslog.bundle.model_proof import ModelProof
from glasslog_api.verify.files.comparison import Match, Scope
from glasslog_api.verify.files.difference_causes import advise_for_cache
from glasslog_api.verify.files.folder_comparison import FolderComparison
from glasslog_api.verify.files.model_files import ModelFiles, list_attested, require_version
from glasslog_api.verify.search.evidence import Attested
from glasslog_host.errors import refuse

_EVERY_FILE = Scope()


def compare(files: ModelFiles, released: Attested, proof: ModelProof | None, scope: Scope = _EVERY_FILE) -> Match:
    """Compare a folder or a single file with a release or a pin.

    Raises:
        OperatingError: VERIFY-08 nothing to compare with, or an unknown reading version; as ``measure``.
    """
    match = _compare(files, released, proof, scope)
    return replace(match, differences=[advise_for_cache(files.location, each) for each in match.differences])


def _compare(files: ModelFiles, released: Attested, proof: ModelProof | None, scope: Scope) -> Match:
    version = require_version(released)
    if released.contents.content_root is not None and released.root is None:
        fact = f"the content root of {released.title} is malformed, or has an algorithm that is not known"
        refuse("VERIFY-08", fact, "upgrade glasslog, or ask its author to attest the model again")
    listed = list_attested(released.contents, proof) or {}
    if not files.location.is_folder and len(listed) > 1:
        from glasslog_api.verify.files.single_file_comparison import (
            SingleFileComparison,  # no folder's verdict rests on it
        )

        match = SingleFileComparison(files, released, proof, scope, listed, version).compare()
        if not scope.weights_only:
            return match
        if not match.differences:  # the same bytes have the same tensors, also in a variant
            return replace(match, files=None)
    if scope.weights_only:
        from glasslog_api.verify.files.weights_comparison import WeightsComparison  # no other verdict rests on it

        return WeightsComparison(files, released, proof, scope, listed, version).compare()
    return FolderComparison(files, released, proof, scope, listed, version).compare()
