"""Submit each new checkpoint to every witness, and publish it once a quorum has cosigned (witnessing.md).

Each witness has its own task, so that a slow or offline one delays neither the others nor the log (N1). A cosignature
is stored durably before it counts.
"""

from __future__ import annotations

import random
import time
from collections import OrderedDict
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from pathlib import Path

import structlog
import trio
from structlog.typing import FilteringBoundLogger

from glasslog.crypto.checkpoint import Checkpoint, check_line
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note, NoteLine, verify_note
from glasslog.errors import ProtocolError
from glasslog.trust.witness_protocol import (
    ANSWER_BYTES_MAX,
    add_cosignatures,
    count_witness_room,
    format_request,
    read_cosignatures,
    read_size,
)
from glasslog_host.errors import ForkedError, OperatingError, StoreError, refuse
from glasslog_host.files.checked_folder import CheckedFolder
from glasslog_host.files.static_log_files import LogFolder
from glasslog_host.http.http_client import ask
from glasslog_host.http.http_messages import HttpResponse, NoResponseError
from glasslog_reader.witnessing.published_log import (
    ConsistencyProof,
    Log,
    list_missing_signers,
    prove_consistency,
    read_note,
    read_validator_keys,
)
from glasslog_store.witness_config import Witnessing, WitnessSettings

ANSWER_SECONDS_MAX = 15.0
RETRY_SECONDS_MAX = 3_600.0
_HEADERS = {
    "user-agent": "glasslog-witness-feed",
    "accept-encoding": "identity",
    "content-type": "text/plain; charset=utf-8",
}
CONFLICTS_MAX = 4  # retries for one checkpoint when other feeders advance the same witness
RENEWED_SECONDS = 1_800.0  # an idle log's checkpoint is cosigned again, before a monitor calls it stale after an hour
_PAUSE_SECONDS = 2.0  # after a first failure; doubles
_CONTRADICTED_SECONDS = 60.0
_GATHERED_MAX = 16  # recent checkpoints for which slow witnesses can still complete a quorum


class WitnessClient:
    """An HTTP client for one witness (C2SP tlog-witness)."""

    def __init__(self, url: str, monitoring_url: str | None = None) -> None:
        self._url = url
        self._monitoring_url = monitoring_url or url

    async def add_checkpoint(self, body: bytes) -> HttpResponse:
        """Submit a checkpoint, and return the response whatever its status.

        Raises:
            NoResponseError: the witness did not respond.
        """
        return await self._ask(f"{self._url}/add-checkpoint", ANSWER_BYTES_MAX, body)

    async def read_checkpoint(self, origin: str) -> bytes | None:
        """Return the checkpoint of this log that the witness serves to monitors; None if it serves none."""
        url = f"{self._monitoring_url}/{sha256(origin.encode()).hexdigest()}/checkpoint"
        try:
            answer = await self._ask(url, NOTE_BYTES_MAX)
        except NoResponseError:
            return None
        return answer.body if answer.status == 200 else None

    async def _ask(self, url: str, size_max: int, body: bytes | None = None) -> HttpResponse:
        """Send one request without retries, which the feeder schedules itself."""
        ends = time.monotonic() + ANSWER_SECONDS_MAX + 1  # lets an abandoned thread end
        work = partial(ask, url, size_max=size_max, body=body, headers=_HEADERS, ends=ends, tries=1)
        try:
            with trio.fail_after(ANSWER_SECONDS_MAX):
                answer = await trio.to_thread.run_sync(work, abandon_on_cancel=True)
        except trio.TooSlowError:
            raise NoResponseError(f"no complete response within {ANSWER_SECONDS_MAX:g} s") from None
        if len(answer.body) > size_max:
            raise NoResponseError(f"its answer is larger than {size_max} bytes")
        return replace(answer, retry_after=answer.retry_after and min(answer.retry_after, RETRY_SECONDS_MAX))


class RefusedError(Exception):
    """A witness's refusal to cosign, with its error ``code``, and the seconds to ``pause`` before retrying."""

    def __init__(self, code: str, fact: str, pause: float | None = None) -> None:
        super().__init__(fact)
        self.code = code
        self.pause = pause


@dataclass(frozen=True)
class OfferedCheckpoint:
    """A published checkpoint to submit, as a signed note and parsed."""

    note: Note
    checkpoint: Checkpoint


@dataclass
class WitnessState:
    """A witness's last cosigned checkpoint, the time of that cosignature, and its current error, if any."""

    name: str
    settings: WitnessSettings
    client: WitnessClient
    last: Checkpoint | None = None
    at: float = field(default=float("-inf"))
    trouble: RefusedError | None = None


class Feeder:
    """A service that submits the checkpoints of ``log`` to witnesses, and stores their cosignatures in ``folder``."""

    def __init__(
        self, log: Log, settings: Witnessing, folder: LogFolder, logger: FilteringBoundLogger | None = None
    ) -> None:
        self._log = log
        self._settings = settings
        self._folder = folder
        self._logger: FilteringBoundLogger = logger or structlog.get_logger("witnesses")
        self._newest: OfferedCheckpoint | None = None
        self._renewed = trio.Event()
        # By checkpoint text: the published signed note, and each witness's cosignatures.
        self._gathered: OrderedDict[str, tuple[Note, dict[str, tuple[NoteLine, ...]]]] = OrderedDict()
        self.standings = [
            WitnessState(name, witness, WitnessClient(witness.url, witness.monitoring_url))
            for name, witness in settings.witnesses.items()
        ]
        if isinstance(folder, CheckedFolder) and not folder.is_marked():
            self._add_checksums(folder)
        for state in self.standings:
            note = self._read_stored(f"{state.name}.note")
            state.last = None if note is None else Checkpoint.parse(note.text)

    def _add_checksums(self, folder: CheckedFolder) -> None:
        """Give each stored file a checksum, unless its signatures show damage, and mark the folder (S27)."""
        for name in list(folder.list_content()):
            data = folder.read(name, folder.measure(name)) or b""
            # The files in subfolders are evidence of conflicts, which is kept as it was received.
            if "/" in name or self._may_be_intact(data):
                folder.put(name, data)
        folder.mark()

    def _may_be_intact(self, data: bytes) -> bool:
        """Return whether a file is a checkpoint without an invalid signature of a validator or configured witness."""
        keys = {key for witness in self._settings.witnesses.values() for key in witness.verifier_keys}
        try:
            note = Note.parse(data)
            size = Checkpoint.parse(note.text).size
            with suppress(OperatingError):  # a checkpoint beyond the log's end must stay, because it shows a fork (N6)
                keys.update(*read_validator_keys(self._log, size).values())
            verify_note(note, list(keys), check=check_line)
        except ProtocolError:
            return False
        return True

    def _read_stored(self, name: str) -> Note | None:
        """Return a stored checkpoint. A damaged one counts as missing, so the next cosignatures replace it."""
        try:
            return self._folder.note(name)
        except StoreError as error:
            if error.code != "WITNESS-06":
                raise
            self._logger.warning("ignoring a damaged checkpoint", code=error.code, fact=error.fact)
            return None

    async def run(self) -> None:
        """Submit checkpoints until cancelled.

        Raises:
            ForkedError: WITNESS-05, the log does not extend a checkpoint that a witness cosigned.
            StoreError: MIRROR-06, the folder cannot be written.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch)
            for state in self.standings:
                nursery.start_soon(self._feed, state)

    async def run_once(self) -> bool:
        """Submit the current checkpoint to each witness once, and return whether a quorum cosigned it.

        Raises:
            OperatingError: as ``run``; the log cannot be read; SOURCE-03, nothing is published.
        """
        await self._poll()
        offered = self._newest
        if offered is None:
            refuse("SOURCE-03", f"{self._log.name} has no published checkpoint")
        async with trio.open_nursery() as nursery:
            for state in self.standings:
                nursery.start_soon(self._try, state, offered)
        return len(self._gathered[offered.note.text][1]) >= self._settings.needed

    # --- the log ----------------------------------------------------------------------------------

    async def _watch(self) -> None:
        interval = self._settings.interval_ms / 1000
        while True:
            started = trio.current_time()
            try:
                await self._poll()
            except (OperatingError, ProtocolError) as error:
                self._logger.warning("the log cannot be read", code=error.code, fact=error.fact)
            await trio.sleep_until(started + interval)

    async def _poll(self) -> None:
        """Poll the log's checkpoint.

        Every witness is sent the same checkpoints, so that their cosignatures form a quorum.
        """
        data = await trio.to_thread.run_sync(read_note, self._log, abandon_on_cancel=self._log.slow)
        if data is None:
            return
        note = Note.parse(data)
        checkpoint = Checkpoint.parse(note.text)
        if self._newest is not None and checkpoint.size < self._newest.checkpoint.size:
            return  # a lagging replica behind a load balancer
        self._newest = OfferedCheckpoint(note, checkpoint)
        lines = self._gathered.pop(note.text, (note, {}))[1]
        self._gathered[note.text] = (note, lines)
        while len(self._gathered) > _GATHERED_MAX:
            self._gathered.popitem(last=False)
        self._renewed.set()
        self._renewed = trio.Event()

    # --- one witness ------------------------------------------------------------------------------

    async def _feed(self, state: WitnessState) -> None:
        failures = 0
        while True:
            offered = self._newest
            if offered is None or not self._is_due(state, offered):
                await self._renewed.wait()
                continue
            pause = await self._try(state, offered)
            if pause is None:
                failures = 0
                continue
            failures += 1
            longer = min(RETRY_SECONDS_MAX, _PAUSE_SECONDS * 2 ** min(failures - 1, 12)) * random.uniform(0.75, 1.25)  # noqa: S311 - no secret
            await trio.sleep(max(pause, longer))

    @staticmethod
    def _is_due(state: WitnessState, offered: OfferedCheckpoint) -> bool:
        return state.last != offered.checkpoint or time.monotonic() - state.at > RENEWED_SECONDS

    async def _try(self, state: WitnessState, offered: OfferedCheckpoint) -> float | None:
        """Submit a checkpoint to one witness.

        Return None on success, else the seconds that the witness asks us to wait.
        """
        try:
            lines = await self._ask(state, offered)
            await self._keep(state, offered, lines)
        except NoResponseError as error:
            return self._log_refusal(state, RefusedError("WITNESS-04", f"no answer: {error.explain().fact}"))
        except RefusedError as error:
            return self._log_refusal(state, error)
        except ProtocolError as error:
            return self._log_refusal(state, RefusedError(error.code, error.fact))
        if state.trouble is not None:
            self._logger.info("witness cosigns again", witness=state.name)
            state.trouble = None
        return None

    def _log_refusal(self, state: WitnessState, error: RefusedError) -> float:
        if state.trouble is None or str(state.trouble) != str(error):
            self._logger.warning("witness did not cosign", witness=state.name, code=error.code, why=str(error))
            state.trouble = error
        return error.pause or 0.0

    async def _ask(self, state: WitnessState, offered: OfferedCheckpoint) -> tuple[NoteLine, ...]:
        """Submit the checkpoint with a consistency proof from the witness's size, and return its cosignatures (N3)."""
        room = count_witness_room(offered.note)
        if room < self._settings.needed:
            fact = f"the validators' signatures leave room for only {room} witnesses: set witnessing.quorum = {room}"
            raise RefusedError("WITNESS-10", fact, pause=60.0)
        size = 0 if state.last is None else state.last.size
        for _ in range(CONFLICTS_MAX):
            if size > offered.checkpoint.size:
                fact = (
                    f"the witness is already at size {size}, but this log has published only {offered.checkpoint.size}"
                )
                raise RefusedError("WITNESS-08", fact)
            growth = await self._prove(size, offered.checkpoint)
            if state.last is not None and size == state.last.size and growth.root != state.last.root:
                await self._stop_at_fork(state, offered)
            answer = await state.client.add_checkpoint(format_request(size, growth.proof, offered.note))
            if answer.status == 200:
                return read_cosignatures(answer.body, offered.note.text, state.settings.verifier_keys)
            if answer.status != 409 or not answer.body:
                raise await self._explain_refusal(state, offered, growth, answer)
            stated = read_size(answer.body)
            if stated == size:
                raise RefusedError("WITNESS-02", f"the witness reports size {size}, but refuses a proof from that size")
            if state.last is not None and stated < state.last.size:
                fact = f"the witness cosigned size {state.last.size}, but now reports size {stated}"
                self._logger.warning("witness has forgotten", witness=state.name, fact=fact)
            size = stated
        raise RefusedError("WITNESS-08", "other clients keep submitting checkpoints to the witness first", pause=0.1)

    async def _prove(self, size: int, checkpoint: Checkpoint) -> ConsistencyProof:
        work = partial(prove_consistency, self._log, size, checkpoint)
        try:
            return await trio.to_thread.run_sync(work, abandon_on_cancel=self._log.slow)
        except OperatingError as error:
            raise RefusedError(error.code, f"the witness was not contacted: {error.fact}") from error

    async def _explain_refusal(
        self, state: WitnessState, offered: OfferedCheckpoint, growth: ConsistencyProof, answer: HttpResponse
    ) -> RefusedError:
        """Return the error for a response that has neither cosignatures nor the witness's current size."""
        origin, pause = offered.checkpoint.origin, answer.retry_after
        match answer.status:
            case 404:
                fact = f"the witness does not know the log {origin}: give its operator the log lines of the policy"
                return RefusedError("WITNESS-09", fact, pause or 60.0)
            case 403:
                fact = "the witness trusts none of the log keys that signed this checkpoint"
                silent = await self._explain_silence(offered)
                return RefusedError(
                    "WITNESS-09", fact + (silent or ": give its operator the trust policy's log keys"), pause
                )
            case 429 | 503:
                return RefusedError("WITNESS-04", "the witness is rate-limiting requests", pause or 10.0)
            case 409 | 422:
                return await self._examine(state, offered, growth)
            case status:
                fact = f"the witness answered {status}: {answer.body[:80].decode('utf-8', 'backslashreplace')!r}"
                return RefusedError("WITNESS-04", fact + await self._explain_silence(offered), pause)

    async def _explain_silence(self, offered: OfferedCheckpoint) -> str:
        """Explain a witness's refusal by naming validators that did not sign: it may know only their log key (N2)."""
        work = partial(list_missing_signers, self._log, offered.note)
        try:
            silent = await trio.to_thread.run_sync(work, abandon_on_cancel=self._log.slow)
        except OperatingError:
            return ""
        if not silent:
            return ""
        return (
            f"; the checkpoint lacks the signature of {' and '.join(silent)}, which may be offline: a witness with "
            "only that log key cosigns again when it is back, or when its operator adds another validator's key"
        )

    # --- forks ---

    async def _stop_at_fork(self, state: WitnessState, offered: OfferedCheckpoint) -> None:
        """Save both checkpoints and raise ``ForkedError``: the log contradicts one that the witness cosigned (N6)."""
        cosigned = self._folder.note(f"{state.name}.note")
        assert cosigned is not None, "it was read from there"
        sides = (*self._keep_both(state.name, cosigned.format(), offered), self._log.name)
        raise ForkedError("WITNESS-05", _describe_fork(state, offered), sides, proven=True)

    async def _examine(self, state: WitnessState, offered: OfferedCheckpoint, growth: ConsistencyProof) -> RefusedError:
        """Investigate a witness's refusal of a valid proof: fetch its checkpoint, and save the evidence (N6)."""
        shown = await state.client.read_checkpoint(offered.checkpoint.origin)
        try:
            seen = None if shown is None else Checkpoint.parse(Note.parse(shown).text)
        except ProtocolError:
            seen = None
        if shown is not None and seen is not None and 0 < seen.size <= offered.checkpoint.size:
            ours = await self._prove(seen.size, offered.checkpoint)
            if ours.root != seen.root:
                theirs, _ = self._keep_both(state.name, shown, offered)
                fact = _describe_fork(state, offered)
                step = f"ask each member for its log at size {seen.size}, and compare it with the conflicting {theirs}"
                self._logger.error("two histories", code="WITNESS-05", fact=fact, next=step)
                return RefusedError("WITNESS-05", fact, _CONTRADICTED_SECONDS)
        body = format_request(growth.size, growth.proof, offered.note)
        kept = self._folder.put(f"conflicts/{state.name}-{offered.checkpoint.size}.request", body)
        fact = (
            f"the witness denies that size {offered.checkpoint.size} extends size {growth.size}, but shows no other "
            "history"
        )
        step = f"ask the witness's operator for its checkpoint, and show them {kept}"
        self._logger.error("a witness contradicts the log", witness=state.name, code="WITNESS-05", fact=fact, next=step)
        return RefusedError("WITNESS-05", fact, _CONTRADICTED_SECONDS)

    def _keep_both(self, witness: str, seen: bytes, offered: OfferedCheckpoint) -> tuple[Path, Path]:
        """Save the witness's checkpoint and the published one, and return their paths."""
        size = offered.checkpoint.size
        theirs = self._folder.put(f"conflicts/{witness}-{size}-seen.note", seen)
        return theirs, self._folder.put(f"conflicts/{witness}-{size}-published.note", offered.note.format())

    # --- storing cosignatures ---

    async def _keep(self, state: WitnessState, offered: OfferedCheckpoint, lines: tuple[NoteLine, ...]) -> None:
        """Store a witness's cosignatures durably, then publish the checkpoint if a quorum is reached (N5)."""
        keep = partial(self._folder.put, f"{state.name}.note", add_cosignatures(offered.note, [lines]).format())
        await trio.to_thread.run_sync(keep)
        state.last, state.at = offered.checkpoint, time.monotonic()
        note, gathered = self._gathered.get(offered.note.text, (offered.note, {}))
        gathered[state.name] = lines
        if len(gathered) < self._settings.needed:
            return
        served = self._read_stored("checkpoint")
        if served is not None and Checkpoint.parse(served.text).size > offered.checkpoint.size:
            return
        order = [gathered[name] for name in self._settings.witnesses if name in gathered]
        self._folder.put("checkpoint", add_cosignatures(note, order).format())
        self._logger.info("witnessed", size=offered.checkpoint.size, witnesses=sorted(gathered))


def _describe_fork(state: WitnessState, offered: OfferedCheckpoint) -> str:
    return f"the log at size {offered.checkpoint.size} does not extend the checkpoint that {state.name} cosigned"
