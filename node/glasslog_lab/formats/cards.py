"""Hugging Face cards and LFS pointers: what a repository's README and pointer files declare (M13).

A card is declared, never checked. A pointer's sha256 is a claim about a file that is compared where the file is here.
"""

from __future__ import annotations

import json
import re
from dataclasses import replace
from pathlib import Path

from glasslog.predicates.model import Model
from glasslog_lab.formats.bill import hex_digests, keep_stated
from glasslog_lab.formats.facts import (
    DatasetFacts,
    EvaluationFacts,
    FileFact,
    Imported,
    ModelFacts,
    Original,
    Reference,
)
from glasslog_lab.formats.licences import note_unknown, read_licence, read_licences
from glasslog_lab.formats.reading import Cursor, refusal, show_decimal
from glasslog_lab.formats.rehash import find_file
from glasslog_lab.formats.yaml_reading import load_yaml, split_front_matter
from glasslog_lab.locations import Where

_RELATIONS = ("finetune", "adapter", "merge", "quantized")
_POINTER_BYTES_MAX = 1024
_POINTER = re.compile(
    rb"version https://git-lfs\.github\.com/spec/v1\n(?:ext-[0-9]-\w+ sha256:[0-9a-f]{64}\n)*"
    rb"oid sha256:([0-9a-f]{64})\nsize ([0-9]{1,20})\n"
)
_REPOSITORY = re.compile(r"[A-Za-z0-9][\w.-]*(/[A-Za-z0-9][\w.-]*)?")
_HUB = "https://huggingface.co/"


def import_card(data: bytes, where: str) -> Imported:
    """Import a model or data set card; its own members tell which.

    Raises:
        OperatingError: IMPORT-02, IMPORT-03, IMPORT-14 its YAML; IMPORT-05 members of another type.
    """
    front, _ = split_front_matter(data, where)
    if not front.strip():
        raise refusal("IMPORT-05", where, "has no YAML front matter", "give a card that begins with ---")
    top = Cursor(where, load_yaml(front, where))
    unknown = note_unknown(_read_licence(top)[1], "license")
    imported = Imported(
        format="card", evidence=(Original.of(data, "text/markdown", where),), notes=unknown,
        unchecked=("everything: a card is what its author writes",),
    )  # fmt: skip
    if _is_of_dataset(top):
        return replace(imported, datasets=(_read_dataset(top, where),))
    model = _read_model(top, where)
    evaluations, passed_over = _read_index(top, model)
    return replace(imported, models=(model,), evaluations=evaluations, notes=(*unknown, *passed_over))


def import_pointer(data: bytes, where: str, files: Where | None = None) -> Imported:
    """Import an LFS pointer, and look for the file it stands for where that, or a folder that has it, is given.

    Raises:
        OperatingError: IMPORT-05 no pointer, IMPORT-13 the file is not there, FILE-01 it cannot be read.
    """
    found = read_pointer(data)
    if found is None:
        raise refusal("IMPORT-05", where, "is no LFS pointer")
    digest, size = found
    if files is not None:
        find_file(files, "sha256", digest, Path(where))
    name, digests = Path(where).name, {"sha256": digest}
    file = FileFact(name=name, digests=digests, size=size, is_rehashed=files is not None)
    return Imported(
        format="lfs", evidence=(Original.of(data, "text/plain", where),),
        models=(ModelFacts(name=name, files=(file,), digests=digests),),
        unchecked=() if files is not None else ("the file itself: it was not given",),
    )  # fmt: skip


def read_pointer(data: bytes) -> tuple[str, int] | None:
    """Return the sha256 and size an LFS pointer states, or None where the bytes are no pointer."""
    found = _POINTER.fullmatch(data) if len(data) <= _POINTER_BYTES_MAX else None
    return None if found is None else (found[1].decode(), int(found[2]))


def write_card(model: Model, metrics: tuple[tuple[str, str, str], ...] = ()) -> bytes:
    """Return a model card: front matter that the Hub reads, and who can check what.

    Args:
        model: what the predicate says.
        metrics: data set, metric, value of evaluations.
    """
    shown = hex_digests(model.content_root.digest) if model.content_root is not None else {}
    results = [
        {
            "task": {"type": "other"},
            "dataset": {"name": dataset, "type": dataset},
            "metrics": [{"type": metric, "value": _number(value), "verified": False}],
        }
        for dataset, metric, value in metrics
    ]
    front = keep_stated({
        "license": model.license.lower() if model.license is not None else None,
        "base_model": [one.name for one in model.base_model if one.name is not None],
        "base_model_relation": model.base_model_relation if model.base_model_relation in _RELATIONS else None,
        "model-index": [{"name": model.name, "results": results}] if results else None,
    })  # fmt: skip
    # A JSON text is a YAML value, so strings need no rules of their own.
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
    """Return a decimal as the number that says the same in YAML 1.1 and 1.2, as text where no double does."""
    number = float(value)
    return number if show_decimal(number) == show_decimal(value) and "e" not in repr(number) else value


def _is_of_dataset(top: Cursor) -> bool:
    members = top.members().keys()
    of_models = members & {"base_model", "model-index", "library_name", "pipeline_tag", "base_model_relation"}
    of_datasets = members & {
        "task_categories", "size_categories", "configs", "dataset_info", "annotations_creators", "source_datasets",
        "pretty_name", "multilinguality", "task_ids",
    }  # fmt: skip
    return bool(of_datasets) and not of_models


def _read_model(top: Cursor, where: str) -> ModelFacts:
    relation = top.get("base_model_relation")
    said = relation.text() if relation is not None else None
    if relation is not None and said not in _RELATIONS:
        raise relation.refuse(f"is none of {', '.join(_RELATIONS)}")
    names = [one.text() for one in top.each("base_model")]
    index = next(iter(top.list("model-index")), None)
    name = (index.text_of("name") if index is not None else None) or Path(where).absolute().parent.name or "model"
    return ModelFacts(
        name=name, license=_read_licence(top)[0], base_models=tuple(_reference(one) for one in names),
        base_model_relation=said, datasets=tuple(_reference(one.text(), "datasets/") for one in top.each("datasets")),
    )  # fmt: skip


def _read_dataset(top: Cursor, where: str) -> DatasetFacts:
    languages = tuple(one.text() for one in top.each("language"))
    sources = [one.text() for one in top.each("source_datasets")]
    name = top.text_of("pretty_name") or Path(where).absolute().parent.name or "dataset"
    return DatasetFacts(
        name=name, license=_read_licence(top)[0], languages=languages,
        derived_from=tuple(_reference(one, "datasets/") for one in sources if one not in {"original", "extended"}),
    )  # fmt: skip


def _read_index(top: Cursor, model: ModelFacts) -> tuple[tuple[EvaluationFacts, ...], tuple[str, ...]]:
    found, notes = list[EvaluationFacts](), list[str]()
    for entry in top.list("model-index"):
        for result in entry.list("results"):
            dataset, task = result.need("dataset"), result.get("task")
            for metric in result.list("metrics"):
                value = show_decimal(metric.need("value").value)
                if value is None:
                    notes.append(f"{metric.path}: its value is not one number")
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
    """Return the licence, of which several are a choice, and what it is called where it cannot be said.

    The Hub's ``other`` has its name and address beside it.
    """
    said = [one.text() for one in top.each("license")]
    if said == ["other"]:
        link, name = top.text_of("license_link"), top.text_of("license_name")
        is_known = link is not None and "://" in link and read_licence(link) is not None
        said = [one for one in ((link,) if is_known else (name, link)) if one is not None][:1] or said
    return read_licences(said, " OR ")


def _reference(name: str, folder: str = "") -> Reference:
    known = _REPOSITORY.fullmatch(name) is not None
    return Reference(name=name, uri=f"{_HUB}{folder}{name}" if known and "/" in name else None)
