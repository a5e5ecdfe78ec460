"""Choose the main weights file of a release or a pin that has several models."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress

from glasslog.predicates.base import Predicate
from glasslog.predicates.model import DEFAULT_READING
from glasslog_api.publish.weights_choice import is_loaded_by_default, rank_weights
from glasslog_api.verify.files.model_files import MAIN_FILE
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_host.errors import OperatingError

SEVERAL_MODELS, NO_MODEL = "MODEL-01", "MODEL-02"


def choose_main(
    read: Callable[[str], ModelMeasurement], sizes: Mapping[str, int], earlier: Iterable[Predicate]
) -> tuple[ModelMeasurement, str, str] | None:
    """Return the measurement, name and reason of the best main weights file; None if no file holds a model.

    ``read`` measures the files with a given main file. One that an ``earlier`` attestation names is preferred.
    """
    logged = [
        cited.name for each in earlier for cited in each.evidence if cited.annotations == MAIN_FILE and cited.name
    ]
    for main in dict.fromkeys(name for name in (*logged, *rank_weights(sizes)) if name in sizes):
        try:
            measured = read(main)
        except OperatingError as error:
            if error.code != NO_MODEL:
                raise
            continue
        reason = "the top-most, largest one; choose another with --main FILE"
        if main in logged:
            reason = "as already logged"
        elif is_loaded_by_default(main):
            reason = "which from_pretrained looks for; choose another with --main FILE"
        return measured, main, reason
    return None


def find_without_main(
    measured: ModelMeasurement, read_version_2: Callable[[], ModelMeasurement]
) -> ModelMeasurement | None:
    """Return version 2's measurement if it reaches the chosen root without a main file; otherwise None.

    Only a later reading version then sees several models. Naming a main file would change the statement for nothing.
    """
    if measured.reading == DEFAULT_READING and measured.content_root is not None:
        with suppress(OperatingError):  # version 2 sees several models too
            baseline = read_version_2()
            return baseline if baseline.content_root == measured.content_root else None
    return None
