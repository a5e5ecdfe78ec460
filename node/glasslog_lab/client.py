"""Statements to a node from Python: typed, in batches or as a stream, tried again, kept where no node is reachable.

::

    with Client("net/lab-1.example/config.toml", spool=Path("spool")) as client:
        receipt, = client.submit([statement], wait=True)
        print(receipt.index(0), receipt.prove(0))

What is submitted goes under a key made from its bytes (``glasslog_lab.spool``), so trying again, in this process or in
another, never enters it twice. With a spool it is durable there before anything is sent, and stays there until a node
has taken it. Without one, what no node takes is an error.

Before anything is kept or sent, the gate looks at it (specs/statements.md, V11). ``waive=[ID]`` lets one finding
pass, by the ID that the refusal gives; ``as_is=True`` turns the check off.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from time import monotonic
from typing import Any, Literal, Self, TypeAlias, cast

import httpx
import tenacity

from glasslog.errors import ProtocolError
from glasslog.gate.check import GATE
from glasslog.gate.faults import LISTED_MAX, Fault, GateError, Waive, format_query, format_waivers, read_waivers
from glasslog.rule_versions import FIRST, Rules
from glasslog.statement import Statement, encode_statement
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.http_client import NO_TLS
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.shell_commands import format_command
from glasslog_lab.node_address import NodeAddress, find_node, spell_for_node
from glasslog_lab.spool import BATCH_BYTES_MAX, BATCH_STATEMENTS_MAX, Spool, Waiting, is_ours, pack

ArtifactError = OperatingError  # its first name, by which programs import it from here

PATIENCE_SECONDS = 5.0
POLL_SECONDS = 30
_ANSWER_BYTES_MAX = 16 << 20
_FOR_GOOD = {400, 409, 413, 415, 422}  # what no second attempt changes
_FOR_NOW = {408, 429, 502, 503, 504}
_BACKOFF: Callable[[tenacity.RetryCallState], float] = tenacity.wait_exponential_jitter(
    multiplier=0.1, max=5.0, jitter=0.1
)
State: TypeAlias = Literal["spooled", "taken", "published"]


class ClientError(OperatingError):
    """A node refused, or did not answer. ``status`` is the HTTP status, 0 where there was no answer."""

    def __init__(
        self, code: str, fact: str, next_step: str | None = None, *, status: int = 0, retry_after: float = 0.0
    ) -> None:
        super().__init__(code, fact, next_step)
        self.status = status
        self.retry_after = retry_after

    @property
    def is_offline(self) -> bool:
        """Whether trying later may help: nothing is wrong with what was sent."""
        return self.status == 0 or self.status in _FOR_NOW

    @property
    def is_for_good(self) -> bool:
        """Whether the node will refuse these bytes every time."""
        return self.status in _FOR_GOOD


@dataclass(frozen=True, slots=True)
class Run:
    """``count`` entries of the author from ``number``, which stand in the log from ``index``."""

    number: int
    index: int
    count: int


@dataclass(frozen=True, slots=True)
class Receipt:
    """What became of one submission. ``ids`` are its statements' in order; empty where it is sealed or signed.

    ``node`` is the address of the node that has it; ``spool`` the folder that keeps it where none has.
    """

    submission: str
    ids: tuple[str, ...]
    state: State
    runs: tuple[Run, ...] = ()
    checkpoint: int | None = None
    node: str | None = field(default=None, compare=False)
    spool: Path | None = field(default=None, compare=False)

    @property
    def taken(self) -> bool:
        """Whether a node has it durably."""
        return self.state != "spooled"

    def index(self, position: int) -> int | None:
        """Return the log index of the statement at ``position``, counted from 0; None before it is final."""
        for run in self.runs:
            if position < run.count:
                return run.index + position
            position -= run.count
        return None

    def prove(self, position: int) -> str:
        """Return the command that fetches the proof of the statement at ``position``."""
        entry = f"{self.submission}/{position}"
        if self.node is None:
            return spell_for_node("prove", entry, "-o", "bundle")
        return format_command("prove", entry, "-o", "bundle", url=self.node)

    def describe(self) -> dict[str, Any]:
        """Return the receipt as a JSON object."""
        return {
            "submission": self.submission, "state": self.state, "statements": list(self.ids),
            "runs": [{"number": run.number, "index": run.index, "count": run.count} for run in self.runs],
            "checkpoint": self.checkpoint,
        }  # fmt: skip

    def lines(self) -> list[str]:
        """Return the receipt for people: ids, where they stand, and how to prove them."""
        shown = [self._line(position, name) for position, name in enumerate(self.ids[:20])]
        if len(self.ids) > len(shown):
            shown.append(f"… and {len(self.ids) - len(shown)} more in submission {self.submission}")
        if not self.ids:
            shown.append(f"submission {self.submission}")
        if self.state == "published":
            shown.append(f"published by the checkpoint of size {self.checkpoint}. Next: {self.prove(0)}")
        elif self.state == "taken":
            shown.append(f"durably taken by the node. Next: {self.prove(0)}, once it is published")
        else:
            shown.append(f"kept in the spool. Next: {spell_for_node('submit', self.spool or 'SPOOL', '--wait')}")
        return shown

    def _line(self, position: int, name: str) -> str:
        index = self.index(position)
        return f"statement {name}" + ("" if index is None else f" at log index {index}")


@dataclass(frozen=True, slots=True)
class Drained:
    """What sending a spool came to: receipts, and what is wrong with what is left."""

    receipts: tuple[Receipt, ...]
    problems: tuple[OperatingError, ...]


class Client:
    """Submits to one node, to a spool, or to a node by way of a spool. Not for several threads at once."""

    def __init__(
        self,
        node: str | NodeAddress | None = None,
        *,
        token_file: Path | None = None,
        spool: Path | None = None,
        patience: float = PATIENCE_SECONDS,
        transport: httpx.BaseTransport | None = None,
        sleep: Callable[[float], None] | None = None,
    ) -> None:
        """Take a node's address or configuration file, a spool's folder, or both; neither is an error.

        ``patience`` is for how many seconds a node that does not answer is tried again. ``transport`` and ``sleep``
        replace the network and the waiting, for tests.

        Raises:
            OperatingError: CLIENT-03, CLIENT-06.
        """
        if node is None and spool is None:
            raise OperatingError("CLIENT-03", "neither a node nor a spool is named", "add --node or --spool")
        self.spool = None if spool is None else Spool(spool)
        self._node: _Node | None = None
        if node is not None:
            address = find_node(node, token_file) if isinstance(node, str) else node
            self._node = _Node(address, patience, transport, sleep)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close connections. What is in the spool stays there."""
        if self._node is not None:
            self._node.close()

    def submit(
        self, statements: Sequence[Statement], *, wait: bool = False, as_is: bool = False, waive: Waive = None
    ) -> list[Receipt]:
        """Submit statements, in as few submissions as they fit in; with ``wait`` return once they are published.

        Raises:
            OperatingError: STMT-nn one is no statement, GATE-nn one is not to be published as it stands, and nothing
                was sent or kept; SPOOL-01 the spool cannot be written; ClientError, the node refuses them or, without a
                spool, does not answer.
        """
        try:
            items = self.encode(statements)
        except ProtocolError as error:
            raise OperatingError(error.code, error.fact, "correct it; nothing was sent") from error
        return self.submit_encoded(items, wait=wait, as_is=as_is, waive=waive)

    def encode(self, statements: Sequence[Statement]) -> list[bytes]:
        """Return statements as they enter the node's log; without a node, as they may enter any.

        Raises:
            ProtocolError: STMT-nn, one has no form there.
        """
        try:
            return [encode_statement(one) for one in statements]
        except ProtocolError:
            rules = self.find_rules()
            if rules == FIRST:
                raise
            return [encode_statement(one, rules) for one in statements]

    def find_rules(self) -> Rules:
        """Return the rules that the node's log has now: the first ones where there is no node, or no answer.

        Raises:
            AdmissionError: RULES-01, they are newer than what is known here.
        """
        return FIRST if self._node is None else Rules.of(self._node.ask_version())

    def submit_encoded(
        self, items: Sequence[bytes], *, wait: bool = False, apart: bool = False, as_is: bool = False,
        waive: Waive = None,
    ) -> list[Receipt]:  # fmt: skip
        """Submit statements that are canonical CBOR already, ``apart`` each for itself; otherwise as ``submit``."""
        packed = [batch for item in items for batch in pack([item])] if apart else list(pack(items))
        batches = [replace(batch, as_is=as_is, waivers=_read_waivers(waive)) for batch in packed]
        self._hold(batches)
        if self.spool is not None:
            for batch in batches:
                self.spool.put(batch)
        kept = None if self.spool is None else self.spool.folder
        receipts = [Receipt(batch.key, batch.ids, "spooled", spool=kept) for batch in batches]
        if self._node is None:
            return receipts
        try:
            for at, batch in enumerate(batches):
                receipts[at] = self._send(batch)
            if wait:
                receipts = [self._await(batch.key, batch.ids) for batch in batches]
        except ClientError as error:
            if self.spool is None or not error.is_offline:
                raise
        return receipts

    def submit_packed(self, item: Waiting, *, wait: bool = False) -> Receipt:
        """Submit what is packed already, such as a sealed item, under the key that it has.

        Raises:
            OperatingError: CLIENT-03, there is no node; GATE-nn; ClientError, the node refuses it or does not answer.
        """
        self._require_node()
        self._hold([item])
        receipt = self._send(item)
        return self._await(item.key, item.ids) if wait else receipt

    def follow(self, key: str) -> Receipt | None:
        """Return the receipt of an earlier submission once it is published; None where the node has none of this key.

        Raises:
            OperatingError: CLIENT-03, there is no node; ClientError, it does not answer.
        """
        return self._await(key, ()) if self._require_node().knows(key) else None

    def _require_node(self) -> _Node:
        if self._node is None:
            raise OperatingError("CLIENT-03", "no node is named", "add --node")
        return self._node

    def _hold(self, batches: Sequence[Waiting]) -> None:
        """Ask the gate about submissions, but for those that the node has already: it answers as it did before.

        Raises:
            OperatingError: GATE-nn, with what is wrong with all of them.
        """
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

    def stream(
        self, *, count: int = BATCH_STATEMENTS_MAX, seconds: float = 1.0, as_is: bool = False, waive: Waive = None
    ) -> Stream:
        """Return a stream: statements given one by one, submitted ``count`` at a time or after ``seconds``."""
        return Stream(self, count, seconds, as_is=as_is, waive=waive)

    def fetch(self, path: str) -> bytes:
        """Return what the node answers where a path of its HTTP interface is asked for, such as a bundle.

        Raises:
            OperatingError: CLIENT-03, there is no node; ClientError, it does not answer, or has no such thing.
        """
        return self._require_node().fetch(path)

    def send_spool(
        self, *, wait: bool = False, on_receipt: Callable[[Receipt], None] = lambda _: None, as_is: bool = False,
        waive: Waive = None,
    ) -> Drained:  # fmt: skip
        """Send everything in the spool, oldest first; what is damaged or refused does not keep the rest.

        Can be stopped anywhere and called again. With ``wait``, submissions that an earlier call left with the node
        are followed too. ``as_is``: all of it is meant as it stands, not only what was kept so. ``waive`` also
        applies to submissions that the check refused earlier: those whose refusal names it are tried again.

        Raises:
            OperatingError: SPOOL-01, SPOOL-02; ClientError where the node does not answer or lets nobody write.
        """
        if self.spool is None or self._node is None:
            raise OperatingError("CLIENT-03", "sending a spool needs the spool and a node", "name both")
        waivers = _read_waivers(waive)
        self.spool.restore_waived(waivers)
        problems = self.spool.take_in()
        if problems and (rules := self.find_rules()) != FIRST:
            problems = self.spool.take_in(rules)
        receipts = list[Receipt]()
        for name in self.spool.names():
            if not is_ours(self.spool.folder / name):
                continue  # what could not be taken in has been said
            try:
                item = self.spool.read(name)
                if item is not None:
                    item = replace(item, waivers=item.waivers | waivers)
                    if not as_is:
                        self._hold_back(item)
                    receipts.append(self._send(item, as_is=as_is))
                    on_receipt(receipts[-1])
            except ClientError as error:
                if not error.is_for_good:
                    raise
                problems.append(error)
            except OperatingError as error:
                if error.code == "SPOOL-01":
                    raise
                problems.append(error)
        if wait:
            receipts = list[Receipt]()
            for key, ids in self.spool.unpublished():
                receipts.append(self._await(key, ids))
                on_receipt(receipts[-1])
        return Drained(tuple(receipts), tuple(problems))

    def _hold_back(self, item: Waiting) -> None:
        """Ask the gate about what waits in the spool, which may be from somebody who did not.

        Raises:
            OperatingError: GATE-nn, and it is out of the way of the rest.
        """
        assert self._node is not None, "asked only where there is a node"
        assert self.spool is not None, "asked only where there is a spool"
        faults = item.judge()
        if not faults or self._node.knows(item.key):
            return
        needed = format_waivers(item.waivers | {fault.waiver for fault in faults[:LISTED_MAX]})
        waived = spell_for_node("submit", self.spool.folder, *needed)
        unchecked = spell_for_node("submit", self.spool.refused_path(item), "--as-is", key=item.key)
        step = f"attest it again, corrected; or waive these findings: {waived}; or skip every check: {unchecked}"
        try:
            _refuse(faults, len(item.ids), step)
        except OperatingError as error:
            self.spool.refuse(item, error)
            raise

    def _send(self, item: Waiting, *, as_is: bool = False) -> Receipt:
        assert self._node is not None, "asked only where there is a node"
        try:
            self._node.post(item, as_is=as_is or item.as_is)
        except ClientError as error:
            if self.spool is not None and error.is_for_good:
                self.spool.refuse(item, error)
            raise
        receipt = Receipt(item.key, item.ids, "taken", node=self._node.name)
        if self.spool is not None:
            self.spool.settle(item, receipt.describe())
        return receipt

    def _await(self, key: str, ids: tuple[str, ...]) -> Receipt:
        assert self._node is not None, "asked only where there is a node"
        receipt = self._node.follow(key, ids)
        if self.spool is not None:
            self.spool.publish(key, receipt.describe())
        return receipt


class Stream:
    """Statements given one by one. What was given and not submitted yet is lost with the process: ``flush`` to be sure.

    Nothing runs in the background: time is looked at when a statement is given.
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

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        self.flush()

    def send(self, statement: Statement) -> list[Receipt]:
        """Take one statement; return the receipts of what was submitted with it, mostly none.

        Raises:
            OperatingError: as ``Client.submit``; a statement that is none, or that the gate refuses, is not taken.
        """
        try:
            (item,) = self._client.encode([statement])
        except ProtocolError as error:
            raise OperatingError(error.code, error.fact, "correct it; it was not taken") from error
        if not self._as_is:
            _refuse(GATE.find_faults([item], waivers=self._waivers), 1)
        if not self._items:
            self._since = monotonic()
        self._items.append(item)
        self._bytes += len(item)
        due = len(self._items) >= self._count or self._bytes >= BATCH_BYTES_MAX
        return self.flush() if due or monotonic() - self._since >= self._seconds else []

    def flush(self) -> list[Receipt]:
        """Submit what was given; what fails is still there to be flushed again. Raises as ``Client.submit``."""
        receipts = self._client.submit_encoded(self._items, as_is=self._as_is, waive=self._waivers)
        self._items, self._bytes = [], 0
        return receipts


def _read_waivers(waive: Waive) -> frozenset[str]:
    with as_operating():
        return read_waivers(waive)


def _refuse(faults: Sequence[Fault], count: int, next_step: str | None = None) -> None:
    """Refuse ``count`` items if there are faults in them: OperatingError GATE-nn."""
    if faults:
        error = GateError(faults, count)
        raise OperatingError(error.code, error.fact, next_step or error.next_step)


class _Node:
    """The two questions a client asks a node, each again for a while where there is no answer."""

    def __init__(
        self,
        address: NodeAddress,
        patience: float,
        transport: httpx.BaseTransport | None,
        sleep: Callable[[float], None] | None,
    ) -> None:
        headers = {} if address.token is None else {"authorization": f"Bearer {address.token}"}
        unix = address.url.startswith(UNIX_PREFIX)
        if unix and transport is None:
            transport = httpx.HTTPTransport(uds=address.url[len(UNIX_PREFIX) :], verify=NO_TLS)
        self.name = address.url
        try:
            self._http = httpx.Client(
                base_url="http://node" if unix else address.url, transport=transport, headers=headers, timeout=30.0,
                trust_env=False,  # a proxy from the environment would see the token
                verify=NO_TLS if address.url.startswith("http://") else True,
            )  # fmt: skip
        except (httpx.InvalidURL, ValueError) as error:
            raise OperatingError(
                "CLIENT-03", f"{address.url} is no address: {error}", "give http://HOST:PORT"
            ) from error
        self._attempts = tenacity.Retrying(
            retry=tenacity.retry_if_exception(lambda error: isinstance(error, ClientError) and error.is_offline),
            wait=_wait,
            stop=tenacity.stop_after_delay(patience),
            reraise=True,
            sleep=sleep or tenacity.nap.sleep,
        )

    def close(self) -> None:
        self._http.close()

    def knows(self, key: str) -> bool:
        """Whether the node has a submission of this key. Raises ClientError where it does not answer."""
        try:
            self._ask("GET", f"/v1/submissions/{key}")
        except ClientError as error:
            if error.status != 404:  # anything else does not say that it is not there
                raise
            return False
        return True

    def post(self, item: Waiting, *, as_is: bool) -> None:
        """Submit; returns once it is durably taken."""
        headers = {"content-type": item.media_type, "idempotency-key": item.key}
        path = "/v1/submissions" + format_query(item.waivers, as_is=as_is)
        answer = self._ask("POST", path, content=item.body, headers=headers)
        if answer.get("submission") != item.key or (item.ids and answer.get("count") != len(item.ids)):
            raise _strange(self.name, 200)

    def ask_version(self) -> int:
        """Return the version of the rules that the log has now; older nodes, which do not say it, know the first."""
        try:
            version = self._ask("GET", "/v1/status").get("rules")
        except ClientError:
            return FIRST.version
        return version if isinstance(version, int) else FIRST.version

    def follow(self, key: str, ids: tuple[str, ...]) -> Receipt:
        """Return the receipt once it is published."""
        path = f"/v1/submissions/{key}?wait=published&timeout={POLL_SECONDS}"
        while True:
            state = self._ask("GET", path, timeout=POLL_SECONDS + 10)
            if state.get("state") == "published":
                return _read_receipt(key, ids, state, self.name)

    def fetch(self, path: str) -> bytes:
        """Return the answer as it is."""
        return self._attempts(self._request, "GET", path).content

    def _ask(self, method: str, path: str, **how: Any) -> Mapping[str, Any]:  # noqa: ANN401 - passed to httpx as it is
        response = self._attempts(self._request, method, path, **how)
        answer = _read_object(response)
        if answer is None:
            raise _strange(self.name, response.status_code)
        return answer

    def _request(self, method: str, path: str, **how: Any) -> httpx.Response:  # noqa: ANN401 - as above
        try:
            response = self._http.request(method, path, **how)
        except (httpx.HTTPError, httpx.InvalidURL, ValueError) as error:
            fact = f"no answer from {self.name}: {str(error) or type(error).__name__}"
            raise ClientError("CLIENT-01", fact) from error
        if response.is_success:
            return response
        answer = _read_object(response) or {}
        try:
            code, fact, step = str(answer["code"]), str(answer["fact"]), str(answer["next"])
        except KeyError:
            raise _strange(self.name, response.status_code) from None
        after = response.headers.get("retry-after", "")
        seconds = float(after) if after.isascii() and after.isdigit() and len(after) < 5 else 0.0
        raise ClientError(code, fact, step, status=response.status_code, retry_after=seconds)


def _read_object(response: httpx.Response) -> Mapping[str, Any] | None:
    """Return an answer's JSON object; None where it is something else."""
    try:
        value: object = json.loads(response.content[:_ANSWER_BYTES_MAX])
    except (ValueError, RecursionError):
        return None
    return cast("Mapping[str, Any]", value) if isinstance(value, dict) else None


def _wait(state: tenacity.RetryCallState) -> float:
    """Return the seconds until the next attempt: what the node asked for, or 0.1 doubling up to 5, with jitter."""
    error = None if state.outcome is None else state.outcome.exception()
    asked = error.retry_after if isinstance(error, ClientError) else 0.0
    return max(asked, _BACKOFF(state))


def _read_receipt(key: str, ids: tuple[str, ...], state: Mapping[str, Any], name: str) -> Receipt:
    try:
        runs = tuple(Run(int(run["number"]), int(run["index"]), int(run["count"])) for run in state["runs"])
        return Receipt(key, ids, "published", runs, int(state["checkpoint"]), node=name)
    except (KeyError, TypeError, ValueError):
        raise _strange(name, 200) from None


def _strange(name: str, status: int) -> ClientError:
    return ClientError("CLIENT-02", f"{name} answered {status}, not as a glasslog node does", status=status)
