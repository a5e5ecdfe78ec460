"""Read what a replayed command left behind, none of it trusted, and compare it with the journal (C18)."""

from __future__ import annotations

import json
import mmap
import stat
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from struct import pack

from glasslog.custody import Event, EventKind, Record, RunStart
from glasslog.custody.run_records import LOSS, ROWS
from glasslog.errors import ProtocolError
from glasslog.text.plurals import count_of
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_lab.recorder._replay_child import RESULT, TENSORS
from glasslog_lab.recorder.data_order import commit_batch, read_order
from glasslog_lab.recorder.digests import Memory, State, new_hasher, read_state
from glasslog_lab.recorder.journal import parse_journal
from glasslog_lab.recorder.replay.plan import Route, UnableError
from glasslog_lab.recorder.tensor_lists import read_states

_FILE_BYTES_MAX = 1 << 30
BATCH, ROW_COUNT, RANDOM_STATE = "batch", "number of rows", "random state"


@dataclass(frozen=True, slots=True)
class Result:
    """One replay of a route. ``optimizer`` has the roots before and after it; ``state`` is hashed from ``tensors``."""

    start: RunStart
    steps: tuple[Event, ...]
    optimizer: tuple[bytes | None, bytes | None]
    tensors: Mapping[str, Memory]
    state: State
    modules: tuple[str, ...]  # those that the command imported


def read_result(folder: Path, salt: bytes) -> Result:
    """Read a replay's folder, and commit to its batches with the original run's ``salt``; raises ``UnableError``."""
    try:
        for path in (folder, *folder.rglob("*")):  # a link could lead to the lab's own journal or weights
            if stat.S_IFMT(path.lstat().st_mode) not in (stat.S_IFREG, stat.S_IFDIR):
                raise UnableError("the replay left something other than plain files", str(path))
        value = json.loads(read_small(folder / RESULT, _FILE_BYTES_MAX))
        path = folder / Path(f"{value['run']}.journal").name
        journal = parse_journal(read_small(path, _FILE_BYTES_MAX), path.name)
        records = [*(data for _, segment in journal.segments for data in segment), *journal.open_records]
        opened = filter(None, (consumed.micro_batches for consumed in read_order(path)))
        salted = {commit_batch(journal.chain.start.salt, parts): commit_batch(salt, parts) for parts in opened}
        events = (event for data in records if (event := Record.decode(data).event).kind is EventKind.STEP)
        steps = tuple(replace(event, batch=salted.get(event.batch or b"")) for event in events)
        before, after = (None if root is None else bytes.fromhex(root) for root in value["optimizer"])
        with (folder / TENSORS).open("rb") as file:
            data, tensors = memoryview(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)), list[Memory]()
        for name, dtype, shape, size in value["tensors"]:
            tensors.append(Memory(name, dtype, tuple(shape), data[:size]))
            data = data[size:]
        named, modules = {tensor.name: tensor for tensor in tensors}, tuple(map(str, value["modules"]))
        return Result(journal.chain.start, steps, (before, after), named, read_state(tensors), modules)
    except (
        OperatingError,
        ProtocolError,
        OSError,
        ValueError,
        TypeError,
        LookupError,
        AttributeError,
        RuntimeError,
        ArithmeticError,
    ) as error:
        raise UnableError("the replay's results cannot be read", f"{type(error).__name__}: {error}") from error


def list_differences(route: Route, result: Result) -> Iterator[tuple[int, list[str]]]:
    """Yield each place of a route at which the replay differs from the journal, with what differs.

    Raises:
        UnableError: The replay did not record something that the journal has.
    """
    last = max(route.steps)
    if len(result.steps) != last:
        raise UnableError(f"the replay recorded {count_of(len(result.steps), 'step')} instead of {last:,}")
    for place, recorded in route.steps.items():
        replayed = result.steps[place - 1]
        facts = _list_facts(replayed)
        pairs = {name: (fact, facts.get(name)) for name, fact in _list_facts(recorded).items()}
        pairs["weights"] = recorded.params, replayed.params
        if place == last:
            pairs["weights"] = route.span.roots[route.span.last], result.state.root
            if (checkpoint := route.span.checkpoints.get(route.span.last)) and checkpoint.optimizer:
                pairs["optimizer state"] = checkpoint.optimizer, result.optimizer[1]
        pairs = {name: pair for name, pair in pairs.items() if pair[0] is not None}
        if missing := [name for name, (_, found) in pairs.items() if found is None]:
            raise UnableError(f"the replay did not record the {missing[0]} of step {recorded.step}")
        if different := [name for name, (wanted, found) in pairs.items() if wanted != found]:
            yield place, different


def _list_facts(event: Event) -> dict[str, bytes | None]:
    def bits(*names: str) -> bytes | None:
        return b"".join(pack(">d", event.values[name]) for name in names if name in event.values) or None

    rates = sorted(name for name in event.values if name.startswith("lr/"))
    return {
        BATCH: event.batch,
        ROW_COUNT: bits(ROWS),
        RANDOM_STATE: event.rng,
        "loss": bits(LOSS),
        "learning rate": bits(*rates),
        "gradients": event.gradients,
        "optimizer state": event.optimizer,
    }


def measure_deviation(result: Result, journal_path: Path, root: bytes, checkpoint: Sequence[Path]) -> float:
    """Return the largest absolute difference between a replay's weights and the recorded state ``root``.

    That state's tensors are found in the files ``checkpoint`` by their digests, because an adapter's are renamed.

    Raises:
        UnableError: A tensor that differs is not in the checkpoint, or is not a finite number in both.
        OperatingError: The checkpoint or the tensor lists cannot be read.
    """
    import numpy as np

    from glasslog_artifacts.weights.dequantize import PACKINGS, read_numbers
    from glasslog_artifacts.weights.tensor_access import StoredTensor, find_tensors

    recorded = next((state.tensors for state in read_states(journal_path) if state.root == root), None)
    if recorded is None:
        raise UnableError("the list of the recorded tensors is missing", "ask the lab for the journal's .states folder")
    stored, largest = dict[bytes, StoredTensor](), 0.0
    for path in sorted(path for path in checkpoint if path.suffix == ".safetensors"):
        for found in find_tensors(path).values():
            hasher = new_hasher()
            for piece in found.read_bytes():
                hasher.update(piece)
            stored[hasher.digest()] = found
    for tensor in recorded:
        own = result.tensors.get(tensor.name)
        if own is None or (own.dtype, own.shape, len(result.tensors)) != (tensor.dtype, tensor.shape, len(recorded)):
            raise UnableError("the replay ended with other tensors than the run", tensor.name)
        if result.state.contents[tensor.name.encode()] == tensor.content:
            continue
        if tensor.content not in stored or tensor.dtype not in PACKINGS:
            raise UnableError("a tensor that differs cannot be compared with the checkpoint", tensor.name)
        pair = memoryview(own.data), b"".join(stored[tensor.content].read_bytes())
        first, second = (read_numbers(np.frombuffer(data, np.uint8), tensor.dtype) for data in pair)
        if not np.isfinite(difference := float(np.abs(first.astype(np.float64) - second).max())):
            raise UnableError("a tensor that differs has values that are not finite", tensor.name)
        largest = max(largest, difference)
    return largest
