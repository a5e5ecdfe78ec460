"""Group a folder's files into models, joining shards, and choose the model that is meant (K8).

Shards are joined by an index file or by numbered names; so are the parts of a split GGUF and a folder's .npy files. Any
other file with model tensors is a model of its own. Models with the same content root are one model; otherwise nothing
is guessed.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from typing import NoReturn, cast

from glasslog.weights.tensors import Tensor, content_root
from glasslog_artifacts.file_names import UnicodeNames
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.model_layout import STANDARD_WEIGHTS
from glasslog_artifacts.weights.model_files import (
    HashedFile,
    HashedTensor,
)
from glasslog_artifacts.weights.readers.dispatch import Formats
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_artifacts.weights.readers.tensor_layout import (
    AVERAGES,
    BOOKKEEPING,
    TENSORS_MAX,
    WEIGHTS,
    Owner,
    is_below,
)
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import quote_word
from glasslog_host.text_files import on_one_line, quote

INDEX_SUFFIXES = (".safetensors.index.json", ".bin.index.json")
INDEX_BYTES_MAX = 32 << 20
_SHARD_SUFFIXES = (".safetensors", ".bin")
FILES_FORMAT = "files"  # the format of a model from which no tensors were read
_ARRAY = "npy"
_COPIES = frozenset({"hdf5", "msgpack"})  # TensorFlow and Flax copies that repositories keep next to PyTorch weights
_PART = re.compile(r"(?P<stem>.*)-(?P<number>\d{1,9})-of-(?P<count>\d{1,9})(?P<suffix>\.[^/]+)", re.DOTALL)
# Reading version 2 also knows model_1_of_2 and model.part1of2, unless the numbers count epochs, folds or the like.
_OTHER_PART = re.compile(
    r"(?P<stem>.*)(?<!\d)(?P<number>\d{1,9})[-_. ]?of[-_. ]?(?P<count>\d{1,9})(?P<suffix>(?:[-_][^/.]*)?\.[^/]+)",
    re.DOTALL | re.IGNORECASE,
)
_NOT_SHARDS = re.compile(
    r"(?:epoch|(?<![a-z])ep|step|iter|iteration|fold|seed|run|trial|round|stage|member|best|top)[-_.= ]?$",
    re.IGNORECASE,
)

type MatchShard = Callable[[str], re.Match[str] | None]


@dataclass(frozen=True)
class FoundModel:
    """The tensors of one model and the files that hold them; the first file names the model."""

    files: tuple[str, ...] = ()
    format: str = FILES_FORMAT
    tensors: tuple[Tensor, ...] = ()
    metadata: Mapping[str, str] = field(default_factory=dict[str, str])
    reason: str = ""  # why there are no tensors
    note: str = ""  # which files were chosen, if there were others


def find_main(location: Location, names: Container[str]) -> str | None:
    """Return the weights that ``from_pretrained`` loads from a Hub repository, which often has exports beside them."""
    return None if location.pin is None else next((name for name in STANDARD_WEIGHTS if name in names), None)


def is_index(name: str) -> bool:
    """Return whether a file name is that of a shard index."""
    return name.endswith(INDEX_SUFFIXES) and not name.rpartition("/")[2].startswith("._")


def read_index(name: str, window: Window) -> dict[str, str]:
    """Return a shard index's map from tensor name to file, with paths relative to the same base as ``name``.

    Raises:
        OperatingError: INDEX-01 not an index, INDEX-02 a shard outside its folder.
    """
    if window.size > INDEX_BYTES_MAX:
        refuse("INDEX-01", f"{name} has {window.size} bytes, at most {INDEX_BYTES_MAX} are read")
    data = window.read_at(0, window.size)
    if data.count(b"[") + data.count(b"{") > TENSORS_MAX:
        refuse("INDEX-01", f"{name} has too many JSON arrays and objects for a shard index")
    try:
        index: object = json.loads(data.decode("utf-8-sig"), object_pairs_hook=_build_map)
    except (ValueError, RecursionError) as error:
        fact = f"{name} is not JSON in UTF-8 with each key once: {type(error).__name__}"
        raise OperatingError("INDEX-01", fact) from error
    shards: object = cast("dict[str, object]", index).get("weight_map") if isinstance(index, dict) else None
    if not isinstance(shards, dict) or not shards:
        refuse("INDEX-01", f"{name} has no weight_map")
    folder = PurePosixPath(name).parent
    found = dict[str, str]()
    for tensor, file in cast("dict[str, object]", shards).items():
        if not isinstance(file, str) or not (is_below(file) and file.endswith(_SHARD_SUFFIXES)):
            refuse("INDEX-02", f"{name} places {quote(tensor)} in {quote(file)}, which is not a shard in its folder")
        found[tensor] = (folder / file).as_posix()
    return found


def _build_map(pairs: list[tuple[str, object]]) -> dict[str, object]:
    built = dict(pairs)
    if len(built) != len(pairs):
        raise ValueError("duplicate key")
    return built


def choose_model(path: Location, files: Sequence[HashedFile], main: str | None, match_shard: MatchShard) -> FoundModel:
    """Return the only model among the files, or the model in the file ``main``; an empty model if there is none.

    Raises:
        OperatingError: INDEX-03 to INDEX-05, WEIGHTS-14, WEIGHTS-43, MODEL-01 several models, MODEL-02 ``main`` holds
            no model, MODEL-10 several moving averages and no other weights.
    """
    found = list_models({file.name: file for file in files}, match_shard)
    if not found and (averages := _list_averages(files)):
        fact = f"{quote(str(path))} keeps several moving averages and no other weights"
        raise OperatingError("MODEL-10", fact, f"choose the model: --weights {quote_word(averages[0])}")
    if main is not None:
        found = [model for model in found if main in model.files]
        if not found:
            refuse("MODEL-02", f"{quote(main)} is not a file of {quote(str(path))} that holds a model's tensors")
    if len(found) > 1 and len({content_root(model.tensors) for model in found}) > 1:
        if main is None and (standard := find_main(path, {name for model in found for name in model.files})):
            return next(model for model in found if standard in model.files)
        refuse_several(path, found)
    return found[0] if found else FoundModel()


def refuse_several(path: Location, found: Sequence[FoundModel]) -> NoReturn:
    """Raise OperatingError MODEL-01 for models that differ."""
    names = ", ".join(quote(model.files[0]) for model in found[:4]) + (", ..." if len(found) > 4 else "")
    refuse("MODEL-01", f"{quote(str(path))} holds {len(found)} models that differ: {names}")


def set_aside(files: Sequence[HashedFile], main: str | None, formats: Formats) -> tuple[HashedFile, ...]:
    """Return the files, ignoring the tensors of those that cannot be the folder's model.

    Those are copies for other frameworks, which name the same tensors differently, and arrays next to a model in an
    unsupported format.
    """
    read = [file for file in files if file.format is not None]
    if not read:
        return tuple(files)
    has_arrays = any(_find_kind(file) == _ARRAY for file in read)
    aside = {_ARRAY} if has_arrays and any(formats.is_unread_model(file.name) for file in files) else set[str]()
    first = (file for file in read if _find_kind(file) not in _COPIES | aside and not file.hints.by_content)
    if any(entry.owner is Owner.MODEL for file in first for entry in file.tensors):
        aside |= _COPIES
    aside -= {_find_kind(file) for file in files if file.name == main}
    return tuple(replace(file, format=None, tensors=()) if _find_kind(file) in aside else file for file in files)


def _find_kind(file: HashedFile) -> str | None:
    """Return a file's format; .npy has its own, because several such files make one model."""
    return _ARRAY if file.format == "numpy" and file.name.lower().endswith(".npy") else file.format


def take_weights(files: Sequence[HashedFile], key: str) -> tuple[HashedFile, ...]:
    """Return the files with the checkpoint's tensors under ``key`` as the model, and all others as training state.

    Raises:
        OperatingError: MODEL-10 no file has tensors under the key.
    """
    taken = [_take_weights(file, key) for file in files]
    if all(changed is None for changed in taken):
        kept = _list_averages(files)
        fact = f"no file keeps weights under {quote(key)}"
        step = f"give --weights {quote_word(kept[0])}" if kept else "leave --weights out"
        raise OperatingError("MODEL-10", fact, step)
    return tuple(changed or file for changed, file in zip(taken, files, strict=True))


def _list_averages(files: Iterable[HashedFile]) -> list[str]:
    return sorted({name for file in files for name in file.metadata.get(AVERAGES, "").split("\n") if name})


def _take_weights(file: HashedFile, key: str) -> HashedFile | None:
    """Return a file with the tensors under ``key`` as its model; None if it has none there."""
    before, front = file.metadata.get(WEIGHTS, ""), f"{key}."
    arrays = tuple(name for name in file.hints.arrays if name.startswith(front))
    file = replace(file, hints=file.hints._replace(arrays=arrays))
    if f"{before}.".startswith(front):
        return file
    found, rest = list[HashedTensor](), list[HashedTensor]()
    for tensor, owner in ((entry.tensor, entry.owner) for entry in file.tensors):
        name = f"{before}.{tensor.name}" if owner is Owner.MODEL and before else tensor.name
        if name.startswith(front):
            found.append(HashedTensor(replace(tensor, name=name.removeprefix(front)), Owner.MODEL))
        else:
            rest.append(HashedTensor(replace(tensor, name=name), Owner.OPTIMIZER))
    return replace(file, tensors=(*found, *rest), metadata={**file.metadata, WEIGHTS: key}) if found else None


def describe_weights(metadata: Mapping[str, str]) -> str | None:
    """Describe in one line which of a checkpoint's sets of weights is the model; None if there was no choice."""
    averages, taken = metadata.get(AVERAGES, "").split("\n"), metadata.get(WEIGHTS, "")
    if averages == [""]:
        others = metadata.get(BOOKKEEPING)
        return others and f"treated as training state, and not in the content root: {on_one_line(others)}"
    if taken.partition(".")[0] in averages:
        return f"the model is the moving average that the checkpoint keeps under {quote(taken)}"
    where = f"what the checkpoint keeps under {quote(taken)}" if taken else "the rest of the checkpoint"
    return f"the model is {where}, not its moving average: for that, give --weights {quote_word(averages[0])}"


def name_optimizer(files: Iterable[HashedFile]) -> list[Tensor]:
    """Return the tensors that are not part of the model; duplicate names get their file's name as a prefix."""
    found = [(file.name, entry.tensor) for file in files for entry in file.tensors if entry.owner is Owner.OPTIMIZER]
    counts = Counter(tensor.name for _, tensor in found)
    return [
        tensor if counts[tensor.name] == 1 else replace(tensor, name=f"{name}:{tensor.name}") for name, tensor in found
    ]


def list_models(files: Mapping[str, HashedFile], match_shard: MatchShard) -> list[FoundModel]:
    """Return every model among the files; raises OperatingError as ``choose_model``."""
    found = [_join_shards(file.name, file.index, files) for file in files.values() if file.index is not None]
    read = [file for file in files.values() if file.format is not None]
    arrays = [file for file in read if _find_kind(file) == _ARRAY]
    if len(arrays) > 1:
        found.append(_join(arrays))
    taken = {name for model in found for name in model.files}
    shards = _group_shards((file for file in read if file.name not in taken), match_shard)
    taken |= {file.name for group in shards for file in group}
    found += [_join(group) for group in shards]
    found += [_join([file]) for file in read if file.name not in taken]
    return sorted((model for model in found if model.tensors), key=lambda model: model.files[0].encode())


def _join(files: Sequence[HashedFile], index: str | None = None) -> FoundModel:
    named = [*filter(None, [index]), *(file.name for file in files)]
    tensors = dict[str, Tensor]()
    for tensor in (entry.tensor for file in files for entry in file.tensors if entry.owner is Owner.MODEL):
        if tensor.name in tensors:
            refuse("WEIGHTS-14", f"{named[0]}: two of its files hold a tensor named {quote(tensor.name)}")
        tensors[tensor.name] = tensor
    return FoundModel(tuple(named), files[0].format or FILES_FORMAT, tuple(tensors.values()), files[0].metadata)


def _join_shards(name: str, index: Mapping[str, str], files: Mapping[str, HashedFile]) -> FoundModel:
    spellings = UnicodeNames(files)
    index = {tensor: spellings.find(shard) for tensor, shard in index.items()}
    shards = sorted(set(index.values()))
    for shard in shards:
        file = files.get(shard)
        if file is None or file.format is None:
            why = "is not there" if file is None else file.hints.unread or "holds no tensors"
            refuse("INDEX-03", f"{name} names {quote(shard)}, which {why}")
        for entry in file.tensors:
            if index.get(entry.tensor.name) != shard:
                refuse(
                    "INDEX-04", f"{name} does not map {quote(entry.tensor.name)} to {shard}, the shard that holds it"
                )
    joined = _join([files[shard] for shard in shards], name)
    if absent := min(index.keys() - {tensor.name for tensor in joined.tensors}, default=None):
        refuse("INDEX-04", f"{name} maps {quote(absent)} to {index[absent]}, which does not hold it")
    return joined


def match_shard_1(name: str) -> re.Match[str] | None:
    """Parse a shard name such as ``model-1-of-4.bin``; return None for any other name."""
    return _PART.fullmatch(name)


def match_shard_2(name: str) -> re.Match[str] | None:
    """Parse a numbered shard name in any of its usual spellings; return None for any other name."""
    if part := match_shard_1(name):
        return part
    part = _OTHER_PART.fullmatch(name)
    return part if part and int(part["number"]) <= int(part["count"]) and not _NOT_SHARDS.search(part["stem"]) else None


def name_shard_set(part: re.Match[str]) -> tuple[str, int, str]:
    """Return the parts of a shard name that all shards of one model share."""
    return part["stem"], int(part["count"]), part["suffix"]


def _group_shards(files: Iterable[HashedFile], match_shard: MatchShard) -> list[list[HashedFile]]:
    """Group files into models by their numbered names, each group in shard order.

    Raises:
        OperatingError: INDEX-05 a shard is missing, WEIGHTS-43 a GGUF part was renamed.
    """
    groups = dict[tuple[str, int, str], dict[int, HashedFile]]()
    for file in files:
        part, parts = match_shard(file.name), file.metadata.get("split.count", "1")
        is_part = file.format == "gguf" and parts not in {"0", "1"}
        if is_part and (part is None or parts != str(int(part["count"]))):
            refuse(
                "WEIGHTS-43", f"{file.name} is one of {parts} parts by its GGUF metadata, but its name says otherwise"
            )
        holds_model = any(entry.owner is Owner.MODEL for entry in file.tensors) and file.format not in {"numpy", "onnx"}
        if part and (is_part or holds_model):  # the first part of a GGUF may have no tensor
            groups.setdefault(name_shard_set(part), {})[int(part["number"])] = file
    for (_, count, _), shards in groups.items():
        first = min(1, *shards)  # some count from 0
        absent = next((number for number in range(first, first + count) if number not in shards), None)
        if absent is not None:
            there = next(iter(shards.values())).name
            part = cast("re.Match[str]", match_shard(there))
            name = f"{there[: part.start('number')]}{absent:0{len(part['number'])}}{there[part.end('number') :]}"
            refuse(
                "INDEX-05",
                f"{quote(name)} is missing: only {len(shards)} of the {count} shards of the model were found",
            )
    return [[shards[number] for number in sorted(shards)] for shards in groups.values()]
