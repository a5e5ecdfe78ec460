"""Check that the models of a replay are the run's base, or named by its attestation (specs/protocol/custody.md, C10).

A teacher carries what it learned into the run. If the log does not name it, the run's datasets are not all of its data.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path

from glasslog_api.arguments import OnNote
from glasslog_artifacts.hub.hub_cache import find_hub_cache
from glasslog_artifacts.model_layout import PROOF_NAME, is_configuration
from glasslog_artifacts.weights.model_digests import ModelMeasurement, measure
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab.derivation.model_linking import link_start
from glasslog_lab.derivation.run_states import Run
from glasslog_lab.derivation.tensor_reader import Weights
from glasslog_lab.recorder.checkpoint_files import list_entries
from glasslog_lab.recorder.kit import HUB_FILE

_TEXTS = ".py", ".md", ".yaml", ".yml"
_NEXT = (
    "give each model's own folder to --base. The lab must name every model besides the base in the run's attestation,"
    " as with `glasslog record --teacher`"
)


def list_model_files(found: Iterable[tuple[str, Path]], models: Sequence[Path]) -> dict[Path, Path]:
    """Return the files of a replay that may hold weights, each with the supplied place or Hub snapshot that has it.

    ``found`` has the kits' inputs that are not data, each with the resolved path of its copy.
    """
    supplied = dict[Path, tuple[Path, Path]]()
    for place in models:
        for file in [place / name for name in list_entries(place)] if place.is_dir() else [place]:
            supplied.setdefault(file.resolve(), (file, place))
    files = dict[Path, Path]()
    for name, copy in sorted(found):
        file, place = supplied.get(copy, (copy, copy))
        if copy not in supplied and (hub := HUB_FILE.fullmatch(name)) is not None:
            file = find_hub_cache() / name[hub.start("repository") :]  # the copy itself has no suffix
            place = find_hub_cache() / hub["repository"] / "snapshots" / hub["commit"]
        if not (is_configuration(file.name) or file.suffix in _TEXTS or file.name == PROOF_NAME):
            files[file] = place
    return files


def are_models_named(
    run: Run, files: dict[Path, Path], list_named: Callable[[], Collection[bytes]], on_note: OnNote
) -> bool:
    """Return whether each file of ``list_model_files`` belongs to the run's initial weights or to a named model.

    ``list_named`` returns the content roots that the logged run cites. ``on_note`` receives the reason for a refusal.
    """

    @cache
    def read_accepted(place: Path) -> ModelMeasurement | None:
        with suppress(OperatingError):  # what cannot be read is no named model
            measured = measure(place, digests=["tensors"], follow=True)
            if not set(measured.roots).isdisjoint(named) or _is_start(run, Weights(place, measured)):
                return measured
        return None

    def is_accepted(file: Path, top: Path) -> bool:
        for place in _list_places(file, top):
            measured = read_accepted(place)
            if measured is not None and (place == file or file.relative_to(place).as_posix() in measured.model_files):
                return True
        return False

    named = list_named() if files else ()
    for file, top in files.items():
        if not is_accepted(file, top):
            fact = (
                f"the replay will not show which datasets the run used: it loads {quote(str(file)[-200:])}, which is"
                " neither the run's base nor a model that the logged run names"
            )
            on_note(str(OperatingError("REPLAY-11", fact, _NEXT)))
            return False
    return True


def _list_places(file: Path, top: Path) -> Iterator[Path]:
    """Yield the places whose model a file may belong to: its folders up to ``top``, and the file itself."""
    yield from (folder for folder in file.parents if folder.is_relative_to(top))
    yield file


def _is_start(run: Run, weights: Weights) -> bool:
    """Return whether the run's initial weights have all of these tensors, or derive from them as from a base."""
    contents = {tensor.content for tensor in weights.measured.tensors}
    if not contents:
        return False
    if run.first is not None and contents <= {tensor.content for tensor in run.first.tensors.tensors}:
        return True
    with suppress(OperatingError):
        link_start(run, weights)
        return True
    return False
