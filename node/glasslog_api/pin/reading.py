"""Read a model's files, fingerprint and card into the fields of a pin. The digest cache is never used."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial
from hashlib import sha256
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.encoding.statement import encode_statement
from glasslog.errors import DecodeError
from glasslog.predicates.field_types import Resource
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.model import DEFAULT_READING
from glasslog.predicates.pin import Pin
from glasslog.predicates.schema import LIST_ITEMS_MAX
from glasslog.publishers.statements import INNER_BYTES_MAX
from glasslog_api.arguments import OnNote, OnProgress
from glasslog_api.parts.declared_parents import read_declarations
from glasslog_api.parts.model_cards import BASES_MAX, refer_to_bases
from glasslog_api.publish.main_weights import SEVERAL_MODELS, choose_main, find_without_main
from glasslog_api.publish.weights_choice import rank_weights
from glasslog_api.verify.files.model_files import cite_main, digest_manifest
from glasslog_artifacts.files.locations import Location, resolve
from glasslog_artifacts.progress_steps import READING_BYTES, count_steps
from glasslog_artifacts.weights.attestation import make_model, measure_to_attest
from glasslog_artifacts.weights.hashing.job import HashedFiles
from glasslog_artifacts.weights.manifest import MANIFEST_NAME, MANIFEST_TYPE, write_manifest
from glasslog_artifacts.weights.model_digests import ModelMeasurement, measure
from glasslog_artifacts.weights.readers.random_access import is_transient
from glasslog_artifacts.weights.reading_versions import list_versions
from glasslog_artifacts.weights.variant_roots import cite_variants
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.install_hints import advise_extra
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_api.parts.fingerprints import Fingerprinter

_UNREADABLE_FILE = ("FILE-01", "FILE-05", "LOCATION-", "EXTRA-")  # any other error is about a file's tensors
_TOO_LONG = ("STMT-01", "STMT-09")
_BY_FILES_ONLY = "A withdrawal of the same tensors in other files therefore does not reach it, nor the reverse."
_RESERVED_BYTES = 4_000  # for `similar` and `overrides`, so that the log's contents never decide on a manifest


class SelectedFiles:
    """The files to pin at a location, with their sizes. Any other file there is ignored. Each is read once.

    A path is a snapshot of the Hub's cache, which may not exist until its files are downloaded.
    """

    def __init__(
        self,
        place: Location | Path,
        sizes: Mapping[str, int],
        on_progress: OnProgress,
        on_note: OnNote,
        *,
        fingerprint: bool = False,
    ) -> None:
        self._place, self.sizes, self.on_progress, self.on_note = place, sizes, on_progress, on_note
        self._hashed: HashedFiles = {}
        self._fingerprinter: Fingerprinter | None = None
        if fingerprint and find_spec("numpy") is not None:
            from glasslog_api.parts import fingerprints

            self._fingerprinter = fingerprints.Fingerprinter(self._skips, follow=False)
        self._watchers = None if self._fingerprinter is None else self._fingerprinter.watchers

    @cached_property
    def location(self) -> Location:
        """Where the files are."""
        return resolve(self._place) if isinstance(self._place, Path) else self._place

    def close(self) -> None:
        """End the reading of the files."""
        if self._fingerprinter is not None:
            self._fingerprinter.close()

    def read_early(self, name: str) -> None:
        """Hash and sample a downloaded file while others are still being downloaded."""
        if not name.endswith(".safetensors"):  # the tensors of other formats can depend on further files
            return
        with suppress(OperatingError):  # such as a missing shard; `measure` reports what is still wrong later
            if self._fingerprinter is not None:
                self._fingerprinter.expect_file(name, self.location.require_path("it is a snapshot") / name)
            measure(self.location, skip=lambda other: other != name, hashed=self._hashed, watchers=self._watchers)

    def measure(self, main: str | None, earlier: Sequence[Pin]) -> tuple[ModelMeasurement, str | None]:
        """Return the digests, and the main weights file if the caller named one or there are several models.

        Raises:
            OperatingError: PIN-01 ``main`` is not among the files; as ``measure``.
        """
        if main is not None and main not in self.sizes:
            refuse("PIN-01", f"--main {quote(main)} is not among the files to pin", "check its name and --include")
        hashed, on_read = self._hashed, self._count(READING_BYTES)
        if hashed:
            on_read(sum(self.sizes.get(name, 0) for name in hashed))
        if self._fingerprinter is not None:
            self._fingerprinter.expect_model(self.location, main, rank_weights(self.sizes))

        def read(reading: int, chosen: str | None) -> ModelMeasurement:
            return measure_to_attest(
                self.location,
                reading=reading,
                skip=self._skips,
                main=chosen,
                on_read=on_read,
                hashed=hashed,
                watchers=self._watchers,
            )

        try:
            measured, main = self._choose_version(read, main, earlier)
        except OperatingError as error:
            if main is not None or error.code.startswith(_UNREADABLE_FILE):
                raise
            measured = measure(self.location, skip=self._skips, as_files=True, on_read=on_read, hashed=hashed)
            self.on_note(f"The pin has the files' digests, and no content root: {error.fact}. {_BY_FILES_ONLY}")
        for line in measured.list_notes():
            self.on_note(line)
        found = {file.name for file in measured.files}
        if not self.location.is_folder and len(found) > 1:
            refuse("PIN-01", f"{self.location} keeps its tensors in other files", "pin the folder that has them all")
        if found != set(self.sizes):
            refuse("FILE-05", f"the files of {self.location} changed while they were read")
        return measured, main

    def measure_files(self) -> ModelMeasurement:
        """Return the digests of the files, without reading tensors. Raises as ``measure``."""
        return measure(self.location, skip=self._skips, as_files=True, on_read=self._count(READING_BYTES))

    def _choose_version(
        self, read: Callable[[int, str | None], ModelMeasurement], main: str | None, earlier: Sequence[Pin]
    ) -> tuple[ModelMeasurement, str | None]:
        """Use the newest version that can read the files. A new reader's refusal must not cost a pin its root."""
        oldest, *later = list_versions()
        for version in reversed(later):
            try:
                return self._choose(read, version.number, main, earlier)
            except OperatingError as error:
                if main is not None or is_transient(error):
                    raise
                self.on_note(f"Reading version {version.number} was not used: {error.fact}.")
        return self._choose(read, oldest.number, main, earlier)

    def _choose(
        self,
        read: Callable[[int, str | None], ModelMeasurement],
        reading: int,
        main: str | None,
        earlier: Sequence[Pin],
    ) -> tuple[ModelMeasurement, str | None]:
        try:
            return read(reading, main), main
        except OperatingError as error:
            if error.code != SEVERAL_MODELS or main is not None:
                raise
            if (chosen := choose_main(partial(read, reading), self.sizes, earlier)) is None:
                raise
        measured, main, reason = chosen
        if (baseline := find_without_main(measured, partial(read, DEFAULT_READING, None))) is not None:
            return baseline, None
        self.on_note(f"There are several models. The main weights file is {quote(main)}, {reason}.")
        return measured, main

    def take_fingerprint(self, measured: ModelMeasurement, main: str | None) -> WeightFingerprint | None:
        """Return the fingerprint of the measured tensors; None, with a note, if they have none.

        Raises:
            OperatingError: FILE-05 the tensors changed; EXTRA-01.
        """
        if measured.content_root is None:
            return None
        if self._fingerprinter is None:
            step = f"{advise_extra('detect')}, or add --no-fingerprint"
            refuse("EXTRA-01", "fingerprints need NumPy, which is not installed", step)
        from glasslog_api.parts import fingerprints

        try:
            taken = self._fingerprinter.take(self.location, measured, main, self._count("fingerprinting"))
            attestation = fingerprints.attest_fingerprint(taken, "model", self.on_note)
        except fingerprints.TooFewMatricesError:
            self.on_note(f"The pin has no fingerprint: {fingerprints.TOO_FEW_MATRICES}.")
            return None
        except OperatingError as error:
            if error.code.startswith(_UNREADABLE_FILE):
                raise
            self.on_note(f"The pin has no fingerprint: {error.fact}.")
            return None
        return WeightFingerprint.read(attestation)

    def _skips(self, name: str) -> bool:
        return name not in self.sizes

    def _count(self, stage: str) -> Callable[[int], None]:
        return count_steps(self.on_progress, stage, sum(self.sizes.values()))


def add_files(pin: Pin, measured: ModelMeasurement, main: str | None) -> Pin:
    """Return a pin with the measured digests."""
    model = make_model(measured)
    return replace(
        pin,
        format=model.format,
        content_root=model.content_root,
        reading=model.reading,
        tensors=model.tensors,
        parameters=model.parameters,
        files=tuple(sorted(model.files, key=lambda file: file.name.encode())),
        evidence=(*(() if main is None else [cite_main(measured, main)]), *cite_variants(measured)),
    )


def add_card(
    pin: Pin, read: Callable[[str], bytes | None], rename: Callable[[str], str | None], on_note: OnNote
) -> Pin:
    """Return a pin with its card's claims. ``read`` gives a file, and ``rename`` is as for ``refer_to_bases``."""
    declared = read_declarations(read)
    for problem in declared.problems:
        on_note(f"The model card is not quoted completely: {problem}.")
    if len(declared.base_models) > BASES_MAX:
        on_note(f"The model card names {len(declared.base_models):,} base models. The first {BASES_MAX} are quoted.")
    return replace(
        pin,
        card_license=declared.licence,
        card_base_models=refer_to_bases(declared.base_models, rename, pin.source),
        card_base_model_relation=cast("Any", declared.relation),
    )


def fit_files(pin: Pin, on_note: OnNote, version_2_root: bytes | None = None) -> Pin:
    """Return a pin that fits into an attestation and a publisher's envelope, if need be with a manifest's digest."""
    try:
        if len(pin.files) <= LIST_ITEMS_MAX:
            size = len(encode_statement(pin.to_statement(version_2_root)))
            if size + _RESERVED_BYTES <= INNER_BYTES_MAX:
                return pin
    except DecodeError as error:
        if error.code not in _TOO_LONG:
            raise
    on_note(
        f"The {len(pin.files):,} files do not fit into one attestation, so the pin has the digest of their list, and "
        "only a complete download verifies. To pin fewer files, add --include."
    )
    if pin.content_root is None:
        on_note("These weights have no content root, so a withdrawal recognises them only if no file has changed.")
    digest = sha256(write_manifest(pin.files)).digest()
    manifest = Resource(name=MANIFEST_NAME, digest={"sha256": digest}, media_type=MANIFEST_TYPE)
    return replace(pin, files=(), manifest=manifest)


def list_digests(pin: Pin) -> dict[str, bytes | None]:
    """Return the SHA-256 of each file that a pin lists."""
    return {file.name: digest_of(file, "sha256") for file in pin.files}


def has_files(pin: Pin, measured: ModelMeasurement) -> bool:
    """Return whether a pin is of exactly the measured files."""
    if pin.manifest is not None:
        return digest_of(pin.manifest, "sha256") == digest_manifest(measured)
    return list_digests(pin) == {file.name: file.sha256 for file in measured.files}
