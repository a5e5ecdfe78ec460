"""Keep the state of a node's scrubs beside its store, so that a scrub continues after a restart (storage.md, S26).

data.scrub           the state. It is disposable: without it, the node scrubs again soon
data.scrub-request   an empty file, by which another process asks for a scrub
"""

from __future__ import annotations

import json
import time
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from hashlib import sha256
from pathlib import Path

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small, write_atomically
from glasslog_node.operations.status import ScrubStatus
from glasslog_store.scrub import Place

FIRST_SCRUB_SECONDS = 600.0  # after a start without a record, so that the node catches up first
UNREPAIRED_MAX = 1_000  # places that are retried one by one; only another scrub finds the others again
_FACTS_MAX = 20
_BYTES_MAX = 4 << 20


@dataclass(slots=True)
class ScrubState:
    """What a node knows of its scrubs. Times are Unix seconds.

    Attributes:
        created: When this record began.
        began: When the latest scrub began.
        ended: When a scrub last ended without skipping a part.
        stage: Where the running scrub is: "pages", a stage of the log, or "derived". None if no scrub runs.
        key: The last key that it checked in a stage of the log, in hexadecimal.
        is_urgent: Whether the running scrub was asked for, or follows damage.
        leaves: The number of leaves that the latest scrub verified.
        found: What was found damaged since a scrub was last due or asked for; only the first few.
        damage: The number of times that damage was found.
        rebuilds: The number of times that the store was rebuilt.
        unrepaired: Why a place is still damaged, by its stage and key.
        is_incomplete: Whether the latest scrub left more places damaged than ``unrepaired`` lists.
        skipped: Why the latest scrub skipped a part, if it did.
        restarts: The number of times in quick succession that damage ended the runtime.
        restarted: When it last did.
    """

    created: float = field(default_factory=time.time)
    began: float | None = None
    ended: float | None = None
    stage: str | None = None
    key: str = ""
    is_urgent: bool = False
    leaves: int = 0
    found: list[str] = field(default_factory=list[str])
    damage: int = 0
    rebuilds: int = 0
    unrepaired: dict[str, str] = field(default_factory=dict[str, str])
    is_incomplete: bool = False
    skipped: str | None = None
    restarts: int = 0
    restarted: float = 0.0


class ScrubRecord:
    """The scrub state of the node whose store is at ``data``, as it was last saved."""

    def __init__(self, data: Path, interval_seconds: float) -> None:
        self._path = data.with_name(f"{data.name}.scrub")
        self._interval_seconds = interval_seconds
        self.state = self._read() or ScrubState()

    def _read(self) -> ScrubState | None:
        with suppress(OperatingError, ValueError, TypeError):
            check, _, body = read_small(self._path, _BYTES_MAX).partition(b"\n")
            if check == sha256(body).hexdigest().encode():
                return ScrubState(**json.loads(body))
        return None

    def save(self) -> None:
        """Write the state. A failure only makes the next start repeat some work."""
        body = json.dumps(asdict(self.state)).encode()
        with suppress(OperatingError):
            write_atomically(self._path, sha256(body).hexdigest().encode() + b"\n" + body)

    @property
    def due(self) -> float:
        """The Unix time at which the next scrub should begin. It stays in the past until that scrub has ended."""
        state = self.state
        if state.began is None:
            return state.created + min(FIRST_SCRUB_SECONDS, self._interval_seconds)
        if state.stage is not None or state.began > time.time():  # the latter, if the clock was set back
            return min(state.began, time.time())
        return state.began + self._interval_seconds

    def begin(self, *, is_urgent: bool) -> None:
        """Begin a scrub, in place of any that runs."""
        state = self.state
        state.began = time.time()
        state.stage = "pages"
        state.key = ""
        state.is_urgent = is_urgent
        state.leaves = 0
        state.is_incomplete = False
        state.skipped = None

    def note_damage(self, fact: str) -> None:
        """Count damage that was found."""
        self.state.damage += 1
        if len(self.state.found) < _FACTS_MAX:
            self.state.found.append(fact)

    def list_unrepaired(self) -> list[Place]:
        """Return the places that no copy of the log has repaired yet."""
        parts = (name.partition(" ") for name in self.state.unrepaired)
        return [Place(stage, bytes.fromhex(key)) for stage, _, key in parts]

    def summarize(self) -> ScrubStatus:
        """Return what the node's status shows of this."""
        state = self.state
        return ScrubStatus(
            is_running=state.stage is not None,
            ended_ms=None if state.ended is None else int(state.ended * 1000),
            due_ms=int(self.due * 1000),
            damage_found=state.damage,
            unrepaired=len(state.unrepaired),
            rebuilds=state.rebuilds,
        )


def name_place(place: Place) -> str:
    """Return a place's key in ``ScrubState.unrepaired``."""
    return f"{place.stage} {place.key.hex()}"


def locate_request(data: Path) -> Path:
    """Return the path of the file that asks a node for a scrub. The node deletes it once that scrub has begun."""
    return data.with_name(f"{data.name}.scrub-request")


def request_scrub(data: Path) -> None:
    """Ask the node of a store to scrub it at once, or when it next starts.

    Raises:
        OperatingError: FILE-08.
    """
    write_atomically(locate_request(data), b"")
