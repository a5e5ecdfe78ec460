"""Resolve an argument, either a digest or a model's location, to the digests that identify it in a log."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, NamedTuple

from glasslog.predicates.base import read_subjects
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, SEALED, STATEMENT, STEPS, TENSORS
from glasslog.predicates.files_digest import digest_files
from glasslog.predicates.model import DEFAULT_READING
from glasslog_api.arguments import OnProgress, StrPath
from glasslog_artifacts.files.file_roles import is_training_state
from glasslog_artifacts.files.locations import Location, as_location, is_url, mask_credentials
from glasslog_artifacts.model_layout import is_metadata
from glasslog_artifacts.progress_steps import READING_BYTES, count_steps
from glasslog_artifacts.weights.weight_variants import is_weights_file
from glasslog_host.errors import OperatingError, refuse

if TYPE_CHECKING:
    from glasslog_artifacts.weights.model_digests import ModelMeasurement

EARLIER_ROOT = f"{TENSORS} (reading 1)"
_ABBREVIATED = re.compile(r"[0-9a-fA-F]{8,31}…?")
_DIGEST = re.compile(r"(?:(?P<name>[A-Za-z0-9][A-Za-z0-9_.+-]*):)?(?P<hex>[0-9a-fA-F]{32,128})")
_LENGTHS = {
    **dict.fromkeys((TENSORS, RECORDS, ORDER, STEPS, HEAD, STATEMENT, SEALED), (32,)),
    **dict.fromkeys(("sha256", "sha512_256", "sha3_256", "blake3", "blake2s", "sm3"), (32,)),
    **dict.fromkeys(("sha512", "sha3_512", "blake2b"), (64,)),
    **dict.fromkeys(("sha384", "sha3_384"), (48,)),
    **dict.fromkeys(("sha224", "sha512_224", "sha3_224"), (28,)),
    **dict.fromkeys(("sha1", "ripemd160"), (20,)),
    **dict.fromkeys(("gitCommit", "gitTree", "gitBlob", "gitTag"), (20, 32)),
    "md5": (16,),
}
"""Digest lengths in bytes, by in-toto's and glasslog's algorithm names. Other names are not checked."""
_NAMES = {name.lower(): name for name in _LENGTHS}

Digests = Mapping[str, bytes]


def resolve_digests(sought: StrPath, on_progress: OnProgress | None = None) -> tuple[Digests, str | None]:
    """Return the digests of ``[ALGORITHM:]HEX`` or of the model at a location, and the algorithm if one is given.

    The digests are keyed by algorithm, or by ``any`` if it is unknown. If 0.1.0 or 0.2.0 gave the weights another root,
    a digest that finds those releases' attestations is included (K23).

    Raises:
        OperatingError: FILE-01 if it is neither a digest nor a file; FIND-07 for a wrong length; FILE-nn and others if
            the weights cannot be read.
    """
    text = os.fspath(sought)
    found = _DIGEST.fullmatch(text)
    if is_url(text) or Path(text).exists():
        return _list_search_digests(*_measure(text, on_progress)), None
    if _ABBREVIATED.fullmatch(text):
        step = "give the whole digest, which the JSON output has; the explorer's search also completes one"
        refuse("FILE-01", f"{text} is no file, and only the start of a digest", step)
    if found is None or len(found["hex"]) % 2:
        step = "give weights, or a hexadecimal digest such as sha256:1f2e...; or `glasslog log search --name NAME`"
        refuse("FILE-01", f"{text} is neither a file nor a digest", step)
    digest = bytes.fromhex(found["hex"])
    if found["name"] is None:
        return {"any": digest}, None
    name = _NAMES.get(found["name"].lower(), found["name"])
    lengths = _LENGTHS.get(name, (len(digest),))
    if len(digest) not in lengths:
        usual = " or ".join(map(str, lengths))
        refuse("FIND-07", f"{text} has {len(digest)} bytes, but {name} digests have {usual}")
    return {name: digest}, name


def _measure(text: str, on_progress: OnProgress | None) -> tuple[Location, ModelMeasurement]:
    from glasslog_artifacts.weights.model_identity import measure_identity

    location = as_location(text, weights_only=True)
    return location, measure_identity(location, report_reading(location, on_progress))


def _list_search_digests(location: Location, measured: ModelMeasurement) -> Digests:
    from glasslog_artifacts.weights.model_identity import name_digests

    others = {
        f"{TENSORS} (reading {number})": root
        for number, root in measured.other_roots.items()
        if root is not None and root != measured.content_root
    }
    if measured.earlier_root is None and not _lacks_version_2_root(measured):
        return name_digests(location, measured) | others
    if measured.earlier_root is not None and measured.earlier_covers_weights:
        return name_digests(location, measured) | others | {EARLIER_ROOT: measured.earlier_root}
    # An earlier version gave no root, or one of placeholders or a side file, which unrelated models share. Its
    # attestations are found by a file instead.
    largest = max(measured.files, key=lambda file: file.size).digest
    return largest if measured.content_root is None else largest | name_digests(location, measured) | others


def _lacks_version_2_root(measured: ModelMeasurement) -> bool:
    """Return whether only a later reading version gives a root, so that a log may know the model by its files."""
    return measured.content_root is not None and measured.reading > DEFAULT_READING


class WeightsIdentity(NamedTuple):
    """The digests under which a log may know some weights.

    ``digests`` are the content root, followed by the identities that other reading versions give (K23). For
    weights without a content root they are the files digest (VD1), and ``no_root`` is the error that says why.
    ``files`` are the SHA-256 digests of the weights files, by which a release of several models lists them.
    """

    digests: list[bytes]
    no_root: OperatingError | None = None
    files: tuple[bytes, ...] = ()


def read_model(sought: StrPath, on_progress: OnProgress | None = None) -> bytes:
    """Return the content root given directly or by a model's location.

    Raises:
        OperatingError: As ``identify_weights``; FIND-03 if the weights have no content root.
    """
    digests, no_root, _ = identify_weights(sought, on_progress)
    if no_root is not None:
        raise no_root
    return digests[0]


def identify_weights(sought: StrPath, on_progress: OnProgress | None = None) -> WeightsIdentity:
    """Identify the weights at a location, or return the digest that is given for them.

    Raises:
        OperatingError: As ``resolve_digests``; FIND-03 if the digest is of another kind.
    """
    text = os.fspath(sought)
    files: tuple[bytes, ...] = ()
    others: list[bytes | None] = []
    if is_url(text) or Path(text).exists():
        try:
            location, measured = _measure(text, on_progress)
        except OperatingError as error:
            if error.code != "MODEL-01":
                raise
            return _identify_files(text, error)  # several models, which one release may list
        if measured.content_root is None:
            shown = mask_credentials(text) if is_url(text) else text
            return _identify_files(text, OperatingError("FIND-03", f"{shown} has no content root: {measured.no_root}"))
        digests, files = _list_search_digests(location, measured), _list_weights_files(measured)
        others = [*measured.roots[1:], _digest_files(text)[0] if _lacks_version_2_root(measured) else None]
    else:
        digests = resolve_digests(sought)[0]
    root = digests.get(TENSORS, digests.get("any"))
    if root is None or len(root) != 32:
        refuse("FIND-03", f"{text} has no content root, only {', '.join(sorted(digests))}")
    return WeightsIdentity([root, *filter(None, [*others, digests.get(EARLIER_ROOT)])], files=files)


def _list_weights_files(measured: ModelMeasurement) -> tuple[bytes, ...]:
    """Return the digests of the weights files. Other files identify nothing, because unrelated models share them."""
    found = (
        file.sha256
        for file in measured.files
        if (file.tensors or is_weights_file(file.name)) and not is_training_state(file.name)
    )
    return tuple(dict.fromkeys(filter(None, found)))


def _identify_files(text: str, no_root: OperatingError) -> WeightsIdentity:
    digest, files = _digest_files(text)
    if digest is None:
        raise no_root
    return WeightsIdentity([digest], no_root, _list_weights_files(files))


def _digest_files(text: str) -> tuple[bytes | None, ModelMeasurement]:
    """Return the files digest, from the subjects that ``publish`` would give these files, and the files."""
    from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
    from glasslog_artifacts.weights.model_digests import measure

    files = measure(as_location(text), skip=is_metadata, as_files=True)
    statement, _ = make_model_attestation(make_model(files, name="model"), manifest=True)
    return digest_files(read_subjects(statement)), files


def read_digests(location: Location, on_progress: OnProgress | None = None) -> Digests:
    """Return the content root of the model at a location, and the file's own digest if it is one file.

    Raises:
        OperatingError: as ``glasslog_artifacts.weights.model_identity.list_digests``.
    """
    from glasslog_artifacts.weights.model_identity import list_digests

    return list_digests(location, report_reading(location, on_progress))


def report_reading(location: Location, on_progress: OnProgress | None) -> Callable[[int], None]:
    """Adapt ``on_progress`` to the thread-safe ``on_read`` callback that ``measure`` takes."""
    if on_progress is None:
        return lambda _count: None
    from glasslog_artifacts.files.file_listing import find_size
    from glasslog_artifacts.weights.model_listing import list_model
    from glasslog_artifacts.weights.reading_versions import newest_version

    total, lock = 0, Lock()
    with suppress(OperatingError, OSError):  # reading the model reports the error
        total = sum(map(find_size, list_model(location, newest_version(), follow=True).values()))
    advance = count_steps(on_progress, READING_BYTES, total)

    def on_read(count: int) -> None:
        with lock:
            advance(count)

    return on_read
