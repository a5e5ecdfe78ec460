"""Read and write ``probabilities.safetensors``: the served model's likeliest tokens in the plan's texts (B2, B20).

The file has one row for each token of the texts after the first ``skipped``, up to the plan's ``places``. Its metadata
says what it was computed from. Checking that needs no optional package, so a prepared plan can be committed anywhere.
"""

from __future__ import annotations

import json
from hashlib import sha256
from importlib import import_module
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from glasslog_host.errors import refuse
from glasslog_host.install_hints import lacks_package
from glasslog_lab.detection.watermark.measurement_plan import FILE_BYTES_MAX, PROBABILITIES, TEXTS, TOKENIZER, Plan

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

CANDIDATES = 50  # tokens at each position
ROWS_MAX = FILE_BYTES_MAX // (8 * CANDIDATES) - 100  # the rest is room for the header
_METADATA = "glasslog"  # one field, because the library writes several in a random order
_LENGTH_BYTES = 8  # of the header's length, with which a safetensors file begins


class OwnerProbabilities(NamedTuple):
    """The likeliest tokens at each position, and their probabilities, which sum to 1 in each row."""

    tokens: NDArray[np.int32]
    probabilities: NDArray[np.float32]


def describe_inputs(plan: Plan) -> dict[str, str | int]:
    """Return all that decides which positions the file has, by its name in the plan."""
    return {
        TEXTS: plan.digests.get(TEXTS, b"").hex(),
        TOKENIZER: plan.digests[TOKENIZER].hex(),
        "skipped": plan.settings.skipped,
        "places": plan.settings.places,
    }


def encode_probabilities(rows: OwnerProbabilities, plan: Plan, model: str) -> bytes:
    """Serialize the rows that the model with this hexadecimal content root gave for a plan."""
    save = _import_safetensors().save
    checksum = sha256(_split_file(save(rows._asdict()))[1]).hexdigest()
    metadata = json.dumps({"version": 1, "model": model, "checksum": checksum, **describe_inputs(plan)})
    return bytes(save(rows._asdict(), {_METADATA: metadata}))


def _split_file(file: bytes) -> tuple[bytes, memoryview]:
    """Return the header of a safetensors file, and the data of its tensors."""
    end = _LENGTH_BYTES + int.from_bytes(file[:_LENGTH_BYTES], "little")
    return file[_LENGTH_BYTES:end], memoryview(file)[end:]


def check_prepared(plan: Plan) -> str:
    """Check that a plan has probabilities for its present files, and return the content root of their model.

    Raises:
        OperatingError: COINS-10.
    """
    if plan.probabilities is None:
        step = "ask the watermark's owner for the complete folder, in which `glasslog watermark init` wrote that file"
        refuse("COINS-10", f"{plan.folder} has no {PROBABILITIES}, which its weighting needs", step)
    header, data = _split_file(plan.probabilities)
    try:
        metadata = json.loads(json.loads(header)["__metadata__"][_METADATA])
        version, model = metadata["version"], str(metadata["model"])
    except ValueError, RecursionError, TypeError, LookupError:
        _refuse_file(plan, "is damaged, or was not written by `glasslog watermark init`")
    if version != 1:
        refuse("COINS-10", f"{plan.folder / PROBABILITIES} was written by a later release", "upgrade glasslog")
    if metadata.get("checksum") != sha256(data).hexdigest():
        _refuse_file(plan, "is damaged or truncated")
    changed = [name for name, value in describe_inputs(plan).items() if metadata.get(name) != value]
    if changed:
        _refuse_file(plan, f"was computed before a change of {' and '.join(changed)}")
    return model


def read_probabilities(plan: Plan, positions: int, vocabulary_size: int) -> OwnerProbabilities:
    """Parse and validate a plan's probabilities, which may come from an adversary.

    Raises:
        OperatingError: COINS-10; EXTRA-01 if the package `safetensors` is missing.
    """
    check_prepared(plan)
    library = _import_safetensors()
    try:
        rows = OwnerProbabilities(**library.load(plan.probabilities))
    except Exception:  # noqa: BLE001 - the library has no narrower error for an unknown type
        _refuse_file(plan, "is damaged")
    shape = (positions, min(CANDIDATES, vocabulary_size))
    if rows.tokens.shape != shape or rows.probabilities.shape != shape:
        _refuse_file(plan, f"does not have {shape[1]} tokens for each of the {positions:,} positions in {TEXTS}")
    if rows.tokens.dtype != "int32" or not ((rows.tokens >= 0) & (rows.tokens < vocabulary_size)).all():
        _refuse_file(plan, f"has tokens that {TOKENIZER} does not have")
    is_distribution = (rows.probabilities >= 0).all() and (abs(rows.probabilities.sum(axis=1) - 1) < 0.001).all()
    if rows.probabilities.dtype != "float32" or not is_distribution:
        _refuse_file(plan, "has rows that are not probabilities")
    return rows


def _refuse_file(plan: Plan, fact: str) -> NoReturn:
    step = (
        "restore the plan's files as they were when its key was made; or, for a plan without a key, delete "
        f"{PROBABILITIES} and run `glasslog watermark init` again"
    )
    refuse("COINS-10", f"{plan.folder / PROBABILITIES} {fact}", step)


def _import_safetensors() -> Any:  # noqa: ANN401 - an optional package
    try:
        return import_module("safetensors.numpy")
    except ImportError:
        raise lacks_package(PROBABILITIES, "safetensors") from None
