"""Offering each new checkpoint to every witness, and serving what a quorum of them cosigned (specs/witnessing.md).

Each witness has a task of its own: one that is slow or down delays none of the others, nor the log (N1). What a witness
cosigned is durable before it counts.
"""

from __future__ import annotations

import random
import time
from collections import OrderedDict
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from pathlib import Path

import structlog
import trio

from glasslog.checkpoint import Checkpoint
from glasslog.errors import ProtocolError
from glasslog.note import NOTE_BYTES_MAX, Note, NoteLine
from glasslog.witnessing import ANSWER_BYTES_MAX, add_cosignatures, format_request, read_cosignatures, read_size
from glasslog_host.errors import ForkedError, OperatingError, refuse
from glasslog_host.log_folder import LogFolder
from glasslog_host.web import Answer, UnansweredError, ask
from glasslog_reader.witnessing.published import Growth, Log, list_silent, prove_growth, read_note
from glasslog_store.witness_config import Witnessing, WitnessSettings

ANSWER_SECONDS_MAX = 15.0
RETRY_SECONDS_MAX = 3_600.0
_HEADERS = {
    "user-agent": "glasslog-witness-feed",
    "accept-encoding": "identity",
    "content-type": "text/plain; charset=utf-8",
}
CONFLICTS_MAX = 4  # sizes tried for one checkpoint, where others feed the same witness
RENEWED_SECONDS = 3_600.0  # an idle log's checkpoint is cosigned anew: it says that this was the largest then
_PAUSE_SECONDS = 2.0  # after a first failure; doubles
_CONTRADICTED_SECONDS = 60.0
_GATHERED_MAX = 16  # checkpoints that slow witnesses may still complete


class WitnessClient:
    """One witness's interface."""

    def __init__(self, url: str, monitoring_url: str | None = None) -> None:
        self._url = url
        self._monitoring_url = monitoring_url or url

    async def add_checkpoint(self, body: bytes) -> Answer:
        """Offer a checkpoint; any answer is returned.

        Raises:
            UnansweredError: there is none.
        """
        return await self._ask(f"{self._url}/add-checkpoint", ANSWER_BYTES_MAX, body)

    async def read_checkpoint(self, origin: str) -> bytes | None:
        """Return the checkpoint of this log that the witness shows to monitors; None where it shows none."""
        url = f"{self._monitoring_url}/{sha256(origin.encode()).hexdigest()}/checkpoint"
        try:
            answer = await self._ask(url, NOTE_BYTES_MAX)
        except UnansweredError:
            return None
        return answer.body if answer.status == 200 else None

    async def _ask(self, url: str, size_max: int, body: bytes | None = None) -> Answer:
        """Ask once: when to ask again is the feeder's to say."""
        ends = time.monotonic() + ANSWER_SECONDS_MAX + 1  # of a thread that nobody waits for by then
        work = partial(ask, url, size_max=size_max, body=body, headers=_HEADERS, ends=ends, tries=1)
        try:
            with trio.fail_after(ANSWER_SECONDS_MAX):
                answer = await trio.to_thread.run_sync(work, abandon_on_cancel=True)
        except trio.TooSlowError:
            raise UnansweredError(f"no whole answer within {ANSWER_SECONDS_MAX:g} s") from None
        if len(answer.body) > size_max:
            raise UnansweredError(f"its answer is larger than {size_max} bytes")
        return replace(answer, retry_after=answer.retry_after and min(answer.retry_after, RETRY_SECONDS_MAX))


class RefusedError(Exception):
    """A witness did not cosign; ``code`` and the text say why, ``pause`` for how long not to ask again."""

    def __init__(self, code: str, fact: str, pause: float | None = None) -> None:
        super().__init__(fact)
        self.code = code
        self.pause = pause


@dataclass(frozen=True)
class Offered:
    """A published checkpoint, read and as published."""

    note: Note
    checkpoint: Checkpoint


@dataclass
class WitnessState:
    """What one witness is known to have cosigned last, when, and why it did not since."""

    name: str
    settings: WitnessSettings
    client: WitnessClient
    last: Checkpoint | None = None
    at: float = field(default=float("-inf"))
    trouble: str | None = None


class Feeder:
    """Feeds the witnesses of ``settings`` from ``log``; keeps in ``folder`` what they cosigned."""

    def __init__(self, log: Log, settings: Witnessing, folder: LogFolder) -> None:
        self._log = log
        self._settings = settings
        self._folder = folder
        self._logger: structlog.typing.FilteringBoundLogger = structlog.get_logger("witnesses")
        self._newest: Offered | None = None
        self._renewed = trio.Event()
        # By text: what is published under it, and each witness's lines.
        self._gathered: OrderedDict[str, tuple[Note, dict[str, tuple[NoteLine, ...]]]] = OrderedDict()
        self.standings = [
            WitnessState(name, witness, WitnessClient(witness.url, witness.monitoring_url))
            for name, witness in settings.witnesses.items()
        ]
        for standing in self.standings:
            note = folder.note(f"{standing.name}.note")
            standing.last = None if note is None else Checkpoint.parse(note.text)

    async def run(self) -> None:
        """Feed until cancelled.

        Raises:
            ForkedError: WITNESS-05, the log does not go on from what a witness cosigned.
            StoreError: MIRROR-06, the folder.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch)
            for standing in self.standings:
                nursery.start_soon(self._feed, standing)

    async def run_once(self) -> bool:
        """Offer what is published now to each witness, once; return whether a quorum cosigned it.

        Raises:
            OperatingError: as ``run``; the log cannot be read; SOURCE-03, nothing is published.
        """
        await self._look()
        offered = self._newest
        if offered is None:
            refuse("SOURCE-03", f"{self._log.name} has no published checkpoint")
        async with trio.open_nursery() as nursery:
            for standing in self.standings:
                nursery.start_soon(self._try, standing, offered)
        return len(self._gathered[offered.note.text][1]) >= self._settings.needed

    # --- the log ----------------------------------------------------------------------------------

    async def _watch(self) -> None:
        interval = self._settings.interval_ms / 1000
        while True:
            started = trio.current_time()
            try:
                await self._look()
            except (OperatingError, ProtocolError) as error:
                self._logger.warning("the log cannot be read", code=error.code, fact=error.fact)
            await trio.sleep_until(started + interval)

    async def _look(self) -> None:
        """Take up what is published now; all witnesses are offered the same checkpoints, so that their lines meet."""
        data = await trio.to_thread.run_sync(read_note, self._log, abandon_on_cancel=self._log.slow)
        if data is None:
            return
        note = Note.parse(data)
        checkpoint = Checkpoint.parse(note.text)
        if self._newest is not None and checkpoint.size < self._newest.checkpoint.size:
            return  # a replica that is behind, where one address leads to several
        self._newest = Offered(note, checkpoint)
        lines = self._gathered.pop(note.text, (note, {}))[1]
        self._gathered[note.text] = (note, lines)
        while len(self._gathered) > _GATHERED_MAX:
            self._gathered.popitem(last=False)
        self._renewed.set()
        self._renewed = trio.Event()

    # --- one witness ------------------------------------------------------------------------------

    async def _feed(self, standing: WitnessState) -> None:
        failures = 0
        while True:
            offered = self._newest
            if offered is None or not self._is_due(standing, offered):
                await self._renewed.wait()
                continue
            pause = await self._try(standing, offered)
            if pause is None:
                failures = 0
                continue
            failures += 1
            longer = min(RETRY_SECONDS_MAX, _PAUSE_SECONDS * 2 ** min(failures - 1, 12)) * random.uniform(0.75, 1.25)  # noqa: S311 - no secret
            await trio.sleep(max(pause, longer))

    @staticmethod
    def _is_due(standing: WitnessState, offered: Offered) -> bool:
        return standing.last != offered.checkpoint or time.monotonic() - standing.at > RENEWED_SECONDS

    async def _try(self, standing: WitnessState, offered: Offered) -> float | None:
        """Ask once. Return None where it cosigned, else for how many seconds it does not want to be asked again."""
        try:
            lines = await self._ask(standing, offered)
            await self._keep(standing, offered, lines)
        except UnansweredError as error:
            return self._tell(standing, RefusedError("WITNESS-04", f"no answer: {error}"))
        except RefusedError as error:
            return self._tell(standing, error)
        except ProtocolError as error:
            return self._tell(standing, RefusedError(error.code, error.fact))
        if standing.trouble is not None:
            self._logger.info("witness cosigns again", witness=standing.name)
            standing.trouble = None
        return None

    def _tell(self, standing: WitnessState, error: RefusedError) -> float:
        if standing.trouble != str(error):
            self._logger.warning("witness did not cosign", witness=standing.name, code=error.code, why=str(error))
            standing.trouble = str(error)
        return error.pause or 0.0

    async def _ask(self, standing: WitnessState, offered: Offered) -> tuple[NoteLine, ...]:
        """Offer the checkpoint from the size that the witness has, and return its verified lines (N3)."""
        size = 0 if standing.last is None else standing.last.size
        for _ in range(CONFLICTS_MAX):
            if size > offered.checkpoint.size:
                fact = f"it has size {size} already, this log publishes {offered.checkpoint.size}"
                raise RefusedError("WITNESS-08", fact)
            growth = await self._prove(size, offered.checkpoint)
            if standing.last is not None and size == standing.last.size and growth.root != standing.last.root:
                await self._stop_at_fork(standing, offered)
            answer = await standing.client.add_checkpoint(format_request(size, growth.proof, offered.note))
            if answer.status == 200:
                return read_cosignatures(answer.body, offered.note.text, standing.settings.verifier_keys)
            if answer.status != 409 or not answer.body:
                raise await self._judge(standing, offered, growth, answer)
            stated = read_size(answer.body)
            if stated == size:
                raise RefusedError("WITNESS-02", f"it names size {size} as the one it has, and refuses it")
            if standing.last is not None and stated < standing.last.size:
                fact = f"it cosigned size {standing.last.size}, and has {stated} now"
                self._logger.warning("witness has forgotten", witness=standing.name, fact=fact)
            size = stated
        raise RefusedError("WITNESS-08", "others feed it faster than this", pause=0.1)

    async def _prove(self, size: int, checkpoint: Checkpoint) -> Growth:
        work = partial(prove_growth, self._log, size, checkpoint)
        try:
            return await trio.to_thread.run_sync(work, abandon_on_cancel=self._log.slow)
        except OperatingError as error:
            raise RefusedError(error.code, f"it was not asked: {error.fact}") from error

    async def _judge(self, standing: WitnessState, offered: Offered, growth: Growth, answer: Answer) -> RefusedError:
        """Return what an answer comes to that is neither cosignatures nor the size that the witness has."""
        origin, pause = offered.checkpoint.origin, answer.retry_after
        match answer.status:
            case 404:
                fact = f"it does not know the log {origin}: give its operator the log lines of the policy"
                return RefusedError("WITNESS-09", fact, pause or 60.0)
            case 403:
                fact = "it trusts none of the log keys under this checkpoint"
                silent = await self._explain_silence(offered)
                return RefusedError("WITNESS-09", fact + (silent or ": give its operator those of the policy"), pause)
            case 429 | 503:
                return RefusedError("WITNESS-04", "it wants to be asked less often", pause or 10.0)
            case 409 | 422:
                return await self._examine(standing, offered, growth)
            case status:
                fact = f"it answered {status}: {answer.body[:80].decode('utf-8', 'backslashreplace')!r}"
                return RefusedError("WITNESS-04", fact + await self._explain_silence(offered), pause)

    async def _explain_silence(self, offered: Offered) -> str:
        """Return what a witness that holds one log key cannot know: whose line is missing (N2)."""
        work = partial(list_silent, self._log, offered.note)
        try:
            silent = await trio.to_thread.run_sync(work, abandon_on_cancel=self._log.slow)
        except OperatingError:
            return ""
        if not silent:
            return ""
        return (
            f"; the line of {' and '.join(silent)} is not under it, who may be down: a witness that holds that log key "
            "alone cosigns when it is there again, or when its operator enters another validator's"
        )

    # --- two histories ----------------------------------------------------------------------------

    async def _stop_at_fork(self, standing: WitnessState, offered: Offered) -> None:
        """Raise: this log signed one history towards the witness, and publishes another now (N6)."""
        cosigned = self._folder.note(f"{standing.name}.note")
        assert cosigned is not None, "it was read from there"
        sides = (*self._keep_both(standing.name, cosigned.format(), offered), self._log.name)
        raise ForkedError("WITNESS-05", _describe_fork(standing, offered), sides, proven=True)

    async def _examine(self, standing: WitnessState, offered: Offered, growth: Growth) -> RefusedError:
        """A proof that holds was refused: look at what the witness has instead, and keep it (N6)."""
        shown = await standing.client.read_checkpoint(offered.checkpoint.origin)
        try:
            seen = None if shown is None else Checkpoint.parse(Note.parse(shown).text)
        except ProtocolError:
            seen = None
        if shown is not None and seen is not None and 0 < seen.size <= offered.checkpoint.size:
            ours = await self._prove(seen.size, offered.checkpoint)
            if ours.root != seen.root:
                theirs, _ = self._keep_both(standing.name, shown, offered)
                fact = _describe_fork(standing, offered)
                step = f"ask each member for its log at size {seen.size}, and compare: {theirs} was signed too"
                self._logger.error("two histories", code="WITNESS-05", fact=fact, next=step)
                return RefusedError("WITNESS-05", fact, _CONTRADICTED_SECONDS)
        body = format_request(growth.size, growth.proof, offered.note)
        kept = self._folder.put(f"conflicts/{standing.name}-{offered.checkpoint.size}.request", body)
        fact = (
            f"it denies that size {offered.checkpoint.size} goes on from size {growth.size}, and shows no other history"
        )
        step = f"ask its operator what it has, and show {kept}"
        self._logger.error(
            "a witness contradicts the log", witness=standing.name, code="WITNESS-05", fact=fact, next=step
        )
        return RefusedError("WITNESS-05", fact, _CONTRADICTED_SECONDS)

    def _keep_both(self, witness: str, seen: bytes, offered: Offered) -> tuple[Path, Path]:
        """Keep what the witness has, and what is published; return where."""
        size = offered.checkpoint.size
        theirs = self._folder.put(f"conflicts/{witness}-{size}-seen.note", seen)
        return theirs, self._folder.put(f"conflicts/{witness}-{size}-published.note", offered.note.format())

    # --- what is served ---------------------------------------------------------------------------

    async def _keep(self, standing: WitnessState, offered: Offered, lines: tuple[NoteLine, ...]) -> None:
        """Make a witness's lines durable, then count them (N5)."""
        keep = partial(self._folder.put, f"{standing.name}.note", add_cosignatures(offered.note, lines).format())
        await trio.to_thread.run_sync(keep)
        standing.last, standing.at = offered.checkpoint, time.monotonic()
        note, gathered = self._gathered.get(offered.note.text, (offered.note, {}))
        gathered[standing.name] = lines
        if len(gathered) < self._settings.needed:
            return
        served = self._folder.note("checkpoint")
        if served is not None and Checkpoint.parse(served.text).size > offered.checkpoint.size:
            return
        order = [lines for name in self._settings.witnesses for lines in gathered.get(name, ())]
        self._folder.put("checkpoint", add_cosignatures(note, order).format())
        self._logger.info("witnessed", size=offered.checkpoint.size, witnesses=sorted(gathered))


def _describe_fork(standing: WitnessState, offered: Offered) -> str:
    return f"the log published at size {offered.checkpoint.size} does not go on from what {standing.name} cosigned"
