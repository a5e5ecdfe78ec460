"""Find the repositories and outside paths that a model's files make a loader fetch (specs/reference/verifying.md).

An allowlist must allow each reference too, so a false one stops an honest model. A field therefore counts only in the
files, and under the conditions, in which transformers, PEFT, sentence-transformers, timm or diffusers follow it.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, NamedTuple, cast
from urllib.parse import quote as escape

from glasslog_artifacts.hub.hub_addresses import REPOSITORY_NAME, find_hub_repository
from glasslog_host.text_files import quote

ABSOLUTE_PATH = re.compile(r"[/\\~]|[A-Za-z]:|\w+://")
_KERNEL = re.compile(r"(?:[^|]*\|)?(?P<repository>[^/:@|]+/[^/:@|]+)(?:@(?P<revision>[^/:|]*))?(?::[^/:]+)?(?:\|.*)?")
_KERNEL_KEYS = ("attn_implementation", "_attn_implementation", "_attn_implementation_internal")
_TIMM_SOURCE = re.compile(
    r"hf[-_]hub:(?P<repository>[^@]+)(?:@(?P<revision>.*))?|local-dir:(?P<path>.+)", re.IGNORECASE
)
# The program itself, the loaders' own packages, and a base's custom code, which is verified with that base.
_LIBRARY = re.compile(
    r"__main__|diffusers|lerobot|megatron|timm|torch(?:vision)?|(?:sentence_)?transformers(?:_modules)?"
)
_WITHOUT_WEIGHTS = re.compile(r"Tokenizer|Scheduler|Processor|FeatureExtractor|Guidance")
_SOURCE_PROMPTS = ("AVERAGE_SOURCE_TASKS", "EXACT_SOURCE_TASK", "ONLY_SOURCE_SHARED")
_ONEFORMER_CLASSES, _RAG_DATASET = "shi-labs/oneformer_demo", "wiki_dpr"  # the defaults of transformers
_FRONT_MATTER = re.compile(r"\s*---[\r\n](.*?)[\r\n]---[ \t]*(?:\r?\n|\Z)", re.DOTALL)  # as the Hub's client finds it
_PLAIN_PRIOR = re.compile(r"""^prior:[\s\['"-]*([^\s\]'",]+)""", re.MULTILINE)

type _Object = dict[str, object]


class LoaderReference(NamedTuple):
    """A repository or a path outside the model's folder that a loader fetches or opens.

    Attributes:
        file: The model's file that names it.
        field: The field, for messages.
        value: The repository or path as the loader receives it. It is first tried as a path, relative to the
            loader's working directory.
        address: ``hf://ORG/NAME[@REVISION]``, ``hf://datasets/…`` or ``hf://kernels/…`` if the value can name
            something on the Hub; None for a plain path or a URL.
        is_model: Whether the loader takes weights from it, and not only code, a tokenizer or configuration.
    """

    file: str
    field: str
    value: str
    address: str | None
    is_model: bool

    @property
    def sentence(self) -> str:
        """The reference in words, without a full stop."""
        revision = (self.address or "").partition("@")[2]
        what = quote(self.value) + (f" at revision {quote(revision)}" if revision else "")
        return f"{quote(self.file)} names {what} in {quote(self.field)}, which a loader reads"


def format_address(repository: str, revision: str | None) -> str:
    """Return the ``hf://`` address of a revision. The default branch is left out."""
    is_named = revision and revision != "main"
    return f"hf://{repository}" + (f"@{escape(revision or '', safe='', errors='replace')}" if is_named else "")


@dataclass(frozen=True, slots=True)
class _File:
    """A file of the model in the folder ``root``. Each method yields nothing for a value that names nothing outside."""

    name: str
    root: str

    def repository(
        self, field: str, value: object, revision: object = None, *, kind: str = "", is_model: bool = False
    ) -> Iterator[LoaderReference]:
        """Yield a value that the loader takes for a path if that exists, and otherwise for a repository."""
        if isinstance(value, str) and value:
            is_name = REPOSITORY_NAME.fullmatch(value) and find_hub_repository(f"hf://{value}") == value
            address = format_address(kind + value, revision if isinstance(revision, str) else None)
            yield LoaderReference(self.name, field, value, address if is_name else None, is_model)

    def path(self, field: str, value: object, *, is_model: bool = False) -> Iterator[LoaderReference]:
        """Yield a value that the loader opens as it is."""
        if isinstance(value, str) and value:
            yield LoaderReference(self.name, field, value, None, is_model)

    def member(self, field: str, value: object, *, is_model: bool = False) -> Iterator[LoaderReference]:
        """Yield a value that the loader joins to this file's folder, if the result is outside the model."""
        if isinstance(value, str) and (ABSOLUTE_PATH.match(value) or ".." in value):
            joined = posixpath.join(posixpath.dirname(self.name), value.replace("\\", "/"))
            if ABSOLUTE_PATH.match(value):
                yield from self.path(field, value, is_model=is_model)
            elif posixpath.normpath(joined).partition("/")[0] == "..":
                yield from self.path(field, posixpath.join(self.root, joined), is_model=is_model)

    def code(self, field: str, classes: object) -> Iterator[LoaderReference]:
        """Yield the places of classes that are written as ``[REPOSITORY--]MODULE.CLASS``."""
        for text in _list_texts(classes):
            repository, _, name = text.rpartition("--")
            yield from self.repository(field, repository)
            yield from self.member(field, f"{name.rpartition('.')[0]}.py")


def _as_object(value: object) -> _Object:
    return cast("_Object", value) if isinstance(value, dict) else {}


def _as_list(value: object) -> list[object]:
    return cast("list[object]", value) if isinstance(value, list) else []


def _list_values(value: object) -> list[object]:
    """Return a JSON value with all that it contains."""
    found = [value]
    for each in found:  # grows during the loop
        found += [*_as_object(each).values(), *_as_list(each)]
    return found


def _list_objects(value: object) -> list[_Object]:
    return list(filter(None, map(_as_object, _list_values(value))))


def _list_texts(value: object) -> list[str]:
    return [each for each in _list_values(value) if isinstance(each, str)]


# --- transformers and timm ---


def _read_model(file: _File, document: object) -> Iterator[LoaderReference]:
    top = _as_object(document)
    yield from file.code("auto_map", top.get("auto_map"))  # that of a sub-configuration is not followed
    for task in _as_object(top.get("custom_pipelines")).values():
        yield from file.code("custom_pipelines", _as_object(task).get("impl"))
    yield from _read_kernels(file, top)
    yield from _read_router(file, top if "structure" in top else None)  # a router's file may have this name
    if top.get("model_type") == "rag":
        yield from _read_retriever(file, top)
    # transformers also loads the configuration of a timm model, which has no model type.
    for part in _list_objects(top) if "model_type" in top or "pretrained_cfg" in top else ():
        yield from _read_backbone(file, part)


def _read_kernels(file: _File, document: object) -> Iterator[LoaderReference]:
    for part in _list_objects(document):
        for key in part.keys() & _KERNEL_KEYS:
            for found in filter(None, map(_KERNEL.fullmatch, _list_texts(part[key]))):
                revision = (found["revision"] or "").strip()
                yield from file.repository(key, found["repository"].strip(), revision, kind="kernels/")


def _read_backbone(file: _File, part: _Object) -> Iterator[LoaderReference]:
    # A name in timm's own registry, such as `resnet50`, is only an architecture.
    is_model = part.get("use_pretrained_backbone") is True  # transformers 4 then loads the weights too
    for key in ("architecture",) if part.get("backbone_config") is not None else ("architecture", "backbone"):
        name = part.get(key)
        if isinstance(name, str) and (found := _TIMM_SOURCE.fullmatch(name)):
            yield from file.repository(key, found["repository"], found["revision"], is_model=is_model)
            yield from file.path(key, found["path"], is_model=is_model)
        elif isinstance(name, str) and key == "backbone" and "/" in name and part.get("model_type") != "timm_backbone":
            yield from file.repository(key, name, is_model=is_model)
    yield from file.path("checkpoint_path", _as_object(part.get("model_args")).get("checkpoint_path"), is_model=True)


def _read_retriever(file: _File, top: _Object) -> Iterator[LoaderReference]:
    if top.get("index_name") == "legacy":
        yield from file.repository("index_path", top.get("index_path"))
        return
    yield from file.path("index_path", top.get("index_path"))
    if top.get("index_name") == "custom":
        yield from file.path("passages_path", top.get("passages_path"))
    else:
        dataset = top.get("dataset", _RAG_DATASET)
        yield from file.repository("dataset", dataset, top.get("dataset_revision"), kind="datasets/")


def _read_tokenizer(file: _File, document: object) -> Iterator[LoaderReference]:
    # transformers replaces the paths in `tokenizer_file`, `vocab_file` and the like with the model's own.
    top = _as_object(document)
    yield from file.code("auto_map", top.get("auto_map"))
    for name in _as_list(top.get("fast_tokenizer_files")):
        yield from file.member("fast_tokenizer_files", name)


def _read_processor(file: _File, document: object) -> Iterator[LoaderReference]:
    for part in _list_objects(document):
        yield from file.code("auto_map", part.get("auto_map"))
        key = "audio_tokenizer_name_or_path"
        yield from file.repository(key, part.get(key), is_model=True)
        if isinstance(classes := part.get("class_info_file"), str) and classes:
            repository = part.get("repo_path", _ONEFORMER_CLASSES)
            if not repository or ABSOLUTE_PATH.match(classes) or ".." in classes:
                yield from file.path("class_info_file", posixpath.join(str(repository or ""), classes))
            else:
                yield from file.repository("repo_path", repository, kind="datasets/")


def _read_index(file: _File, document: object) -> Iterator[LoaderReference]:
    shards = _as_object(_as_object(document).get("weight_map")).values()
    for shard in {each for each in shards if isinstance(each, str)}:
        yield from file.member("weight_map", shard, is_model=True)


# --- PEFT ---


def _read_adapter(file: _File, document: object) -> Iterator[LoaderReference]:
    # Prompt tuning's `tokenizer_name_or_path` is read only for training.
    top, key = _as_object(document), "base_model_name_or_path"
    yield from file.repository(key, top.get(key), top.get("revision"), is_model=True)
    yield from file.repository(key, top.get(key), is_model=True)  # transformers ignores the revision
    library = _as_object(top.get("auto_mapping")).get("parent_library")
    if top.get(key) and top.get("task_type") is None and not _LIBRARY.fullmatch(str(library).partition(".")[0]):
        yield from file.path("auto_mapping", library)
    if top.get("shadow_model") != "mirror":
        yield from file.repository("shadow_model", top.get("shadow_model"), is_model=True)
    for adapter in _as_object(top.get("adapters")).values() if top.get("peft_type") == "XLORA" else ():
        yield from file.repository("adapters", adapter, is_model=True)
    if top.get("prompt_tuning_init") in _SOURCE_PROMPTS:
        key = "prompt_tuning_init_state_dict_path"
        yield from file.path(key, top.get(key), is_model=True)


# --- sentence-transformers ---


def _read_modules(file: _File, document: object) -> Iterator[LoaderReference]:
    for module in map(_as_object, _as_list(document)):
        yield from file.code("type", module.get("type"))
        yield from file.member("path", module.get("path"), is_model=True)


def _read_router(file: _File, document: object) -> Iterator[LoaderReference]:
    for folder, name in _as_object(_as_object(document).get("types")).items():
        yield from file.code("types", name)
        yield from file.member("types", folder, is_model=True)


def _read_module(file: _File, document: object) -> Iterator[LoaderReference]:
    top = _as_object(document)
    yield from file.repository("tokenizer_name_or_path", top.get("tokenizer_name_or_path"))
    yield from file.code("tokenizer_class", top.get("tokenizer_class"))
    yield from _read_kernels(file, top)


# --- diffusers ---


def _read_pipeline(file: _File, document: object) -> Iterator[LoaderReference]:
    # A component is `[LIBRARY, CLASS]`, and in a modular pipeline has a third item that says where it is.
    for key, value in _as_object(document).items():
        padded: list[object] = [*_as_list(value), None, None, None]
        library, name, place = padded[:3]
        yield from file.member(key, f"{library}.py" if name else None)
        source = _as_object(place)
        field = "pretrained_model_name_or_path" if source.get("pretrained_model_name_or_path") else "repo"
        is_model = _WITHOUT_WEIGHTS.search(str(source.get("type_hint", name))) is None
        yield from file.repository(field, source.get(field), source.get("revision"), is_model=is_model)


def list_card_references(name: str, card: bytes) -> Iterator[LoaderReference]:
    """Yield the pipelines that diffusers connects to the pipeline with this model card."""
    found = _FRONT_MATTER.match(card.decode(errors="replace"))
    if found is not None and ("prior" in found[1] or "\\" in found[1]):  # a key may be written with escapes
        for prior in _list_priors(found[1]):
            yield from _File(name, "").repository("prior", prior, is_model=True)


def _list_priors(front_matter: str) -> list[object]:
    """Read the parser's nodes, so that aliases and merge keys are followed but never expanded."""
    try:
        import yaml
    except ImportError:  # then diffusers is not installed here either, but the files may be loaded elsewhere
        return _PLAIN_PRIOR.findall(front_matter)
    priors, waiting, seen = list[Any](), list[Any](), set[int]()
    with suppress(yaml.YAMLError, RecursionError, ValueError):  # the loader cannot parse it either
        waiting.append(cast("Any", yaml).compose(front_matter, yaml.SafeLoader))
    for node in waiting:  # grows during the loop
        if id(node) not in seen and isinstance(node, yaml.MappingNode):
            seen.add(id(node))
            for key, value in node.value:
                items = value.value if value.id == "sequence" else [value]
                priors += items if key.value == "prior" else ()
                waiting += items if key.tag.endswith(":merge") else ()
    return [node.value for node in priors if not node.tag.endswith(":null")]


_READERS: dict[str, Callable[[_File, object], Iterator[LoaderReference]]] = {
    r"(?:modular_)?config(?:\..*)?": _read_model,
    r"tokenizer_config": _read_tokenizer,
    r"(?:(?:video_)?preprocessor|processor|audio_tokenizer)_config": _read_processor,
    r".*\.index(?:\..*)?": _read_index,
    r"adapter_config": _read_adapter,
    r"modules": _read_modules,
    r"router_config": _read_router,
    r"(?:sentence_.*|wordembedding)_config": _read_module,
    r"(?:modular_)?model_index": _read_pipeline,
}


def list_references(name: str, document: object, root: str) -> Iterator[LoaderReference]:
    """Yield the references in the JSON file ``name`` of the model in the folder ``root``."""
    for pattern, read in _READERS.items():
        if re.fullmatch(rf"{pattern}\.json", posixpath.basename(name), re.IGNORECASE | re.DOTALL):
            yield from read(_File(name, root), document)
