"""Rate-limit each peer's messages with a token bucket (specs/protocol/wire.md, W7).

A unit is about 50 microseconds of CPU time, for a message and its response. The limits are generous: an honest member
stays far below them even in a network of forty, and a flooding one gets about a seventh of a core. Excess messages are
dropped unprocessed, which is safe because requests and consensus messages are resent (A7, A9, A18).
"""

from __future__ import annotations

from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, field

from glasslog.consensus.effects import Effect, Send
from glasslog.consensus.messages import BlockRequest, ChainRequest, RunRequest
from glasslog.consensus.wire import decode_message
from glasslog.errors import ProtocolError
from glasslog.limits import REQUEST_BLOCKS_MAX
from glasslog_node.network.token_bucket import TokenBucket

UNITS_PER_SECOND = 3_000
BURST_UNITS = 30_000

# Message type (wire.md) -> base cost, and bytes per extra unit. Certificates cost per signature, requests for
# them per view, and block bodies per entry.
_COSTS: dict[int, tuple[int, int]] = {
    1: (4, 1_024),
    2: (2, 1_024),
    3: (2, 66),
    4: (4, 1_024),
    5: (4, 16_384),
    6: (REQUEST_BLOCKS_MAX, 1_024),
    7: (4, 1),
    8: (200, 1_024),
    9: (4, 66),
    10: (6, 1_024),
    11: (10, 1_024),
    12: (20, 1_024),
    13: (4, 66),
    14: (4, 66),
    15: (2, 66),
    16: (200, 1_024),
    17: (4, 66),
    19: (40, 1_024),
    20: (20, 256),
    21: (4, 1_024),
    22: (20, 256),
    23: (4, 1_024),
    24: (40, 1_024),
    25: (4, 66),
}
_BLOCK_REQUEST, _BLOCK_REQUEST_BYTES_MAX = 6, 128
_BLOCK_REQUEST_UNITS = 8  # for one block; each further block costs one more
_UNKNOWN = (20, 1_024)
_ANSWERS = (5, 9, 17)  # responses: block bodies, runs and chains
ASKED_MAX = 1_024  # outstanding responses per peer that are free of charge: sixteen block requests
RUNS_ASKED_MAX = 8  # the same for responses other than blocks, which cost far more to decode
_BLOCK_BODY = 5
_DECODED_BYTES, _SHORT_BYTES = 256, 4_096  # per unit, beyond the length that the table's costs cover
_INVALID = (20, 256)  # extra: a message outside its type's grammar may be all nested arrays
_ARRAY = 4  # CBOR's major type


def cost_of(data: bytes) -> int:
    """Return a message's cost in rate-limit units, from its type and length, or the number of blocks it requests."""
    if _type_of(data) == _BLOCK_REQUEST and len(data) <= _BLOCK_REQUEST_BYTES_MAX:
        with suppress(ProtocolError):  # catching up with many authors takes many short requests (A22)
            request = decode_message(data)
            assert isinstance(request, BlockRequest)
            return min(_BLOCK_REQUEST_UNITS + max(request.last_seq - request.first_seq, 0), REQUEST_BLOCKS_MAX)
    base, step = _COSTS.get(_type_of(data), _UNKNOWN)
    decoding = 0 if _type_of(data) == _BLOCK_BODY else (len(data) - _SHORT_BYTES) // _DECODED_BYTES
    return base + max(len(data) // step, decoding)


def _type_of(data: bytes) -> int:
    return data[1] if len(data) > 1 and data[0] >> 5 == _ARRAY else 0


@dataclass(slots=True)
class _Bucket:
    tokens: TokenBucket = field(default_factory=lambda: TokenBucket(UNITS_PER_SECOND, BURST_UNITS))
    asked_blocks: int = 0  # responses that this node is waiting for, which are free
    asked_runs: int = 0
    dropped: int = 0


@dataclass(slots=True)
class PeerRateLimiter:
    """A token bucket per peer. Times are seconds on one monotonic clock."""

    _buckets: defaultdict[str, _Bucket] = field(default_factory=lambda: defaultdict(_Bucket))

    def take(self, peer: str, data: bytes, now: float) -> bool:
        """Charge a peer for a message; return False, without charging, if its bucket has too few units."""
        bucket, type_ = self._buckets[peer], _type_of(data)
        cost = 0
        if type_ == _BLOCK_BODY and bucket.asked_blocks:
            bucket.asked_blocks -= 1
        elif type_ != _BLOCK_BODY and type_ in _ANSWERS and bucket.asked_runs:
            bucket.asked_runs -= 1
        else:
            cost = cost_of(data)
        if not bucket.tokens.take(cost, now):
            bucket.dropped += 1
            return False
        return True

    def charge_invalid(self, peer: str, data: bytes) -> None:
        """Charge for a message that did not decode. While that leaves a debt, free responses are dropped too."""
        base, step = _INVALID
        self._buckets[peer].tokens.units -= base + len(data) // step

    def record_request(self, effect: Effect) -> None:
        """Record a request sent to a peer, so that the rate limit never drops the peer's response."""
        if not isinstance(effect, Send):
            return
        request = effect.message
        bucket = self._buckets[effect.peer]
        if isinstance(request, RunRequest | ChainRequest):
            bucket.asked_runs = min(bucket.asked_runs + 1, RUNS_ASKED_MAX)
        elif isinstance(request, BlockRequest):  # without the limits, a silent peer could save up credit for a flood
            bucket.asked_blocks = min(bucket.asked_blocks + request.last_seq - request.first_seq + 1, ASKED_MAX)

    def forget_requests(self, peer: str) -> None:
        """Stop expecting responses from a disconnected peer, without refilling its token bucket."""
        self._buckets[peer].asked_blocks = self._buckets[peer].asked_runs = 0

    def take_dropped(self) -> dict[str, int]:
        """Return and reset the number of dropped messages per peer."""
        dropped = {peer: bucket.dropped for peer, bucket in self._buckets.items() if bucket.dropped}
        for peer in dropped:
            self._buckets[peer].dropped = 0
        return dropped
