"""Hash the selected files of a release, and check that a loader reads only those."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from importlib.util import find_spec

from glasslog.predicates.model import DEFAULT_READING
from glasslog_api.publish.main_weights import NO_MODEL, SEVERAL_MODELS, choose_main, find_without_main
from glasslog_api.publish.own_entries import LoggedVersion
from glasslog_api.publish.request import PublishRequest
from glasslog_api.publish.weights_choice import rank_weights
from glasslog_artifacts.files.file_listing import find_size
from glasslog_artifacts.weights.attestation import measure_to_attest
from glasslog_artifacts.weights.hashing.job import HashedFiles
from glasslog_artifacts.weights.loader_pointers import check_pointers
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_artifacts.weights.reading_versions import find_attested_version
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import quote_word
from glasslog_host.text_files import quote

_NAMES_ABSENT_FILE = ("INDEX-03", "INDEX-05", "WEIGHTS-52", NO_MODEL)


def measure_release(
    request: PublishRequest, history: Sequence[LoggedVersion]
) -> tuple[ModelMeasurement, PublishRequest]:
    """Return the release's digests, and the request with the fingerprint's samples and the chosen main weights file.

    Raises:
        OperatingError: PUBLISH-01 the model needs a file that is not released; as ``measure``.
    """
    if not request.fingerprint or find_spec("numpy") is None:  # a model without tensors needs no NumPy
        return _measure_checked(request, history)
    from glasslog_api.parts.fingerprints import Fingerprinter

    with closing(Fingerprinter(request.files.skips, follow=request.files.follow_links)) as fingerprinter:
        fingerprinter.expect_model(request.location, request.main, rank_weights(_list_sizes(request)))
        return _measure_checked(replace(request, fingerprinter=fingerprinter), history)


def _list_sizes(request: PublishRequest) -> dict[str, int]:
    return {name: find_size(place) for name, place in request.files.places.items()}


def _measure_checked(
    request: PublishRequest, history: Sequence[LoggedVersion]
) -> tuple[ModelMeasurement, PublishRequest]:
    location = request.location
    hashed: HashedFiles = {}  # choosing another main file reads nothing again
    try:
        measured, main = _measure(request, _find_logged_reading(history), request.main, hashed), request.main
    except OperatingError as error:
        if error.code != SEVERAL_MODELS or request.main is not None:
            raise
        measured, main = _choose_main(request, history, error, hashed)
    if not location.is_folder and len(measured.files) > 1:
        refuse("PUBLISH-01", f"{location} keeps its tensors in other files", "publish the folder that has them all")
    for line in measured.list_notes():
        request.on_note(line)
    _check_pointers(request, measured)
    return measured, replace(request, main=main)


def _measure(request: PublishRequest, reading: int | None, main: str | None, hashed: HashedFiles) -> ModelMeasurement:
    location, files = request.location, request.files
    try:
        on_read = request.count_bytes(location)
        return measure_to_attest(
            location,
            reading=reading,
            skip=files.skips,
            follow=files.follow_links,
            main=main,
            on_read=on_read,
            hashed=hashed,
            watchers=None if request.fingerprinter is None else request.fingerprinter.watchers,
        )
    except OperatingError as error:
        needed = [name for name in files.left_out if quote(name) in error.fact]
        if error.code not in _NAMES_ABSENT_FILE or not needed:
            raise
        fact = f"the model needs {quote(needed[0])}, which is left out of the release"
        raise OperatingError("PUBLISH-01", fact, "release all files of a model, or exclude them all") from error


def _find_logged_reading(history: Sequence[LoggedVersion]) -> int | None:
    """Return the reading version of the release that is being repeated, so that an upgrade does not change its root."""
    standing = (each.released.contents for each in reversed(history) if not each.reasons)
    version = next((find_attested_version(model.reading) for model in standing), None)
    return None if version is None else version.number


def _choose_main(
    request: PublishRequest, history: Sequence[LoggedVersion], several: OperatingError, hashed: HashedFiles
) -> tuple[ModelMeasurement, str | None]:
    """Measure a folder with several models. A repeated publication keeps the main file that is already logged."""
    models = [each.released.model.predicate for each in history if not each.reasons]
    reading = _find_logged_reading(history)
    chosen = choose_main(lambda main: _measure(request, reading, main, hashed), _list_sizes(request), models)
    if chosen is None:
        raise several
    measured, main, reason = chosen
    if (baseline := find_without_main(measured, lambda: _measure(request, DEFAULT_READING, None, hashed))) is not None:
        return baseline, None
    request.on_note(f"The release has several models. Its main weights file is {quote(main)}, {reason}.")
    return measured, main


def _check_pointers(request: PublishRequest, measured: ModelMeasurement) -> None:
    """Refuse a configuration that points a loader at a file that is not released, or at other weights."""
    pointers = check_pointers(request.location, [file.name for file in measured.files], measured.model_files)
    modules = {f"{target.rpartition('.')[0]}.py" for target in pointers.targets}  # auto_map has MODULE.CLASS
    for name in request.files.left_out:
        if name in pointers.targets or name in modules:
            fact = f"the model's configuration names {quote(name)}, which is left out of the release"
            refuse(
                "PUBLISH-01", fact, f"keep it with --exclude {quote_word(f'!/{name}')}, or correct the configuration"
            )
    for problem in pointers.problems:
        step = f"correct {quote(problem.file)}; if it names the intended weights, give them with --main"
        refuse("PUBLISH-01", problem.fact, step)
    for sentence in pointers.outward:
        request.on_note(f"The release does not cover all that a loader reads: {sentence}.")
