"""Read which models a mergekit configuration merges.

mergekit copies the user's YAML into the merged folder as it was written, and users write anchors and merge keys, which
``load_yaml`` rejects. This module walks the parser's node graph instead, so it constructs nothing and expands no alias.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, cast

from glasslog_host.text_files import in_utf8
from glasslog_lab.strict_json import decode_utf8, refusal

if TYPE_CHECKING:
    import yaml

CONFIGURATIONS = ("mergekit_config.yml", "mergekit_moe_config.yml")
_BYTES_MAX = 1 << 20
_MODEL_KEYS = frozenset({"model", "base_model", "source_model"})
# The other keys hold parameters, prompts and the tokenizer's source, which contribute no weights.
_SECTION_KEYS = frozenset({"models", "slices", "sources", "experts", "shared_experts", "<<"})
_NULL_TAG = "tag:yaml.org,2002:null"


def list_merged_models(data: bytes, where: str) -> list[str]:
    """Return the models and LoRA adapters that a configuration merges, each as ``PATH[@REVISION]``.

    In a file with several documents, a stage's ``name`` stands for its result, and is left out.

    Raises:
        OperatingError: IMPORT-02 it is not YAML; IMPORT-03 it is too large; IMPORT-05 a model is in an unknown form.
    """
    import yaml

    if len(data) > _BYTES_MAX:
        raise refusal("IMPORT-03", where, f"has over {_BYTES_MAX} bytes of YAML")
    text = decode_utf8(in_utf8(data), where)
    try:
        documents = list(yaml.compose_all(text, Loader=yaml.SafeLoader))
    except (yaml.YAMLError, RecursionError) as error:
        raise refusal("IMPORT-02", where, "is not YAML") from error

    stages = set[str | None]()
    if len(documents) > 1:
        stages = {_read_text(dict(_list_fields(document)).get("name")) for document in documents}
    names = [name for reference in _find_references(documents) for name in _read_reference(reference, where)]
    models = [name for name in dict.fromkeys(names) if name not in stages]
    if not models:
        raise refusal("IMPORT-05", where, "names no model")
    return models


def _find_references(documents: list[yaml.Node]) -> Iterator[yaml.Node]:
    """Yield the value of each key that names a model. A node is visited once, however many aliases it has."""
    import yaml

    waiting = list(documents)
    seen = set[int]()
    for node in waiting:  # grows during the loop
        if id(node) in seen:
            continue
        seen.add(id(node))
        if isinstance(node, yaml.SequenceNode):
            waiting += node.value
        for key, value in _list_fields(node):
            if key in _SECTION_KEYS:
                waiting.append(value)
            elif key == "modules":  # its keys are the modules' names
                waiting += (module for _, module in _list_fields(value))
            elif key in _MODEL_KEYS and value.tag != _NULL_TAG and id(value) not in seen:
                seen.add(id(value))
                yield value


def _read_reference(node: yaml.Node, where: str) -> list[str]:
    """Return the parts of ``MODEL[+LORA]``, or of a mapping with ``model`` and ``lora``."""
    text = _read_text(node)
    if text is not None:
        return [part for part in text.split("+") if part]
    fields = dict(_list_fields(node))
    paths = [fields.get("model")]
    if "lora" in fields and fields["lora"].tag != _NULL_TAG:
        paths.append(fields["lora"])
    return [_read_path(path, where) for path in paths]


def _read_path(node: yaml.Node | None, where: str) -> str:
    """Return ``PATH[@REVISION]``, which may be written as a mapping with ``path`` and ``revision``."""
    fields = dict(_list_fields(node))
    path = _read_text(node) or _read_text(fields.get("path"))
    if not path:
        raise refusal("IMPORT-05", where, "has a model that is not a path or a name")
    revision = _read_text(fields.get("revision"))
    return f"{path}@{revision}" if revision else path


def _list_fields(node: yaml.Node | None) -> list[tuple[str | None, yaml.Node]]:
    import yaml

    if not isinstance(node, yaml.MappingNode):
        return []
    return [(_read_text(key), value) for key, value in node.value]


def _read_text(node: yaml.Node | None) -> str | None:
    import yaml

    if not isinstance(node, yaml.ScalarNode) or node.tag == _NULL_TAG:
        return None
    return cast("str", node.value)
