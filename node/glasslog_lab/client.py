"""Submit attestations to a node, in batches or as a stream, with retries and an offline spool.

::

    with Client("net/lab-1.example/config.toml", spool=Path("spool")) as client:
        receipt, = client.submit([statement], wait=True)
        print(receipt.index(0), receipt.prove(0))

A submission's idempotency key is the digest of its bytes (``glasslog_lab.spool``), so a retry from any process never
logs it twice. With a spool, a submission is saved before it is sent and stays queued until a node accepts it. Without a
spool, an unreachable node is an error.

The pre-submission check runs before anything is spooled or sent (V11). ``waive=[ID]`` accepts the
finding with the ID shown in the error; ``as_is=True`` skips the check.

A publisher's client takes the same attestations. It signs them and sends them to its sponsor's relay (PB16).
It trusts no answer of that relay: numbers, log indices and the state ``published`` come from the verified log.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from time import monotonic
from typing import TYPE_CHECKING, Any, Self

from glasslog.encoding.statement import Statement, encode_statement
from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import LISTED_MAX, Fault, GateError, Waive, format_waivers, read_waivers
from glasslog.gate.submission_check import GATE
from glasslog.rule_versions import NEWEST, Rules
from glasslog.text.plurals import count_of
from glasslog_host.contexts import resolve_publisher
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.http.client_errors import (
    DAILY_LIMIT,
    REJECTED,
    ClientError,
    check_not_rejected,
    describe_forgotten,
)
from glasslog_lab.spool import BATCH_BYTES_MAX, BATCH_STATEMENTS_MAX, Spool, Waiting, is_ours, pack
from glasslog_lab.submission.combined_calls import Combiner, Submitted
from glasslog_lab.submission.node_address import NodeAddress, find_node, format_node_command
from glasslog_lab.submission.node_connection import NodeConnection, unexpected_response
from glasslog_lab.submission.receipts import Receipt, Run, State
from glasslog_lab.submission.spool_files import find_submission, is_confirmed, mark_confirmed
from glasslog_lab.submission.spool_order import send_in_order
from glasslog_lab.submission.spool_refusals import list_refusals, set_aside

if TYPE_CHECKING:
    import httpx2

__all__ = [
    "PATIENCE_SECONDS",
    "POLL_SECONDS",
    "Client",
    "ClientError",
    "Combiner",
    "Drained",
    "Receipt",
    "Run",
    "State",
    "Stream",
    "Submitted",
]


PATIENCE_SECONDS = 5.0
POLL_SECONDS = 30


@dataclass(frozen=True, slots=True)
class Drained:
    """The result of sending the offline queue (spool): ``receipts``, and ``problems`` for files not accepted."""

    receipts: tuple[Receipt, ...]
    problems: tuple[OperatingError, ...]


class Client:
    """A client that submits to a node, to an offline queue (spool), or to a node via the spool. Not thread-safe."""

    def __init__(
        self,
        node: str | NodeAddress | None = None,
        *,
        token_file: Path | None = None,
        spool: Path | None = None,
        patience: float = PATIENCE_SECONDS,
        transport: httpx2.BaseTransport | None = None,
        sleep: Callable[[float], None] | None = None,
        publisher: Path | None = None,
    ) -> None:
        """Create a client. At least one of ``node``, ``spool`` and ``publisher`` is required.

        Args:
            node: ``http(s)://HOST:PORT``, ``unix:PATH`` or the path of the node's configuration file.
            token_file: A file with the API token; defaults to the one in the node's configuration.
            spool: A folder that queues submissions until a node accepts them.
            patience: Seconds to keep retrying an unavailable node. Unless it is 0, a wait for an accepted submission
                continues through failures for at least a minute.
            transport: A replacement HTTP transport, for tests.
            sleep: A replacement for ``time.sleep``, for tests.
            publisher: The folder of the publisher that signs; ``node`` then defaults to its sponsor. Without a token,
                the default is the selected context's publisher, if ``node`` is that context's node. The log is
                verified with the trust policy of the publisher's context, or else from the genesis in its folder.

        Raises:
            OperatingError: CLIENT-03 if the node is missing or invalid; CLIENT-06 if the token is unusable.
        """
        if node is None and spool is None and publisher is None:
            raise OperatingError(
                "CLIENT-03", "neither a node nor a spool was given", "pass `node`, `spool` or `publisher`"
            )
        self.spool = None if spool is None else Spool(spool)
        self._node: NodeConnection | None = None
        self._publisher: str | None = None
        address = find_node(node, token_file) if isinstance(node, str) else node
        if publisher is None and address is not None and address.token is None:
            publisher = resolve_publisher(address.url)
        if publisher is not None:
            from glasslog_lab.submission.publisher.relay import RelayConnection  # members need neither keys nor SQLite

            self._node = RelayConnection(
                publisher, None if address is None else address.url, patience, transport, sleep
            )
            self._publisher = self._node.publisher.name
        elif address is not None:
            self._node = NodeConnection(address, patience, transport, sleep)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections. Spooled submissions stay queued."""
        if self._node is not None:
            self._node.close()

    def submit(
        self, statements: Sequence[Statement], *, wait: bool = False, as_is: bool = False, waive: Waive = None
    ) -> list[Receipt]:
        """Submit attestations in as few batches as possible.

        Args:
            statements: The in-toto statements, in order.
            wait: Block until they are published.
            as_is: Skip the pre-submission check.
            waive: IDs of pre-submission findings to accept.

        Returns:
            One receipt per batch, in state ``spooled`` if the batch is only queued.

        Raises:
            OperatingError: STMT-nn or GATE-nn if an attestation is invalid or fails the check (nothing is sent or
                spooled); SPOOL-01 if the spool is not writable.
            ClientError: The node rejected a batch, or is unreachable and there is no spool.
        """
        return self.submit_encoded(self._encode_valid(statements), wait=wait, as_is=as_is, waive=waive)

    def _encode_valid(self, statements: Sequence[Statement]) -> list[bytes]:
        try:
            return self.encode(statements)
        except ProtocolError as error:
            raise OperatingError(error.code, error.fact, "correct it; nothing was sent") from error

    def encode(self, statements: Sequence[Statement]) -> list[bytes]:
        """Return ``statements`` as canonical CBOR.

        Raises:
            ProtocolError: STMT-nn if a statement is invalid under the newest protocol rules.
        """
        return [encode_statement(statement) for statement in statements]

    def find_rules(self) -> Rules:
        """Return the log's current protocol rules, or the newest version if no node responds.

        Raises:
            AdmissionError: RULES-01 if the rules are newer than this release.
        """
        if self._node is None:
            return NEWEST
        try:
            status = self._node.request_json(self._node.STATUS_PATH)
        except ClientError:
            return NEWEST
        return Rules.of(status["rules"])

    def submit_encoded(
        self,
        items: Sequence[bytes],
        *,
        wait: bool = False,
        apart: bool = False,
        as_is: bool = False,
        waive: Waive = None,
    ) -> list[Receipt]:
        """Submit statements that are already encoded. Returns and raises as ``submit``.

        Args:
            items: The statements in canonical CBOR.
            wait: Block until they are published.
            apart: Send each statement as its own submission.
            as_is: Skip the pre-submission check.
            waive: IDs of pre-submission findings to accept.
        """
        packed = [batch for item in items for batch in pack([item])] if apart else list(pack(items))
        batches = [replace(batch, as_is=as_is, waivers=_read_waivers(waive)) for batch in packed]
        self._check(batches)
        if self.spool is not None:
            for batch in batches:
                self.spool.put(batch)
        folder = None if self.spool is None else self.spool.folder
        receipts = [Receipt(batch.key, batch.ids, "spooled", spool=folder) for batch in batches]
        if self._node is None:
            return receipts
        accepted = 0
        try:
            for at, batch in enumerate(batches):
                receipts[at] = self._send(batch)
                accepted += 1
            if wait:
                receipts = [self._await(batch.key, batch.ids) for batch in batches]
        except ClientError as error:
            if self.spool is None or not error.is_offline:
                if accepted and len(batches) > 1:
                    state = f"the node accepted {accepted} of {count_of(len(batches), 'submission')}, but then"
                    error.reword(lambda fact: f"{state}: {fact}", lambda step: step)
                raise
        return receipts

    def submit_packed(self, item: Waiting, *, wait: bool = False) -> Receipt:
        """Submit a prepared submission, such as a commitment, under its own idempotency key.

        Args:
            item: The submission.
            wait: Block until it is published.

        Returns:
            The submission's receipt.

        Raises:
            OperatingError: CLIENT-03 if the client has no node; GATE-nn if the pre-submission check fails.
            ClientError: The node rejected the submission or is unreachable.
        """
        self._require_node()
        self._check([item])
        receipt = self._send(item)
        return self._await(item.key, item.ids) if wait else receipt

    def follow(self, key: str) -> Receipt | None:
        """Wait until an earlier submission is published.

        Args:
            key: The idempotency key, ``Receipt.submission``.

        Returns:
            The receipt, or None if the node does not know the key.

        Raises:
            OperatingError: CLIENT-03 if the client has no node; ClientError if the node is unreachable.
        """
        return self._await(key, ()) if self._require_node().knows(key) else None

    def state(self, key: str, wait_seconds: int = 0) -> Mapping[str, Any] | None:
        """Return a submission's state as the node reports it, or None if the idempotency key is unknown.

        Waits up to ``wait_seconds`` for the state ``published``. A publisher's state is ``published`` only if the
        verified log shows it, and ``spooled`` until then. Raises as ``follow``.
        """
        node = self._require_node()
        return node.await_state(key, wait_seconds) if wait_seconds else node.state(key)

    def identity(self) -> tuple[str, bytes | None, bytes | None]:
        """Return the author's current name, then a publisher's ID and genesis hash, which are None for a member.

        Raises as ``follow``. A publisher's client needs no request for this.
        """
        return self._require_node().identify()

    def _require_node(self) -> NodeConnection:
        if self._node is None:
            raise OperatingError("CLIENT-03", "no node was given", "give the client a node")
        return self._node

    def _check(self, batches: Sequence[Waiting]) -> None:
        """Run the pre-submission check and raise GATE-nn, ignoring batches that the node already accepted."""
        faults, count = list[Fault](), 0
        for batch in batches:
            found = batch.judge(count)
            count += len(batch.ids)
            if found and not self._has_taken(batch.key):
                faults += found
        _refuse(faults, count)

    def _has_taken(self, key: str) -> bool:
        try:
            return self._node is not None and self._node.knows(key)
        except ClientError:
            return False

    def _is_accepted(self, key: str) -> bool:
        state = self._require_node().state(key)
        return state is not None and state["state"] != "rejected"

    def stream(
        self, *, count: int = BATCH_STATEMENTS_MAX, seconds: float = 1.0, as_is: bool = False, waive: Waive = None
    ) -> Stream:
        """Return a ``Stream`` that batches attestations sent one at a time.

        Args:
            count: Submit when this many attestations are buffered.
            seconds: Submit when the oldest buffered attestation is this old.
            as_is: Skip the pre-submission check.
            waive: IDs of pre-submission findings to accept.
        """
        return Stream(self, count, seconds, as_is=as_is, waive=waive)

    def combine(self, *, wait: bool = False, as_is: bool = False, waive: Waive = None) -> Combiner:
        """Return a ``Combiner``, through which many threads can submit single attestations in shared requests.

        Args:
            wait: Let each call block until its attestation is published.
            as_is: Skip the pre-submission check.
            waive: IDs of pre-submission findings to accept.

        Raises:
            OperatingError: CLIENT-03 if the client has a spool or a publisher, which keep a rejected request.
        """
        if self.spool is not None or self._publisher is not None:
            raise OperatingError("CLIENT-03", "only a member's client without a spool combines calls", "use `stream`")

        def send(items: Sequence[bytes]) -> Receipt:
            (receipt,) = self.submit_encoded(items, wait=wait, as_is=as_is, waive=waive)
            return receipt

        return Combiner(lambda statement: self._encode_valid([statement])[0], send)

    def fetch(self, path: str) -> bytes:
        """Return the response body of a GET request for ``path`` on the node's HTTP API.

        Raises:
            OperatingError: CLIENT-03 if the client has no node; ClientError if the request fails.
        """
        return self._require_node().fetch(path)

    def send_spool(
        self,
        *,
        wait: bool = False,
        on_receipt: Callable[[Receipt], None] = lambda _: None,
        as_is: bool = False,
        waive: Waive = None,
    ) -> Drained:
        """Send all spooled submissions, oldest first, skipping damaged and rejected ones. Safe to interrupt.

        If the node's queue is full, withdrawals and compromise notices are still sent under rules version 4.

        Args:
            wait: Block until everything is published, including submissions sent by earlier calls.
            on_receipt: Called with each receipt as it arrives.
            as_is: Skip the pre-submission check for all submissions, not only those spooled that way.
            waive: IDs of findings to accept. Submissions rejected earlier for these findings are retried.

        Returns:
            The receipts, and an error for each file that was not accepted, is in ``refused``, or was accepted and
            then rejected or lost by the node.

        Raises:
            OperatingError: CLIENT-03 without both a spool and a node; SPOOL-01 or SPOOL-02 if the spool cannot be
                written or read.
            ClientError: The node is unreachable or denies write access.
        """
        if self.spool is None or self._node is None:
            raise OperatingError("CLIENT-03", "sending a spool needs both a spool and a node", "pass both")
        waivers = _read_waivers(waive)
        self.spool.restore_waived(waivers)
        earlier = self.spool.unpublished()
        problems = self.spool.take_in()
        problems += self._review_refusals(self.spool)
        receipts = list[Receipt]()
        spool = self.spool

        def send_file(name: str) -> None:
            try:
                item = spool.read(name)
                if item is not None:
                    item = replace(item, waivers=item.waivers | waivers)
                    if not as_is:
                        self._check_spooled(item)
                    receipts.append(self._send(item, as_is=as_is))
                    on_receipt(receipts[-1])
            except OperatingError as error:
                if _stops_sending(error):
                    raise
                problems.append(error)

        names = [name for name in spool.names() if is_ours(spool.folder / name)]  # take_in has reported the others
        send_in_order(self._node, spool, names, send_file)
        if wait:
            published = self._await_spool(self.spool, on_receipt)
            return Drained(published.receipts, (*problems, *published.problems))
        return Drained(tuple(receipts), (*problems, *self._review_accepted(self.spool, earlier)))

    def _review_refusals(self, spool: Spool) -> list[OperatingError]:
        """Requeue what only a proxy refused or the node has accepted since, and report the rest of ``refused``."""
        problems = list[OperatingError]()
        for refusal in list_refusals(spool.folder):
            if refusal.is_mistaken or find_submission(spool.folder, refusal.key) or self._is_accepted(refusal.key):
                refusal.requeue()
            else:
                problems.append(refusal.error)
        return problems

    def _await_spool(self, spool: Spool, on_receipt: Callable[[Receipt], None]) -> Drained:
        """Wait for every accepted submission. One that will never be published does not hide the others."""
        receipts, problems = list[Receipt](), list[OperatingError]()
        for key, ids in spool.unpublished():
            try:
                receipts.append(self._await(key, ids))
            except ClientError as error:
                if error.code not in (REJECTED, "HTTP-10"):
                    raise
                problems.append(error if error.code == REJECTED else _describe_forgotten(spool, key))
            else:
                on_receipt(receipts[-1])
        return Drained(tuple(receipts), tuple(problems))

    def _review_accepted(self, spool: Spool, earlier: Sequence[tuple[str, tuple[str, ...]]]) -> list[OperatingError]:
        """Report what the node has rejected or lost since an earlier call, for a sender that never waits."""
        problems = list[OperatingError]()
        for key, ids in earlier if self._publisher is None else ():  # a publisher's journal sends those again
            if is_confirmed(spool.folder, key):
                continue
            try:
                state = self._require_node().state(key)
                if state is None:
                    problems.append(_describe_forgotten(spool, key))
                elif state["state"] == "published":
                    mark_confirmed(spool.folder, key)
                else:
                    check_not_rejected(state)
            except ClientError as error:
                if error.code != REJECTED:
                    break  # the next call asks again
                set_aside(spool.folder, key, ids, error)
                problems.append(error)
        return problems

    def _check_spooled(self, item: Waiting) -> None:
        """Run the pre-submission check on a queued submission; on GATE-nn, move it to ``refused`` and raise."""
        assert self._node is not None, "the caller checks for a node"
        assert self.spool is not None, "the caller checks for a spool"
        faults = item.judge()
        if not faults or self._node.knows(item.key):
            return
        needed = format_waivers(item.waivers | {fault.waiver for fault in faults[:LISTED_MAX]})
        waived = format_node_command("log", "submit", self.spool.folder, *needed)
        unchecked = format_node_command("log", "submit", self.spool.refused_path(item), "--as-is", key=item.key)
        step = f"attest it again, corrected; or waive these findings: {waived}; or skip every check: {unchecked}"
        try:
            _refuse(faults, len(item.ids), step)
        except OperatingError as error:
            self.spool.refuse(item, error)
            raise

    def _send(self, item: Waiting, *, as_is: bool = False) -> Receipt:
        assert self._node is not None, "the caller checks for a node"
        try:
            self._node.post(item, as_is=as_is or item.as_is)
        except ClientError as error:
            if self.spool is not None and error.is_for_good:
                self.spool.refuse(item, error)
            elif self.spool is not None and error.code == DAILY_LIMIT:
                for path in find_submission(self.spool.folder, item.key)[:1]:
                    _advise_on_queued(error, path)
            raise
        receipt = Receipt(item.key, item.ids, "taken", node=self._node.location, publisher=self._publisher)
        if self.spool is not None:
            self.spool.settle(item, receipt.describe())
        return receipt

    def _await(self, key: str, ids: tuple[str, ...]) -> Receipt:
        assert self._node is not None, "the caller checks for a node"
        try:
            state = self._node.wait_published(key, POLL_SECONDS)
        except ClientError as error:
            if self.spool is not None and error.code == REJECTED:
                set_aside(self.spool.folder, key, ids, error)
            raise
        receipt = replace(_read_receipt(key, ids, state, self._node.location), publisher=self._publisher)
        if self.spool is not None:
            self.spool.publish(key, receipt.describe())
        return receipt


class Stream:
    """A buffer that submits attestations in batches; create it with ``Client.stream``.

    Buffered attestations are lost if the process dies before ``flush``. There is no background thread: the time limit
    is checked only in ``send``.
    """

    def __init__(self, client: Client, count: int, seconds: float, *, as_is: bool = False, waive: Waive = None) -> None:
        self._client = client
        self._as_is = as_is
        self._waivers = _read_waivers(waive)
        self._count = count
        self._seconds = seconds
        self._items = list[bytes]()
        self._bytes = 0
        self._since = 0.0
        self._tried = 0  # the number of items in a flush that failed

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        self.flush()

    def send(self, statement: Statement) -> list[Receipt]:
        """Buffer ``statement``, and submit the buffer if it is full or due.

        Returns:
            The receipts if the buffer was submitted, otherwise an empty list.

        Raises:
            OperatingError: As ``Client.submit``. An attestation that is invalid or fails the check is not buffered.
        """
        try:
            (item,) = self._client.encode([statement])
        except ProtocolError as error:
            raise OperatingError(error.code, error.fact, "correct it; it was not queued") from error
        if not self._as_is:
            _refuse(GATE.find_faults([item], waivers=self._waivers), 1)
        if not self._items:
            self._since = monotonic()
        self._items.append(item)
        self._bytes += len(item)
        due = len(self._items) >= self._count or self._bytes >= BATCH_BYTES_MAX
        return self.flush() if due or monotonic() - self._since >= self._seconds else []

    def flush(self) -> list[Receipt]:
        """Submit the buffer and return the receipts. Raises as ``Client.submit``, keeping the buffer for a retry."""
        receipts = list[Receipt]()
        while self._items:
            # A failed flush may still be logged, so it is repeated alone, which keeps its idempotency key.
            self._tried = self._tried or len(self._items)
            receipts += self._client.submit_encoded(self._items[: self._tried], as_is=self._as_is, waive=self._waivers)
            self._items, self._tried = self._items[self._tried :], 0
        self._bytes = 0
        return receipts


def _stops_sending(error: OperatingError) -> bool:
    """Return whether the failure of one spooled file would also hit the next."""
    if not isinstance(error, ClientError):
        return error.code == "SPOOL-01"
    # A submission that needs another scope or another day stays queued, and must not hold up a withdrawal.
    return not error.is_for_good and error.code not in ("ACCESS-04", DAILY_LIMIT)


def _describe_forgotten(spool: Spool, key: str) -> OperatingError:
    error, done = describe_forgotten(key), spool.folder / "done"
    finish = f"if it lacks all, move the batch from {done} to {spool.folder}; otherwise delete {done / key}.taken.json"
    error.reword(lambda fact: fact, lambda step: f"{step}: {finish}")
    return error


def _advise_on_queued(error: ClientError, path: Path) -> None:
    """Add to the node's advice, which would otherwise lead the sender to log a queued batch twice."""
    warning = f"{path} stays queued, so delete that file if you submit its attestations in another way"
    error.reword(lambda fact: fact, lambda step: f"{step}; {warning}")


def _read_waivers(waive: Waive) -> frozenset[str]:
    with as_operating():
        return read_waivers(waive)


def _refuse(faults: Sequence[Fault], count: int, next_step: str | None = None) -> None:
    """Raise OperatingError GATE-nn if the pre-submission check found anything in the ``count`` items checked."""
    if faults:
        error = GateError(faults, count)
        raise OperatingError(error.code, error.fact, next_step or error.next_step)


def _read_receipt(key: str, ids: tuple[str, ...], state: Mapping[str, Any], name: str) -> Receipt:
    try:
        runs = tuple(Run(int(run["number"]), int(run["index"]), int(run["count"])) for run in state["runs"])
        return Receipt(key, ids, "published", runs, int(state["checkpoint"]), node=name)
    except KeyError, TypeError, ValueError:
        raise unexpected_response(name, 200) from None
