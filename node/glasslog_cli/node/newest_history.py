"""Choose the newest copy of a log, and check it against every known checkpoint (specs/protocol/storage.md, S17)."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from glasslog.bundle.model_proof import PROOF_NAME
from glasslog.consensus.effects import CosignIntent
from glasslog.cosigners import Cosigners
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import Genesis
from glasslog.trust.witness_protocol import format_request, read_size
from glasslog_cli.node.log_copies import is_public
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.last_checkpoint import locate_last_checkpoint, read_last_size
from glasslog_host.http.http_messages import NoResponseError
from glasslog_node.config import NodeConfig
from glasslog_reader.checkpoint_files import read_checkpoint
from glasslog_reader.seen_state import read_states
from glasslog_reader.sources import open_side
from glasslog_reader.witnessing.feeder import WitnessClient
from glasslog_store.backup import count_waiting
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.witness_config import WitnessSettings


@dataclass(frozen=True, slots=True)
class Source:
    """A copy, proof file or witness, and the signed checkpoint that it shows.

    Signatures are not checked: a checkpoint from after a key rotation must count even if no copy has the new keys.

    Attributes:
        name: Its path or URL, or the witness's name.
        note: Its signed checkpoint, if it has one.
        size: The number of leaves that it has, or None if it is not a copy of the log.
        waiting: The unfinalized entries in a full backup.
        advice: The next step if no copy reaches its checkpoint, instead of the usual one.
    """

    name: str
    note: bytes | None
    size: int | None = None
    waiting: int = 0
    advice: str | None = None


@dataclass(frozen=True, slots=True)
class WitnessAnswer:
    """A witness's signed checkpoint and the log size that it has reached; each is None if it did not tell."""

    name: str
    note: bytes | None
    size: int | None


def read_source(name: str) -> Source:
    """Read the checkpoint of a backup, mirror, URL, proof file or model's folder. Errors are those of ``open_side``."""
    if os.path.isfile(proof := Path(name, PROOF_NAME)):  # noqa: PTH113  raises nothing
        name = str(proof)
    with open_side(name) as side:
        note, size = side.note, None if side.source is None else side.source.size
    is_store = size is not None and not is_public(name)
    return Source(name, note, size, count_waiting(Path(name)) if is_store else 0)


def read_surviving(config: NodeConfig, log: Ledger, origin: str) -> list[Source]:
    """Read the checkpoints that a single validator keeps beside its store, and that ``verify`` saw on this machine.

    Errors are those of ``open_side``.
    """
    found = [read_source(str(path)) for path in config.witnessed.glob("*.note")]
    if read_last_size(config.data):
        last = locate_last_checkpoint(config.data)
        found.append(replace(read_source(str(last)), advice=_advise_giving_up(last)))
    keys = ([each.log_key or b"" for each in epoch.members.validators] for epoch in log.epochs())
    for path, state in read_states(origin, keys).items():
        if not state.checkpoint:
            continue
        note = state.checkpoint.encode()
        found.append(Source(f"the state of `verify` in {path}", note, advice=_advise_giving_up(path)))
    return found


def _advise_giving_up(checkpoint: Path) -> str:
    return (
        "add a newer copy. If none is left, and you are sure that no later proof or copy ever left this machine, "
        f"give up the later entries: {shlex.join(['rm', str(checkpoint)])}"
    )


def choose_newest(sources: Sequence[Source]) -> Source:
    """Return the longest copy. Among equals a backup is best, because it has certificates and unfinalized entries.

    Raises:
        OperatingError: STORE-11, there are only proof files.
    """
    copies = [source for source in sources if source.size is not None]
    if not copies:
        refuse("STORE-11", "a proof file or checkpoint does not contain the log", "add a backup or a mirror")
    return max(copies, key=lambda copy: (copy.size, not is_public(copy.name), copy.waiting))


def require_extended(log: Ledger, origin: str, copy: str, sources: Iterable[Source]) -> None:
    """Check that ``log``, which was built from ``copy``, extends the checkpoint of every source.

    Raises:
        OperatingError: STORE-12; NOTE-nn or CHECKPOINT-nn, a file is not a checkpoint.
    """
    for source in sources:
        if source.note is None:
            continue
        with as_operating():
            _, checkpoint = read_checkpoint(source.note, source.name)
        if checkpoint.origin != origin:
            fact = f"{source.name} belongs to the log {checkpoint.origin}, not to {origin}"
            refuse("STORE-12", fact, "give only copies and proofs of this log")
        _require_reached(log, copy, source.name, checkpoint.size, source.advice)
        if checkpoint.size and log.hash_reader(checkpoint.size).root() != checkpoint.root:
            fact = f"{copy} was not restored: {source.name} shows another history at log size {checkpoint.size}"
            step = "do not continue this log before you know why; `glasslog log compare` checks who signed both"
            refuse("STORE-12", fact, step)


def _require_reached(log: Ledger, copy: str, name: str, size: int, advice: str | None = None) -> None:
    if size > log.size:
        fact = f"{copy} was not restored: it ends at log size {log.size}, but {name} shows size {size}"
        refuse("STORE-12", f"{fact}, so continuing would fork the log", advice)


def ask_witnesses(log: Ledger, origin: str, witnesses: Mapping[str, WitnessSettings]) -> list[WitnessAnswer]:
    """Ask all witnesses at once what they have cosigned, without making any of them accept a new checkpoint."""
    published, answers = log.published(), dict[str, WitnessAnswer]()

    async def ask(name: str, settings: WitnessSettings) -> None:
        client = WitnessClient(settings.url, settings.monitoring_url)
        shown, size = await client.read_checkpoint(origin), None
        try:
            Checkpoint.parse(Note.parse(shown or b"").text)
        except ProtocolError:
            shown = None  # such as a proxy's error page
        if published is not None:  # a witness need not serve its checkpoint, or may serve a cached one
            size = await _ask_size(client, published.size, Note.parse(published.note))
        answers[name] = WitnessAnswer(f"the witness {name}", shown, size)

    async def ask_all() -> None:
        async with trio.open_nursery() as nursery:
            for name, settings in witnesses.items():
                nursery.start_soon(ask, name, settings)

    trio.run(ask_all)
    return [answers[name] for name in witnesses]


async def _ask_size(client: WitnessClient, size: int, note: Note) -> int | None:
    """Submit a checkpoint as if the witness had it already. It then confirms that, or answers with its own size."""
    with suppress(NoResponseError, ProtocolError):
        answer = await client.add_checkpoint(format_request(size, (), note))
        if answer.status in (200, 409):
            return size if answer.status == 200 else read_size(answer.body)
    return None


def require_witnessed_history(log: Ledger, origin: str, copy: str, answers: Sequence[WitnessAnswer]) -> None:
    """Check that no witness has cosigned more than ``log`` has, or another history. Raises as ``require_extended``."""
    require_extended(log, origin, copy, [Source(answer.name, answer.note) for answer in answers])
    for answer in answers:
        _require_reached(log, copy, answer.name, answer.size or 0)


def find_last_cosignature(log: Ledger, genesis: Genesis, notes: Iterable[bytes | None]) -> CosignIntent | None:
    """Return an intent for the log's current size, with the latest time at which its validator cosigned these notes."""
    cosigners = Cosigners(genesis.origin, genesis.network, log.epochs()[-1].members.validators)
    lines = [line for note in notes if note is not None for line in cosigners.read_note(note)]
    time = max((line.time for line in lines if cosigners.verify(line)), default=None)
    return None if time is None else CosignIntent(log.size, log.hash_reader(log.size).root(), time)
