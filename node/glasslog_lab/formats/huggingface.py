"""Import Hugging Face model cards, dataset cards and Git LFS pointers, and export model cards (M13).

A card is self-reported and never verified. A pointer's SHA-256 is verified if the file is available.
"""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from glasslog.predicates.licences import is_expression
from glasslog.predicates.model import Model
from glasslog_artifacts.files.locations import Where
from glasslog_artifacts.hub.hub_addresses import HUB_WEBSITE, REPOSITORY_NAME
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bom import drop_empty, hex_digests
from glasslog_lab.formats.file_digests import find_file
from glasslog_lab.formats.import_result import (
    DatasetFacts,
    EvaluationFacts,
    FileFact,
    Imported,
    ModelFacts,
    Original,
    Reference,
)
from glasslog_lab.formats.licences import note_unknown, read_card_licence
from glasslog_lab.formats.parsing import Cursor, format_decimal
from glasslog_lab.formats.safe_yaml import end_lines, load_yaml, split_front_matter
from glasslog_lab.strict_json import Json, refusal

_RELATIONS = ("finetune", "adapter", "merge", "quantized")
_POINTER_BYTES_MAX = 1024
_POINTER = re.compile(
    rb"version https://git-lfs\.github\.com/spec/v1\n(?:ext-[0-9]-\w+ sha256:[0-9a-f]{64}\n)*"
    rb"oid sha256:([0-9a-f]{64})\nsize ([0-9]{1,20})\n"
)
_EXPRESSION_MAX = 500  # characters of a licence in an attestation
_DECLARATION = re.compile(rb"^(?:license|base_model)\w*:.*\n(?:[ \t#-].*\n|\n)*", re.MULTILINE)
UNREADABLE_BASE = "(unreadable)"
"""Stands for a base model that a card declares in an unknown form, so that an allowlist does not pass over it."""


class DeclaredFacts(NamedTuple):
    """The licence and base models in a model card. ``problems`` say what could not be read, and is left out."""

    licence: str | None = None
    base_models: tuple[str, ...] = ()
    relation: str | None = None
    problems: tuple[str, ...] = ()


def read_declared(data: bytes) -> DeclaredFacts:
    """Read what a third party's model card declares. A malformed field is left out, and nothing is raised.

    A card does not say whether its several licences are alternatives, so all of them are taken to apply.
    """
    try:
        top = _load_declarations(data)
    except OperatingError as error:
        return DeclaredFacts(base_models=(UNREADABLE_BASE,) if b"base_model" in data else (), problems=(error.fact,))
    if not isinstance(top, dict):
        return DeclaredFacts(problems=() if top is None else ("its front matter has no fields",))
    problems = list[str]()
    licences, has_all_licences = _list_names(top.get("license"))
    names, _ = _list_names(top.get("license_name"))
    licence = read_card_licence(licences, names, " AND ")[0] if has_all_licences else None
    if licence is not None and (len(licence) > _EXPRESSION_MAX or not is_expression(licence)):
        licence = None
    if licence is None and (licences or not has_all_licences):
        problems.append("its licence cannot be identified")
    bases, has_all_bases = _list_names(top.get("base_model"))
    if not has_all_bases:
        problems.append("a value of base_model is not a name")
        bases.append(UNREADABLE_BASE)
    relation = next((name for name in _RELATIONS if name == top.get("base_model_relation")), None)
    return DeclaredFacts(licence, tuple(dict.fromkeys(bases)), relation if bases else None, tuple(problems))


def _load_declarations(data: bytes) -> Json:
    """Parse a card's front matter as leniently as the Hub: after blank lines, and whatever its other fields hold."""
    front, _ = split_front_matter(end_lines(data).lstrip(), "README.md")
    try:
        return load_yaml(front, "README.md") if front.strip() else None
    except OperatingError:
        if not (declarations := b"".join(_DECLARATION.findall(front))):
            raise
        return load_yaml(declarations, "README.md")


def _list_names(value: Json) -> tuple[list[str], bool]:
    """Return the strings of a field that holds one or a list, and whether it holds nothing else."""
    items = [item for item in (value if isinstance(value, list) else [value]) if item is not None]
    names = [item.strip() for item in items if isinstance(item, str)]
    return [name for name in names if name], len(names) == len(items)


def import_card(data: bytes, where: str) -> Imported:
    """Import a model card or a dataset card, distinguished by its front matter fields.

    Raises:
        OperatingError: IMPORT-02, IMPORT-03 or IMPORT-14 for bad YAML; IMPORT-05 for a field of the wrong type.
    """
    front, _ = split_front_matter(data, where)
    if not front.strip():
        raise refusal("IMPORT-05", where, "has no YAML front matter", "give a card that begins with ---")
    top = Cursor(where, load_yaml(front, where))
    unknown = note_unknown(_read_licence(top)[1], "license")
    imported = Imported(
        format="card",
        evidence=(Original.of(data, "text/markdown", where),),
        notes=unknown,
        unchecked=("everything: a card is what its author writes",),
    )
    if _is_of_dataset(top):
        return replace(imported, datasets=(_read_dataset(top, where),))
    model = _read_model(top, where)
    evaluations, skipped = _read_index(top, model)
    return replace(imported, models=(model,), evaluations=evaluations, notes=(*unknown, *skipped))


def import_pointer(data: bytes, where: str, files: Where | None = None) -> Imported:
    """Import a Git LFS pointer, and verify its target if ``files`` is that file or a folder containing it.

    Raises:
        OperatingError: IMPORT-05 for an invalid pointer; IMPORT-13 if no file matches; FILE-01 on a read error.
    """
    found = read_pointer(data)
    if found is None:
        raise refusal("IMPORT-05", where, "is not a Git LFS pointer")
    digest, size = found
    if files is not None:
        find_file(files, "sha256", digest, Path(where))
    name, digests = Path(where).name, {"sha256": digest}
    file = FileFact(name=name, digests=digests, size=size, is_rehashed=files is not None)
    return Imported(
        format="lfs",
        evidence=(Original.of(data, "text/plain", where),),
        models=(ModelFacts(name=name, files=(file,), digests=digests),),
        unchecked=() if files is not None else ("the file itself: it was not given",),
    )


def read_pointer(data: bytes) -> tuple[str, int] | None:
    """Return the SHA-256 and size in a Git LFS pointer, or None if the data is not a pointer."""
    found = _POINTER.fullmatch(data) if len(data) <= _POINTER_BYTES_MAX else None
    return None if found is None else (found[1].decode(), int(found[2]))


def write_card(model: Model, metrics: tuple[tuple[str, str, str], ...] = ()) -> bytes:
    """Return a Hugging Face model card; ``metrics`` lists evaluation results as (dataset, metric, value)."""
    shown = hex_digests(model.content_root.digest) if model.content_root is not None else {}
    results = [
        {
            "task": {"type": "other"},
            "dataset": {"name": dataset, "type": dataset},
            "metrics": [{"type": metric, "value": _number(value), "verified": False}],
        }
        for dataset, metric, value in metrics
    ]
    front = drop_empty(
        {
            "license": model.license.lower() if model.license is not None else None,
            "base_model": [base.name for base in model.base_model if base.name is not None],
            "base_model_relation": model.base_model_relation if model.base_model_relation in _RELATIONS else None,
            "model-index": [{"name": model.name, "results": results}] if results else None,
        }
    )
    # JSON is valid YAML, so strings need no YAML-specific quoting.
    lines = [f"{name}: {json.dumps(value, ensure_ascii=True)}" for name, value in front.items()]
    body = [
        f"# {model.name}",
        "",
        model.description or "",
        "",
        *(f"{name}: `{value}`" for name, value in shown.items()),
    ]
    return "\n".join(["---", *lines, "---", "", *body, ""]).encode()


def _number(value: str) -> float | str:
    """Return a decimal as a float if YAML 1.1 and 1.2 both read it back exactly, otherwise as a string."""
    number = float(value)
    return number if format_decimal(number) == format_decimal(value) and "e" not in repr(number) else value


def _is_of_dataset(top: Cursor) -> bool:
    fields = top.fields().keys()
    of_models = fields & {"base_model", "model-index", "library_name", "pipeline_tag", "base_model_relation"}
    of_datasets = fields & {
        "task_categories",
        "size_categories",
        "configs",
        "dataset_info",
        "annotations_creators",
        "source_datasets",
        "pretty_name",
        "multilinguality",
        "task_ids",
    }
    return bool(of_datasets) and not of_models


def _read_model(top: Cursor, where: str) -> ModelFacts:
    relation = top.get("base_model_relation")
    kind = relation.text() if relation is not None else None
    if relation is not None and kind not in _RELATIONS:
        raise relation.refuse(f"is not one of {', '.join(_RELATIONS)}")
    names = [item.text() for item in top.each("base_model")]
    index = next(iter(top.list("model-index")), None)
    name = (index.text_of("name") if index is not None else None) or Path(where).absolute().parent.name or "model"
    return ModelFacts(
        name=name,
        license=_read_licence(top)[0],
        base_models=tuple(_reference(item) for item in names),
        base_model_relation=kind,
        datasets=tuple(_reference(item.text(), "datasets/") for item in top.each("datasets")),
    )


def _read_dataset(top: Cursor, where: str) -> DatasetFacts:
    languages = tuple(item.text() for item in top.each("language"))
    sources = [item.text() for item in top.each("source_datasets")]
    name = top.text_of("pretty_name") or Path(where).absolute().parent.name or "dataset"
    return DatasetFacts(
        name=name,
        license=_read_licence(top)[0],
        languages=languages,
        derived_from=tuple(_reference(item, "datasets/") for item in sources if item not in {"original", "extended"}),
    )


def _read_index(top: Cursor, model: ModelFacts) -> tuple[tuple[EvaluationFacts, ...], tuple[str, ...]]:
    found, notes = list[EvaluationFacts](), list[str]()
    for entry in top.list("model-index"):
        for result in entry.list("results"):
            dataset, task = result.need("dataset"), result.get("task")
            for metric in result.list("metrics"):
                value = format_decimal(metric.need("value").value)
                if value is None:
                    notes.append(f"{metric.path}: the value is not a single number")
                    continue
                found.append(
                    EvaluationFacts(
                        model=Reference(name=entry.text_of("name") or model.name),
                        metric=metric.need("type").text(),
                        value=value,
                        dataset=Reference(name=dataset.text_of("name") or dataset.need("type").text()),
                        task=task.text_of("type") if task is not None else None,
                    )
                )
    return tuple(found), tuple(notes)


def _read_licence(top: Cursor) -> tuple[str | None, tuple[str, ...]]:
    """Return the card's SPDX expression (several licences are alternatives) and any unrecognised licences."""
    name = top.get("license_name")
    names, _ = _list_names(None if name is None else name.value)
    return read_card_licence([item.text() for item in top.each("license")], names, " OR ")


def _reference(name: str, folder: str = "") -> Reference:
    known = REPOSITORY_NAME.fullmatch(name) is not None
    return Reference(name=name, uri=f"{HUB_WEBSITE}{folder}{name}" if known and "/" in name else None)
