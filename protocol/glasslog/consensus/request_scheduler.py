"""Decide which peer is asked for missing data, and when the next one is (specs/protocol/consensus.md, A23).

In every step, the replica's components derive from verified state what is missing, and declare it with ``want``. A
request is complete when it is no longer declared. No message can complete it in any other way.

The next peer is asked once a request has taken much longer than that next peer would need. The deadline therefore does
not depend on the peer that is being waited for, which cannot postpone it by repeating or trickling data.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

from glasslog.consensus.config import Timing
from glasslog.consensus.effects import Send
from glasslog.consensus.messages import Message
from glasslog.ledger.membership import Membership

SLACK = 4  # a response is late after this many times its expected duration
PATIENCE_MS_MAX = 120_000
DOUBLINGS_MAX = 3  # of the wait before a request is repeated to the same peer
FAILURES_MAX = 3  # that count against a peer, so that a past outage cannot outweigh another peer's present faults
FORGOTTEN_MS = 30_000  # failures and measurements expire after this
# Rates are in bytes per ms. An unmeasured peer gets as much work and time as a link of 1 Mbit/s needs. As a
# replacement for a late peer it counts as 20 Mbit/s, because only asking it shows whether the local link is slow.
INITIAL_RATE, REPLACEMENT_RATE, RATE_MIN = 128.0, 2_500.0, 4.0
WINDOW_MS = 1_000  # a peer's bulk requests in flight take about this long; above any round trip on Earth
WINDOW_REQUESTS = 8  # keeps the responses within the peer's free allowance (wire.md, W7)
BULK_PEERS = 4  # that serve bulk requests at the same time, or f+1 if that is more

# The first element is the kind of data, such as "blocks". The others identify the data within that kind.
type Key = tuple[object, ...]


@dataclass(slots=True)
class _Attempt:
    """A request as it was last sent to one peer."""

    request: Message
    asked_at: int
    received_before: int  # the peer's total at that time
    active_at: int  # when the peer last delivered a part of this response or of an earlier one
    received: int = 0
    queued_behind: float = 0.0  # bytes of the peer's earlier bulk responses that have arrived since


@dataclass(slots=True)
class _Need:
    """Missing data, with the request for each peer that should have it, in order of preference."""

    key: Key
    since: int
    sources: dict[str, Message] = field(default_factory=dict[str, Message])
    for_others: Message | None = None  # the request for any other peer, if the data is proven to exist
    size: float = 0.0
    piece: int = 0
    due: int = 0
    is_bulk: bool = False
    is_declared: bool = True
    attempts: dict[str, _Attempt] = field(default_factory=dict[str, _Attempt])  # late responses count too
    awaited: list[str] = field(default_factory=list[str])  # the peers that have not failed yet, as they were asked
    failures: dict[str, int] = field(default_factory=dict[str, int])

    def request_for(self, peer: str) -> Message:
        request = self.sources.get(peer, self.for_others)
        assert request is not None, "other peers are considered only for proven data"
        return request


@dataclass(slots=True)
class _Link:
    """The verified bytes that a peer has delivered, and their rate."""

    received: int = 0
    rate: float = INITIAL_RATE
    is_saturated: bool = False  # otherwise the rate is only a lower bound
    measured_at: int = 0
    paused_until: int = 0  # after an invalid response
    repeatable_at: dict[Message, int] = field(default_factory=dict[Message, int])  # by recent request
    in_flight: dict[Key, _Need] = field(default_factory=dict[Key, _Need])  # as they were sent

    @property
    def queued(self) -> float:
        return sum([need.size for need in self.in_flight.values()], 0.0)


@dataclass(slots=True)
class _Record:
    """How well a peer has recently served one kind of data."""

    failures: int = 0
    failed_at: int = 0
    ms_per_byte: float = 0.0  # of its last response; an unmeasured peer counts as the fastest, so each is tried
    answered_at: int = 0

    def add_failure(self, now: int) -> None:
        self.failures, self.failed_at = min(self.failures + 1, FAILURES_MAX), now


class RequestScheduler:
    """The replica's outstanding requests. It signs and verifies nothing."""

    def __init__(self, membership: Membership, timing: Timing, connected: Collection[str]) -> None:
        self._validators = frozenset(validator.name for validator in membership.validators)
        self._faults = membership.faults
        self._latency = timing.fetch_retry
        self._connected = connected
        self._needs: dict[Key, _Need] = {}
        self._links: dict[str, _Link] = {}
        self._records: dict[tuple[str, object], _Record] = {}
        self._now = 0
        self.failed: Counter[str] = Counter()  # by peer; a node moves these counts to its metrics
        self.deadline: int | None = None  # of the next call of ``send_due``
        self.is_waiting = False  # some request could be sent to a new source at once

    # --- declaring what is missing ----------------------------------------------------------------

    def begin(self, now: int) -> None:
        """Start listing the missing data again. Whatever is not declared before ``send_due`` is complete."""
        self._now = now
        for need in self._needs.values():
            need.is_declared = False

    def want(
        self,
        key: Key,
        request: Message,
        sources: Iterable[str],
        *,
        size: float = 0.0,
        piece: int = 0,
        delay: int = 0,
        is_proven: bool = False,
        is_bulk: bool = False,
    ) -> None:
        """Declare missing data. Declaring a key again in the same step adds sources, with their own request.

        Args:
            key: Identifies the data for as long as it is missing, even if the request changes.
            request: The message to send.
            sources: The peers that should have the data, in order of preference.
            size: The expected bytes of the response.
            piece: The most bytes that one message of the response can have, if ``size`` is only an estimate.
            delay: The time, in ms since the data was first missing, during which it may still arrive unrequested.
            is_proven: The data is known to exist, so other peers are asked if the sources fail.
            is_bulk: The request is one of many, and waits for room in a peer's window.
        """
        need = self._needs.get(key)
        if need is None:
            need = self._needs[key] = _Need(key, self._now, is_declared=False)
        if not need.is_declared:
            need.sources, need.for_others, need.size, need.due = {}, None, size, need.since + delay
        need.is_declared, need.piece, need.is_bulk = True, piece, is_bulk
        need.size, need.due = min(need.size, size), min(need.due, need.since + delay)
        for peer in sources:
            if peer in self._connected:
                need.sources.setdefault(peer, request)
        if is_proven:
            need.for_others = request

    def missing_since(self, key: Key) -> int:
        """Return when this data was first declared as missing, or the present time if it has not been."""
        need = self._needs.get(key)
        return self._now if need is None else need.since

    def is_in_flight(self, key: Key) -> bool:
        """Return whether a peer has been asked for this data, and has not failed yet."""
        return key in self._needs and bool(self._needs[key].awaited)

    def find_room(self, kind: str, request: Message, sources: Iterable[str]) -> tuple[str, float] | None:
        """Return the peer that would get a new bulk request at once, and the size of its window in bytes."""
        connected = {peer: request for peer in sources if peer in self._connected}
        peers = self._list_candidates(_Need((kind,), self._now, connected, request, is_bulk=True))
        return (peers[0], self._link(peers[0]).rate * WINDOW_MS) if peers else None

    # --- responses --------------------------------------------------------------------------------

    def list_asked(self, peer: str, kind: str) -> list[tuple[Key, Message]]:
        """Return the requests of one kind that were sent to a peer, and whose data is still missing."""
        needs = [need for need in self._needs.values() if peer in need.attempts and need.key[0] == kind]
        return [(need.key, need.attempts[peer].request) for need in needs]

    def received(self, peer: str, key: Key, size: int, now: int) -> None:
        """Measure a peer's rate by new, verified bytes of the response to one of the requests of ``list_asked``."""
        self._now = now
        attempt, link = self._needs[key].attempts[peer], self._link(peer)
        attempt.received += size
        link.received += size
        elapsed = now - attempt.asked_at + 1
        rate = (link.received - attempt.received_before) / elapsed
        if elapsed > self._latency:
            link.rate, link.is_saturated, link.measured_at = max(rate, RATE_MIN), True, now
        elif rate > link.rate:  # a quick, small response shows only the round trip
            link.rate, link.is_saturated, link.measured_at = rate, False, now
        for need in link.in_flight.values():
            queued = need.attempts[peer]
            if queued.asked_at >= attempt.asked_at:
                queued.active_at = now

    def answered(self, peer: str, key: Key) -> None:
        """Record that a response has ended. What is still missing is requested at once.

        A peer that delivered only a small part of a known size goes last, so that it cannot keep the request. So does
        a peer that left out proven blocks.
        """
        need = self._needs[key]
        attempt, record = need.attempts[peer], self._record(peer, key[0])
        if attempt.received:
            record.ms_per_byte = (self._now - attempt.asked_at + 1) / attempt.received
            record.answered_at = self._now
        for other in self._links[peer].in_flight.values() if need.is_bulk else ():
            if other.attempts[peer].asked_at >= attempt.asked_at:
                other.attempts[peer].queued_behind += min(attempt.received, need.size)
        if not need.piece and SLACK * attempt.received < need.size:
            record.add_failure(self._now)
        self._settle(need, attempt.asked_at)
        if need.piece and need.for_others is not None:
            need.failures[peer] = need.failures.get(peer, 0) + 1  # it counts only if blocks are still missing
        else:
            need.failures.clear()

    def fail(self, peer: str, now: int) -> None:
        """Stop waiting for a peer that has disconnected or sent an invalid response, and ask it nothing for a while."""
        self._now = now
        link = self._link(peer)
        for kind in dict.fromkeys([key[0] for key in link.in_flight]):
            link.paused_until = now + self._latency
            self._fail(peer, kind)

    def _settle(self, need: _Need, asked_at: int) -> None:
        """End a request that the peer asked at this time has answered. Peers that were asked before it have failed."""
        for peer in list(need.awaited):
            if need.attempts[peer].asked_at < asked_at:
                self._fail(peer, need.key[0])
            else:
                del self._links[peer].in_flight[need.key]
        need.awaited.clear()
        need.attempts.clear()

    def _fail(self, peer: str, kind: object) -> None:
        """Put a peer last for one kind of data, and release all such requests that wait for it."""
        in_flight = self._links[peer].in_flight
        self._record(peer, kind).add_failure(self._now)
        self.failed[peer] += 1
        for key in [key for key in in_flight if key[0] == kind]:
            need = in_flight.pop(key)
            need.awaited.remove(peer)
            need.failures[peer] = need.failures.get(peer, 0) + 1

    # --- sending ----------------------------------------------------------------------------------

    def send_due(self) -> list[Send]:
        """Drop the complete requests, give up on silent peers, and return the requests to send now."""
        self.deadline, self.is_waiting = None, False
        if not self._needs:
            return []
        for need in [need for need in self._needs.values() if not need.is_declared]:
            # Blocks also arrive unrequested or for another request, so only ``answered`` shows who was overtaken.
            attempts = () if need.piece else need.attempts.values()
            self._settle(need, max([attempt.asked_at for attempt in attempts], default=0))
            del self._needs[need.key]
        while expired := [(peer, key) for peer, key, at in self._list_expiries() if at <= self._now]:
            peer, key = expired[0]
            self._fail(peer, key[0])
        sends = [send for need in self._needs.values() if (send := self._ask_next(need)) is not None]
        for _, _, at in self._list_expiries():
            self._wake_at(at)
        return sends

    def _list_expiries(self) -> list[tuple[str, Key, int]]:
        """Return when each request in flight counts as lost, after which the same peer can be asked again."""
        expiries: list[tuple[str, Key, int]] = []
        for peer, link in self._links.items():
            ahead = 0.0
            for key, need in link.in_flight.items():
                ahead += need.size
                attempt = need.attempts[peer]
                is_unchanged = attempt.request == need.sources.get(peer, need.for_others)
                backoff = 1 << min(need.failures.get(peer, 0), DOUBLINGS_MAX) if is_unchanged else 1
                patience = max(self._allow(ahead / link.rate), self._latency + int(need.piece / link.rate))
                expiries.append((peer, key, attempt.active_at + min(patience * backoff, PATIENCE_MS_MAX)))
        return expiries

    def _allow(self, expected_ms: float) -> int:
        return self._latency + int(SLACK * expected_ms)

    def _ask_next(self, need: _Need) -> Send | None:
        """Return the request for the next peer, if nobody is asked yet or the last one is late."""
        asked_at = need.attempts[need.awaited[-1]].asked_at if need.awaited else None
        if not need.attempts and self._waits_until(need.due):
            return None
        if asked_at is not None and not self._is_last_resort(need) and self._waits_until(asked_at + self._latency):
            return None
        peers = [] if self._is_behind_another(need) else self._list_candidates(need)
        if asked_at is not None:
            peers = [peer for peer in peers if not (need.piece and self._owes_block(peer))]
            peers = [peer for peer in peers if not self._waits_until(asked_at + self._replacement_time(need, peer))]
        if not peers:
            self.is_waiting = True
            return None
        peer = peers[0]
        request, link = need.request_for(peer), self._link(peer)
        link.repeatable_at = {recent: at for recent, at in link.repeatable_at.items() if at > self._now}
        link.repeatable_at[request] = self._now + self._latency
        need.attempts[peer] = _Attempt(request, self._now, link.received, self._now)
        need.awaited.append(peer)
        link.in_flight[need.key] = need
        self._wake_at(self._now + self._latency)
        return Send(peer, request)

    def _is_last_resort(self, need: _Need) -> bool:
        """Return whether a request went to a peer that keeps failing, because no other source was known yet."""
        if need.is_bulk or len(need.attempts) > 1:
            return False
        return self._record(need.awaited[0], need.key[0]).failures == FAILURES_MAX

    def _is_behind_another(self, need: _Need) -> bool:
        """Return whether the awaited peer has to answer an earlier request of this kind first.

        Only that request is copied to another peer. If the copy arrives first, the later requests are released too.
        """
        for other in self._links[need.awaited[-1]].in_flight.values() if need.awaited else ():
            if other is need:
                break
            if other.key[0] == need.key[0] and other.for_others is not None:
                return True
        return False

    def _owes_block(self, peer: str) -> bool:
        """Return whether a peer is itself slow to deliver a proven block, so that it is no use as a replacement."""
        owed = [need for need in self._link(peer).in_flight.values() if need.piece and need.for_others is not None]
        return bool(owed) and self._now >= owed[0].attempts[peer].active_at + self._latency // 2

    def _replacement_time(self, need: _Need, peer: str) -> int:
        """Return how long the last request may take before this peer is asked.

        Once an honest validator is among the awaited peers, a large response is probably late because the local link
        is slow. Each further copy would slow it down more.
        """
        if self._is_last_resort(need) and peer in need.sources and not self._record(peer, need.key[0]).failures:
            return 0
        link = self._link(peer)
        is_untested = not link.is_saturated and not _is_downloading(link)
        rate = max(link.rate, REPLACEMENT_RATE) if is_untested else link.rate
        ahead = link.queued + need.attempts[need.awaited[-1]].queued_behind
        honest = len(self._validators.intersection(need.awaited)) - self._faults
        factor = 1 + SLACK * max(honest, 0) ** 2 if need.piece else 1
        return factor * self._allow((ahead + need.size) / rate)

    def _waits_until(self, mono: int) -> bool:
        if self._now < mono:
            self._wake_at(mono)
        return self._now < mono

    def _wake_at(self, mono: int) -> None:
        self.deadline = mono if self.deadline is None else min(self.deadline, mono)

    # --- choosing a peer --------------------------------------------------------------------------

    def _list_candidates(self, need: _Need) -> list[str]:
        """Return the most reliable peers that are not yet awaited and have room, fastest first."""
        peers = self._list_most_reliable(need)
        if not need.is_bulk:
            return sorted(peers, key=lambda peer: self._record(peer, need.key[0]).ms_per_byte)
        downloading = [peer for peer, link in self._links.items() if _is_downloading(link)]
        places = max(BULK_PEERS, self._faults + 1)
        waits: dict[str, float] = {}
        for peer in peers:
            link = self._link(peer)
            wait = link.queued / link.rate
            if peer in downloading:
                has_room = wait < WINDOW_MS and len(link.in_flight) < WINDOW_REQUESTS
            elif peer in self._validators:
                has_room = len(self._validators.intersection(downloading)) < places  # labs cannot take its place
            else:
                has_room = len(downloading) < places
            if has_room:
                waits[peer] = wait
        return sorted(waits, key=waits.__getitem__)

    def _list_most_reliable(self, need: _Need) -> list[str]:
        """Return the peers that have failed least, first at this request and then at others of its kind.

        Any number of labs can be faulty, so the peers that are not validators share one turn. They also come after
        the validators if those are enough to include an honest one.
        """
        peers = list(need.sources)
        if need.for_others is not None:
            peers += sorted(peer for peer in self._connected if peer not in need.sources)
        validators = self._validators.intersection(peers)
        has_honest_validator = len(validators.intersection(need.sources or peers)) > self._faults
        shared_turns = sum(count for peer, count in need.failures.items() if peer not in validators)
        shared_turns += sum(peer not in validators for peer in need.awaited)
        ranks: dict[str, tuple[int, int, int, bool]] = {}
        for peer in peers:
            if peer in need.awaited or self._is_paused(peer, need.request_for(peer)):
                continue
            failures = need.failures.get(peer, 0)
            turns = (failures if peer in validators else shared_turns) + (peer not in need.sources)
            is_last = has_honest_validator and peer not in validators
            ranks[peer] = turns, failures, self._record(peer, need.key[0]).failures, is_last
        best = min(ranks.values(), default=None)
        return [peer for peer, rank in ranks.items() if rank == best]

    def _is_paused(self, peer: str, request: Message) -> bool:
        """Return whether it is too early to ask a peer. By invalid data or changing claims, it could cause a loop."""
        link = self._link(peer)
        return self._waits_until(max(link.paused_until, link.repeatable_at.get(request, 0)))

    def _link(self, peer: str) -> _Link:
        link = self._links.get(peer)
        if link is None:
            link = self._links[peer] = _Link()
        if not link.in_flight and self._now >= link.measured_at + FORGOTTEN_MS:
            link.rate, link.is_saturated = INITIAL_RATE, False
        return link

    def _record(self, peer: str, kind: object) -> _Record:
        record = self._records.get((peer, kind))
        if record is None:
            record = self._records[peer, kind] = _Record()
        if self._now >= record.failed_at + FORGOTTEN_MS:
            record.failures = 0
        if self._now >= record.answered_at + FORGOTTEN_MS:
            record.ms_per_byte = 0.0
        return record


def _is_downloading(link: _Link) -> bool:
    return any(need.is_bulk for need in link.in_flight.values())
