"""Parse untrusted YAML from model cards, MLflow and DVC with a restricted PyYAML safe loader (M4).

Anchors and aliases (which can expand without bound), tags, merge keys, multiple documents and deep nesting are
rejected. A plain scalar is a number or boolean only if YAML 1.1 and 1.2 agree, so the language ``no``, the date
2025-01-01 and the identifier 12e34 stay strings.
"""

from __future__ import annotations

import re
from collections.abc import Hashable
from functools import cache
from typing import TYPE_CHECKING, Any, cast

from glasslog_host.text_files import in_utf8
from glasslog_lab.strict_json import DEPTH_MAX, Json, check_tree, decode_utf8, read_number, refusal

if TYPE_CHECKING:
    import yaml

_YAML_BYTES_MAX = 1 << 20
_FRONT_END = re.compile(rb"^---[ \t]*$", re.MULTILINE)
# Plain scalars that YAML 1.1, YAML 1.2 and JSON all interpret alike; any other is a string.
_SCALARS = (
    ("null", re.compile(r"(?:null|Null|NULL|~|)\Z"), ["n", "N", "~", ""]),
    ("bool", re.compile(r"(?:true|True|TRUE|false|False|FALSE)\Z"), list("tTfF")),
    ("int", re.compile(r"[-+]?(?:0|[1-9][0-9]*)\Z"), list("-+0123456789")),
    ("float", re.compile(r"[-+]?[0-9]+\.[0-9]*(?:[eE][-+][0-9]+)?\Z"), list("-+0123456789")),
)


def load_yaml(data: bytes, where: str) -> Json:
    """Parse one YAML document.

    Raises:
        OperatingError: IMPORT-02 for invalid YAML or a duplicate key; IMPORT-03 if it is too large or deep; IMPORT-14
            for aliases, tags or merge keys.
    """
    import yaml

    if len(data) > _YAML_BYTES_MAX:
        raise refusal("IMPORT-03", where, f"has over {_YAML_BYTES_MAX} bytes of YAML")
    text = decode_utf8(in_utf8(data), where)
    try:
        loader = _make_loader()(text)
        loader.name = where
        value = cast("Json", loader.get_single_data())
    except yaml.YAMLError as error:
        problem = getattr(error, "problem", None) or str(error).splitlines()[0]
        line = getattr(getattr(error, "problem_mark", None), "line", None)
        place = "" if line is None else f" at line {line + 1}"
        raise refusal("IMPORT-02", where, f"is not YAML: {problem}{place}") from error
    except (RecursionError, ValueError) as error:
        raise refusal("IMPORT-02", where, f"is ambiguous YAML: {error}") from error
    check_tree(value, where)
    return value


def end_lines(data: bytes) -> bytes:
    """Convert text to UTF-8 with LF line endings."""
    return in_utf8(data).replace(b"\r\n", b"\n").replace(b"\r", b"\n")


def split_front_matter(data: bytes, where: str) -> tuple[bytes, bytes]:
    """Split a card into its YAML front matter (empty if absent) and its body.

    Raises:
        OperatingError: IMPORT-02 if the front matter is not terminated.
    """
    text = end_lines(data)
    begin = _FRONT_END.match(text)
    if begin is None:
        return b"", text
    end = _FRONT_END.search(text, begin.end() + 1, begin.end() + _YAML_BYTES_MAX)
    if end is None:
        raise refusal("IMPORT-02", where, "has YAML front matter that does not end with ---")
    return text[begin.end() + 1 : end.start()], text[end.end() :].lstrip(b"\n")


@cache
def _make_loader() -> type[yaml.SafeLoader]:
    """Build the loader class on first use, so that PyYAML is imported only when it is needed."""
    import yaml

    class Loader(yaml.SafeLoader):
        depth = 0

        def compose_node(self, parent: yaml.Node | None, index: yaml.Node | int | None) -> yaml.Node:
            event = cast("yaml.Event", cast("Any", self).peek_event())  # untyped in the stubs
            if isinstance(event, yaml.AliasEvent) or getattr(event, "anchor", None) is not None:
                raise refusal("IMPORT-14", self.name, "uses an anchor or alias, which can expand without bound")
            if getattr(event, "tag", None) not in (None, "!"):
                raise refusal("IMPORT-14", self.name, f"uses the tag {getattr(event, 'tag', '')[:60]}")
            self.depth += 1
            if self.depth > DEPTH_MAX:
                raise refusal("IMPORT-03", self.name, f"is nested deeper than {DEPTH_MAX}")
            node = super().compose_node(parent, index)
            self.depth -= 1
            return node

        def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Hashable, Any]:  # noqa: ARG002  PyYAML's signature
            seen = set[str]()
            for key, _ in node.value:
                if not isinstance(key, yaml.ScalarNode):
                    raise refusal("IMPORT-14", self.name, "has a mapping or a list as a key")
                if key.value == "<<":
                    raise refusal("IMPORT-14", self.name, "uses a merge key")
                if key.value in seen:
                    raise refusal("IMPORT-02", self.name, f"key {key.value[:60]!r} occurs twice in one mapping")
                seen.add(key.value)
            return {key.value: cast("Any", self).construct_object(value, deep=True) for key, value in node.value}

    prefix = "tag:yaml.org,2002:"
    Loader.yaml_implicit_resolvers = {}
    for name, pattern, first in _SCALARS:
        cast("Any", Loader).add_implicit_resolver(prefix + name, pattern, first)
    Loader.add_constructor(prefix + "int", _construct_number)
    Loader.add_constructor(prefix + "float", _construct_number)
    return Loader


def _construct_number(_: yaml.SafeLoader, node: yaml.ScalarNode) -> int | float:
    return read_number(node.value)
