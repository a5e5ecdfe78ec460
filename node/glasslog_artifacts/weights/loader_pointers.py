"""Find the paths in a model's configuration that make a loader open another file (specs/reference/verifying.md).

Verifying a configuration file's bytes says nothing about the file that it names. Loaders keep gaining such fields, so
every string in a configuration is checked for an ignored path, whatever its key.
"""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple, cast

from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.model_layout import SIGNATURE_NAME, is_metadata
from glasslog_artifacts.weights.loader_references import (
    ABSOLUTE_PATH,
    LoaderReference,
    list_card_references,
    list_references,
)
from glasslog_host.text_files import quote

CONFIGURATION_BYTES_MAX = 64 << 20
_CONFIGURATION = re.compile(r"(?:.*config.*|modules|.*model_index|.*\.index(?:\..*)?)\.json", re.IGNORECASE | re.DOTALL)
_WEIGHTS_KEY, _BASE_KEY, _CONFIGURATIONS_KEY = "transformers_weights", "base_model_name_or_path", "configuration_files"
_PATH_KEY = re.compile(r"(?:.*_)?(?:files?|path|dir|subfolder)|transformers_weights|weight_map", re.DOTALL)
_ORIGIN_KEYS = ("_name_or_path", "name_or_path")  # where a model was once loaded from; no loader opens it
_CODE_KEYS = ("auto_map", "custom_pipelines")
_KERNEL_KEYS = ("attn_implementation", "_attn_implementation")
_PIPELINE = "model_index.json"
_SHARD = re.compile(r"-\d+-of-\d+")
# Windows also opens a name with dots, spaces or a data stream after it, and under a short name such as GIT~1.
_WINDOWS_ENDING = re.compile(r"(?<=[^./ ])[. ]*+(?::[^/]*+)?(?=/|\Z)")
_SHORT_NAME = re.compile(r"[a-z0-9_-]{1,6}~[0-9]{1,6}(?:\.[a-z0-9]{1,3})?(?:/|\Z)")


class PointerProblem(NamedTuple):
    """A configuration ``file`` that makes a loader read what a verdict would not cover."""

    file: str
    fact: str


@dataclass(slots=True)
class Pointers:
    """What a model's configuration files point at.

    Attributes:
        problems: The pointers to ignored files, and to other weights than those of the content root.
        outward: A sentence for each pointer that leaves the release.
        references: Those of them that a loader is known to follow, sorted.
        targets: The relative paths that are named, whether or not they exist. Shards are left out.
    """

    problems: list[PointerProblem] = field(default_factory=list[PointerProblem])
    outward: list[str] = field(default_factory=list[str])
    references: list[LoaderReference] = field(default_factory=list[LoaderReference])
    targets: set[str] = field(default_factory=set[str])


class _Pointer(NamedTuple):
    """A string in a configuration file, with the keys that lead to it."""

    file: str
    keys: tuple[str, ...]
    value: str

    @property
    def key(self) -> str:
        return "weight_map" if self.keys[:1] == ("weight_map",) else "".join(self.keys[-1:])

    @property
    def is_path(self) -> bool:
        return self.key not in _ORIGIN_KEYS and _PATH_KEY.fullmatch(self.key) is not None

    def list_steps(self) -> list[str]:
        """Return each path that is looked up on the way to the target, relative to the model's folder."""
        steps = [posixpath.dirname(self.file)]
        for part in re.split(r"[/\\]", self.value):
            steps.append(posixpath.normpath(posixpath.join(steps[-1], part)))
        return steps[1:]

    def __str__(self) -> str:
        return f"{quote(self.file)} names {quote(self.value)} in {quote(self.keys[0] if self.keys else '')}"


def check_pointers(location: Location, names: Collection[str], model_files: Collection[str]) -> Pointers:
    """Return what the configuration among a folder's files ``names`` points at.

    ``model_files`` hold the tensors of the content root, and are empty if there is none.

    Raises:
        OperatingError: as ``Location.read_file``.
    """
    if not location.is_folder:
        return Pointers()
    root = location.text if location.path is None else location.path.as_posix()
    return read_pointers(lambda name: location.read_file(name, CONFIGURATION_BYTES_MAX), names, model_files, root)


def read_pointers(
    read: Callable[[str], bytes | None], names: Collection[str], model_files: Collection[str], root: str
) -> Pointers:
    """Do the same as ``check_pointers`` for the model at ``root``, whose files ``read`` returns."""
    found = Pointers()
    waiting = [name for name in names if _CONFIGURATION.fullmatch(name.rpartition("/")[2])]
    seen = set(waiting)
    while waiting:
        name = waiting.pop()
        pointers, references = _read_file(name, read(name), root, found)
        found.references += references
        followed = {reference.field for reference in references}  # a reference has a sentence of its own
        for pointer in pointers:
            sentence = _check_pointer(pointer, names, model_files, found)
            found.outward += [sentence] if sentence is not None and followed.isdisjoint(pointer.keys) else []
            if pointer.key == _CONFIGURATIONS_KEY and (target := pointer.list_steps()[-1]) in names:
                waiting += {target} - seen
                seen.add(target)
    cards = {name.lower().removesuffix(_PIPELINE) + "readme.md" for name in seen if name.lower().endswith(_PIPELINE)}
    for name in (name for name in names if name.lower() in cards):
        found.references += list_card_references(name, read(name) or b"")
    found.references = sorted(set(found.references), key=lambda each: each._replace(address=each.address or ""))
    found.outward += (reference.sentence for reference in found.references)
    found.problems, found.outward = sorted(set(found.problems)), sorted(set(found.outward))
    return found


def _read_file(name: str, data: bytes | None, root: str, found: Pointers) -> tuple[set[_Pointer], set[LoaderReference]]:
    try:
        document = json.loads(data or b"")
        strings, references = set(_list_strings(document, ())), set(list_references(name, document, root))
    except ValueError:
        return set(), set()  # a loader cannot parse it either
    except RecursionError:
        found.problems.append(PointerProblem(name, f"{quote(name)} is nested too deeply to check what it names"))
        return set(), set()
    if name.endswith(_PIPELINE):  # each key is a component's folder
        found.targets.update(posixpath.join(posixpath.dirname(name), keys[0]) for keys, _ in strings if keys)
    return {_Pointer(name, keys, text) for keys, text in strings}, references


def _list_strings(value: object, keys: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], str]]:
    if isinstance(value, str):
        yield keys, value
    elif isinstance(value, list):
        for item in cast("list[object]", value):
            yield from _list_strings(item, keys)
    elif isinstance(value, dict):
        for key, item in cast("dict[str, object]", value).items():
            yield from _list_strings(item, keys if keys == ("weight_map",) else (*keys[:1], key))


def _check_pointer(
    pointer: _Pointer, names: Collection[str], model_files: Collection[str], found: Pointers
) -> str | None:
    """Add a pointer's problem or target, and return a sentence if it leaves the release."""
    is_code = pointer.keys[:1] != () and pointer.keys[0] in _CODE_KEYS
    # A chat template or a label is text, even if it has slashes.
    if not pointer.is_path and (pointer.key in _ORIGIN_KEYS or re.search(r"\s|\A.{4096}", pointer.value)):
        return None
    steps = pointer.list_steps()
    is_outward = ABSOLUTE_PATH.match(pointer.value) is not None or any(step.split("/")[0] == ".." for step in steps)

    # A token or a label may be ".git", so under other keys only a path into an ignored folder counts.
    if any(_is_ignored(step, names) for step in (steps if pointer.is_path else steps[:-1])):
        fact = f"{pointer}, which is not part of a release and so is never verified"
        found.problems.append(PointerProblem(pointer.file, fact))
    elif pointer.key == _WEIGHTS_KEY:  # also in a sub-configuration, which some model classes load instead
        found.targets.add(steps[-1])
        if is_outward or not _is_model(pointer, names, model_files):
            fact = f"{pointer}, so transformers would not load the weights of the content root"
            found.problems.append(PointerProblem(pointer.file, fact))
    elif pointer.key == _BASE_KEY and pointer.value:
        found.targets.update(() if is_outward else steps)  # it may be a checkpoint in the release
        return f"{quote(pointer.file)} names the base model {quote(pointer.value)}"
    elif (is_code and ("--" in pointer.value or is_outward)) or (pointer.key in _KERNEL_KEYS and "/" in pointer.value):
        return f"{pointer}, which is code outside the release"
    elif is_outward and pointer.is_path:
        return f"{pointer}, which is outside the release"
    elif not is_outward and pointer.key != "weight_map":
        found.targets.add(steps[-1])
    return None


def _is_ignored(name: str, names: Collection[str]) -> bool:
    folded = _WINDOWS_ENDING.sub("", name.lower())  # macOS and Windows open a name in any case
    is_cache = folded.startswith((".cache/huggingface", ".huggingface"))
    is_short_name = _SHORT_NAME.match(folded.removeprefix(".cache/")) is not None
    return (
        is_metadata(folded)
        or is_metadata(f"{folded}/")
        or (
            (is_cache or is_short_name or folded == SIGNATURE_NAME)
            and not any(other == name or other.startswith(f"{name}/") for other in names)
        )
    )


def _is_model(pointer: _Pointer, names: Collection[str], model_files: Collection[str]) -> bool:
    """Return whether a weights pointer names the whole model of the content root, or else a released file."""
    folder, target = posixpath.dirname(pointer.file), pointer.list_steps()[-1]
    if not model_files or (folder and not any(name.startswith(f"{folder}/") for name in model_files)):
        return target in names  # such as a checkpoint's own configuration
    if target.endswith(".index.json"):  # transformers looks for the shards beside the configuration, not the index
        return target in model_files and posixpath.dirname(target) == folder
    return target in model_files and _SHARD.search(target) is None
