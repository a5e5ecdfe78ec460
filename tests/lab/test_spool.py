"""The spool: nothing lost, nothing entered twice, whatever crashes, whatever the node does."""

from __future__ import annotations

import json
import os
import shutil
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from hashlib import sha256
from pathlib import Path
from typing import Any
from unittest import mock

import httpx2
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.crypto.cose import TAG
from glasslog.encoding.statement import Statement, encode_statement, to_json
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_host.errors import OperatingError
from glasslog_lab.client import Client, ClientError, Receipt
from glasslog_lab.spool import BATCH_BYTES_MAX, BATCH_STATEMENTS_MAX, Spool, pack, read_submissions, write_whole
from support.command_line import run_cli
from support.example_counts import few


class CrashError(BaseException):
    """The process dies here: no handler runs, and nothing is tidied up."""


def make(number: int, padding: int = 0) -> Statement:
    return {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": f"s{number}", "digest": {"sha256": bytes([number % 256]) * 32}}],
        "predicateType": "urn:x:y",
        "predicate": {"number": number, "padding": "x" * padding},
    }


class FakeNode:
    """Takes submissions as a node does: each key once; what ``faults`` says happens to the next requests."""

    def __init__(self) -> None:
        self.taken: dict[str, bytes] = {}
        self.ledger: list[bytes] = []
        self.faults: list[str] = []
        self.requests = 0

    def client(self, spool: Path | None, **how: Any) -> Client:
        transport = httpx2.MockTransport(self)
        return Client("http://node", spool=spool, transport=transport, sleep=lambda _: None, **how)

    def __call__(self, request: httpx2.Request) -> httpx2.Response:
        self.requests += 1
        fault = self.faults.pop(0) if self.faults else "none"
        if fault == "down":
            raise httpx2.ConnectError("refused")
        if fault == "busy":
            problem = {"code": "SUBMIT-02", "fact": "the spool is full", "next": "wait"}
            return httpx2.Response(429, json=problem, headers={"retry-after": "1"})
        answer = self._take(request) if request.method == "POST" else self._follow(request)
        if fault == "lost":
            raise httpx2.ReadError("the connection went away")
        return answer

    def _take(self, request: httpx2.Request) -> httpx2.Response:
        key, body = request.headers["idempotency-key"], request.content
        if self.taken.setdefault(key, body) != body:
            return httpx2.Response(409, json={"code": "SUBMIT-09", "fact": "used", "next": "x"})
        repeated = body in self.ledger
        if not repeated:
            self.ledger.append(body)
        count = body.count(b"predicateType")
        return httpx2.Response(202, json={"submission": key, "count": count, "repeated": repeated})

    def _follow(self, request: httpx2.Request) -> httpx2.Response:
        key = request.url.path.rpartition("/")[2]
        if key not in self.taken:
            return httpx2.Response(404, json={"code": "HTTP-10", "fact": "no such", "next": "x"})
        at = self.ledger.index(self.taken[key])
        count = self.taken[key].count(b"predicateType")
        runs = [{"number": at, "index": 10 * at, "count": count}]
        return httpx2.Response(200, json={"submission": key, "state": "published", "runs": runs, "checkpoint": 99})


@contextmanager
def crashing(after: int) -> Iterator[None]:
    """Let the process die before its ``after``-th change to a file or folder: later ones do not happen either.

    Threads that another test has left behind, as a killed recorder does, are none of this process's.
    """
    left, mine = after, threading.get_ident()

    def guard(act: Callable[..., Any]) -> Callable[..., Any]:
        def guarded(*arguments: Any, **how: Any) -> Any:
            nonlocal left
            if threading.get_ident() != mine:
                return act(*arguments, **how)
            if left <= 0:
                raise CrashError
            left -= 1
            return act(*arguments, **how)

        return guarded

    with (
        mock.patch.object(os, "fsync", guard(lambda _: None)),
        mock.patch.object(Path, "replace", guard(Path.replace)),
        mock.patch.object(Path, "unlink", guard(Path.unlink)),
        mock.patch.object(Path, "mkdir", guard(Path.mkdir)),
        mock.patch.object(Path, "open", guard(Path.open)),
    ):
        yield


@pytest.mark.journey
@settings(max_examples=few(60), deadline=None)
@given(
    crashes=st.lists(st.integers(0, 40), max_size=4),
    faults=st.lists(st.lists(st.sampled_from(["none", "down", "lost", "busy"]), max_size=6), min_size=5, max_size=5),
    count=st.integers(1, 4),
    copies=st.booleans(),
)
def test_whatever_crashes_each_statement_enters_once(
    crashes: list[int], faults: list[list[str]], count: int, copies: bool
) -> None:
    with tempfile.TemporaryDirectory() as base, mock.patch.object(os, "fsync", return_value=None):
        folder, node = Path(base, "spool"), FakeNode()
        spool = Spool(folder)
        items = [item for number in range(count) for item in pack([encode_statement(make(number))])]
        for number, after in enumerate(crashes):
            node.faults = list(faults[number])
            with crashing(after):
                try:
                    for item in items:
                        spool.put(item)
                    with node.client(folder, patience=0) as client:
                        client.send_spool(wait=True)
                except CrashError, ClientError:
                    continue
        node.faults = []
        for item in items:
            spool.put(item)
        if copies:
            shutil.copytree(folder, Path(base, "stick"))
            with node.client(Path(base, "stick")) as client:
                assert not client.send_spool(wait=True).problems
        with node.client(folder) as client:
            assert not client.send_spool(wait=True).problems
        assert sorted(node.ledger) == sorted(item.body for item in items)
        assert spool.names() == []
        assert spool.unpublished() == []
        receipts = {path.name.partition(".")[0] for path in (folder / "done").glob("*.published.json")}
        assert receipts == {item.key for item in items}


def test_the_property_sees_a_client_that_makes_up_new_keys() -> None:
    node = FakeNode()
    body = encode_statement(make(1))
    for key in ("a", "b"):
        node(
            httpx2.Request(
                "POST", "http://node/v1/submissions", headers={"idempotency-key": key}, content=body + key.encode()
            )
        )
    assert len(node.ledger) == 2


def test_file_name_is_the_id_of_its_only_statement(tmp_path: Path) -> None:
    (item,) = pack([encode_statement(make(1))])
    Spool(tmp_path).put(item)
    assert item.ids == (item.key,) == (sha256(encode_statement(make(1))).hexdigest(),)
    assert (tmp_path / f"{item.key}.cbor").read_bytes() == encode_statement(make(1))


@given(st.lists(st.integers(0, 3 * BATCH_BYTES_MAX // 20), max_size=12))
@settings(max_examples=few(30), deadline=None)
def test_batches_keep_order_limits_and_are_the_same_every_time(sizes: list[int]) -> None:
    items = [bytes(size + 1) for size in sizes]
    batches = list(pack(items))
    assert b"".join(batch.body for batch in batches) == b"".join(items)
    assert [batch.key for batch in batches] == [batch.key for batch in pack(items)]
    assert all(len(batch.body) <= BATCH_BYTES_MAX or len(batch.ids) == 1 for batch in batches)
    assert len(list(pack([b"x"] * (BATCH_STATEMENTS_MAX + 1)))) == 2


def test_damaged_foreign_and_refused_files_do_not_keep_the_rest(tmp_path: Path) -> None:
    spool, node = Spool(tmp_path), FakeNode()
    good, bad = (next(pack([encode_statement(make(number))])) for number in (1, 2))
    spool.put(good)
    spool.put(bad)
    (tmp_path / f"{bad.key}.cbor").write_bytes(b"\x00" + bad.body)
    (tmp_path / "notes.txt").write_text("hello")
    (tmp_path / "statements.jsonl").write_text(to_json(make(3)) + "\n\n" + to_json(make(4)) + "\n")
    (tmp_path / "array.json").write_text(f" [ {to_json(make(5))} , {to_json(make(6))} ] ")
    (tmp_path / "broken.json").write_text("{")
    (tmp_path / "link.json").symlink_to("/etc/passwd")
    os.mkfifo(tmp_path / "pipe.json")
    (tmp_path / ".partial").write_text("left by a crash")
    with node.client(tmp_path) as client:
        drained = client.send_spool(wait=True)
    codes = sorted((problem.code, problem.fact.split()[0].rpartition("/")[2]) for problem in drained.problems)
    assert codes == [
        ("SPOOL-02", "link.json"),
        ("SPOOL-02", "notes.txt"),
        ("SPOOL-02", "pipe.json"),
        ("SPOOL-03", f"{bad.key}.cbor"),
        ("SPOOL-04", "broken.json"),
    ]
    assert sum(len(receipt.ids) for receipt in drained.receipts) == 5
    assert (tmp_path / "done" / "statements.jsonl").exists()


def test_what_the_node_refuses_for_good_is_moved_aside_with_the_reason(tmp_path: Path) -> None:
    node = FakeNode()
    item, other = (next(pack([encode_statement(make(number))])) for number in (1, 2))
    node.taken[item.key] = b"other bytes"
    for one in (item, other):
        Spool(tmp_path).put(one)
    with node.client(tmp_path) as client:
        drained = client.send_spool(wait=True)
    assert [problem.code for problem in drained.problems] == ["SUBMIT-09"]
    assert [receipt.submission for receipt in drained.receipts] == [other.key]
    reason = json.loads((tmp_path / "refused" / f"{item.key}.json").read_text())
    assert (reason["code"], reason["statements"]) == ("SUBMIT-09", [item.key])
    assert (tmp_path / "refused" / f"{item.key}.cbor").read_bytes() == item.body


@pytest.mark.parametrize(
    ("name", "content", "line"),
    [
        ("a.json", b"", "SPOOL-04 * is not a valid attestation file: STMT-02 not JSON"),
        ("a.json", b"[" + b"[" * 100_000, "SPOOL-04 * is not a valid attestation file: not JSON"),
        ("a.json", b"[{}", "SPOOL-04 * is not a valid attestation file: not JSON"),
        ("a.json", b"[{}]", "SPOOL-04 * is not a valid attestation file: attestation 0: STMT-08 "),
        ("a.json", b"[{}] x", "SPOOL-04 * is not a valid attestation file: "),
        ("a.json", b"\xff", "SPOOL-04 * is not a valid attestation file: not JSON"),
        ("a.json", b'[{"_type":1,"_type":1}]', "SPOOL-04 * is not a valid attestation file: attestation 0: STMT-"),
        ("a.jsonl", b"\n{}\n", "SPOOL-04 * is not a valid attestation file: line 2: STMT-08"),
        ("a.cbor", b"\xa0", "SPOOL-04 * is not a valid attestation file: attestation 0: STMT-"),
        ("a.cbor", b"\xff", "SPOOL-04 * is not a valid attestation file: attestation 0: CBOR-"),
        ("a.cose", bytes([0xC0 | TAG, 0x80]), "SPOOL-04 * is not a valid attestation file: COSE-"),
        ("a.txt", b"", "SPOOL-02 * has an unknown file type"),
    ],
)
def test_malformed_file_is_one_line(tmp_path: Path, name: str, content: bytes, line: str) -> None:
    path = tmp_path / name
    path.write_bytes(content)
    with pytest.raises(OperatingError) as caught:
        read_submissions(path)
    said = str(caught.value).replace(str(path), "*")
    assert said.startswith(line)
    assert "\n" not in said
    assert ". Next: " in said


def test_folder_that_cannot_be_written_or_read_is_one_line(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    (item,) = pack([encode_statement(make(1))])
    with pytest.raises(OperatingError, match=r"SPOOL-01 .*Next: "):
        Spool(tmp_path / "file").put(item)
    with pytest.raises(OperatingError, match=r"SPOOL-02 .*Next: "):
        Spool(tmp_path / "none").names()


def test_failed_write_leaves_nothing_behind(tmp_path: Path) -> None:
    with mock.patch.object(os, "fsync", side_effect=OSError(28, "No space left on device")), pytest.raises(OSError):
        write_whole(tmp_path / "x", b"data")
    assert list(tmp_path.iterdir()) == []


def test_receipt_of_a_damaged_done_folder_is_passed_over(tmp_path: Path) -> None:
    (tmp_path / "done").mkdir()
    (tmp_path / "done" / "x.taken.json").write_text("{}")
    (tmp_path / "done" / f"{'0' * 64}.taken.json").write_text("[")
    assert Spool(tmp_path).unpublished() == [("0" * 64, ())]


def test_receipt_finds_a_place_across_runs() -> None:
    from glasslog_lab.client import Run

    receipt = Receipt("s", ("a", "b", "c"), "published", (Run(5, 70, 2), Run(7, 90, 1)), 99)
    assert [receipt.index(position) for position in range(4)] == [70, 71, 90, None]


# --- the gate ---------------------------------------------------------------------------------------


def make_misspelt(number: int) -> Statement:
    return {**make(number), "predicateType": "urn:glasslog:predicate:modle:v1"}


def test_what_the_gate_refuses_is_neither_kept_nor_sent(tmp_path: Path) -> None:
    node = FakeNode()
    with node.client(tmp_path / "spool") as client, client.stream() as stream:
        for send in (lambda one: client.submit([make(1), one]), stream.send):
            with pytest.raises(OperatingError, match="GATE-04"):
                send(make_misspelt(2))
        stream.send(make(3))
    assert [b"modle" in body for body in node.ledger] == [False]
    assert [path for path in (tmp_path / "spool").iterdir() if path.name != "done"] == []


def test_what_is_meant_as_it_stands_says_so_to_whoever_sends_the_spool(tmp_path: Path) -> None:
    sent = list[str]()

    class Node(FakeNode):
        def __call__(self, request: httpx2.Request) -> httpx2.Response:
            sent.append(f"{request.method} {request.url.raw_path.decode()}")
            return super().__call__(request)

    (waiting,) = pack([encode_statement(make_misspelt(1))])
    Spool(tmp_path).put(waiting)  # by software that asks no gate
    Client(spool=tmp_path).submit([make_misspelt(1), make(2)], as_is=True)
    Client(spool=tmp_path).submit([make_misspelt(1)], as_is=True)
    assert sorted(path.suffixes for path in tmp_path.iterdir()) == [[".as-is", ".cbor"]] * 2
    with Node().client(tmp_path) as client:
        assert client.send_spool().problems == ()
    assert sent == ["POST /v1/submissions?as_is=true"] * 2


def test_refused_submission_of_a_spool_is_kept_with_the_command_that_sends_it(tmp_path: Path) -> None:
    (waiting,) = pack([encode_statement(make_misspelt(1))])
    Spool(tmp_path).put(waiting)
    node = FakeNode()
    with node.client(tmp_path) as client:
        (problem,) = client.send_spool().problems
    kept = tmp_path / "refused" / f"{waiting.key}.cbor"
    assert (problem.code, node.ledger, kept.read_bytes()) == ("GATE-04", [], waiting.body)
    assert f"glasslog log submit {kept} --as-is --key {waiting.key} --node CONFIG" in problem.next_step


def test_what_the_node_has_already_is_not_judged_again(tmp_path: Path) -> None:
    (waiting,) = pack([encode_statement(make_misspelt(1))])
    node = FakeNode()
    node.taken[waiting.key] = waiting.body
    node.ledger.append(waiting.body)
    with node.client(None) as client:
        assert client.submit([make_misspelt(1)])[0].taken
    Spool(tmp_path).put(waiting)
    with node.client(tmp_path) as client:
        assert len(client.send_spool().receipts) == 1
    assert node.ledger == [waiting.body]


def test_statements_are_encoded_by_the_newest_rules(tmp_path: Path) -> None:
    unnamed: Statement = {**make(1), "subject": [{"digest": {"sha256": b"\x01" * 32}}]}
    node = FakeNode()
    with node.client(None) as client:
        (receipt,) = client.submit([unnamed])
    (tmp_path / "named by hand.json").write_text(to_json(unnamed))
    with node.client(tmp_path) as client:
        assert client.send_spool().receipts == (receipt,)


@settings(max_examples=few(40), deadline=None)
@given(steps=st.lists(st.tuples(st.integers(0, 3), st.booleans(), st.integers(0, 60)), max_size=5))
def test_a_growing_file_is_logged_once_whatever_crashes(steps: list[tuple[int, bool, int]]) -> None:
    """Two jobs use one name: the first keeps its file open, and the second opens it for each write."""
    with tempfile.TemporaryDirectory() as base, mock.patch.object(os, "fsync", return_value=None):
        path, node, written = Path(base, "job.jsonl"), FakeNode(), list[Statement]()
        with path.open("ab", buffering=0) as kept_open, node.client(Path(base)) as client:
            for count, reopens, crash_after in steps:
                lines = [make(len(written) + number) for number in range(count)]
                with path.open("ab") if reopens else nullcontext(kept_open) as file:
                    file.write("".join(to_json(line) + "\n" for line in lines).encode())
                written += lines
                with suppress(CrashError), crashing(crash_after):
                    client.send_spool()
            assert client.send_spool(wait=True).problems == ()
        assert all(b"".join(node.ledger).count(encode_statement(line)) == 1 for line in written)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
@pytest.mark.parametrize("complete", [0, 1, 2])
def test_the_lines_before_an_unfinished_one_are_sent_and_the_rest_follows_once(
    tmp_path: Path, complete: int, encoding: str
) -> None:
    statements = [make(number) for number in range(4)]
    lines = [to_json(statement) + "\n" for statement in statements]
    data = "".join(lines).encode(encoding)
    cut = len("".join(lines[:complete]).encode(encoding)) + 41
    node = FakeNode()
    with (tmp_path / "job.jsonl").open("ab", buffering=0) as file, node.client(tmp_path) as client:
        file.write(data[:cut])
        for _ in range(2):  # the job may have been killed, so the rest is reported until it is complete
            assert [problem.code for problem in client.send_spool().problems] == ["SPOOL-04"]
            assert b"".join(node.ledger) == b"".join(map(encode_statement, statements[:complete]))
        file.write(data[cut:])
        assert client.send_spool().problems == ()
    assert b"".join(node.ledger) == b"".join(map(encode_statement, statements))


def test_a_refusal_is_reported_until_its_file_is_deleted(tmp_path: Path) -> None:
    (item,) = pack([encode_statement(make_misspelt(1))])
    Spool(tmp_path).put(item)
    with FakeNode().client(tmp_path) as client:
        for _ in range(2):
            assert [problem.code for problem in client.send_spool().problems] == ["GATE-04"]
        Spool(tmp_path).refused_path(item).unlink()
        assert client.send_spool().problems == ()


@pytest.mark.parametrize("wait", [False, True])
def test_what_the_node_has_forgotten_is_reported_and_not_sent_again_unasked(tmp_path: Path, wait: bool) -> None:
    with FakeNode().client(tmp_path) as client:
        (lost,) = client.submit([make(1)])
    Client(spool=tmp_path).submit([make(2)])
    restored = FakeNode()
    with restored.client(tmp_path) as client:
        drained = client.send_spool(wait=wait)
        assert (len(drained.receipts), [problem.code for problem in drained.problems]) == (1, ["HTTP-10"])
        assert len(restored.ledger) == 1
        shutil.move(tmp_path / "done" / f"{lost.submission}.cbor", tmp_path)
        assert (client.send_spool(wait=wait).problems, len(restored.ledger)) == ((), 2)


def write_lines(path: Path, statements: list[Statement]) -> None:
    path.write_text("".join(to_json(statement) + "\n" for statement in statements))


@pytest.mark.parametrize("kept", [[0, 1], [1, 2], [0, 3, 2], [2, 1, 0, 3]])
def test_editing_an_imported_file_logs_only_its_new_lines(tmp_path: Path, kept: list[int]) -> None:
    node = FakeNode()
    write_lines(tmp_path / "job.jsonl", [make(number) for number in range(3)])
    with node.client(tmp_path) as client:
        client.send_spool()
        write_lines(tmp_path / "done" / "job.jsonl", [make(number, 7 * (number == 3)) for number in kept])
        assert client.send_spool(wait=True).problems == ()
    logged = b"".join(node.ledger)
    counts = [logged.count(encode_statement(make(number, 7 * (number == 3)))) for number in range(4)]
    assert counts == [1, 1, 1, int(3 in kept)]


def test_removing_a_refused_line_from_an_imported_file_logs_the_others_once(tmp_path: Path) -> None:
    node, good = FakeNode(), [make(number) for number in range(2, BATCH_STATEMENTS_MAX + 5)]
    write_lines(tmp_path / "job.jsonl", [make_misspelt(1), *good])
    with node.client(tmp_path) as client:
        assert [problem.code for problem in client.send_spool().problems] == ["GATE-04"]
        write_lines(tmp_path / "done" / "job.jsonl", good)
        client.send_spool()
    logged = b"".join(node.ledger)
    assert {logged.count(encode_statement(statement)) for statement in good} == {1}


def test_attestations_in_a_subfolder_get_a_warning(tmp_path):
    for name in ("rank0/deep", ".hidden", "done", "."):
        (tmp_path / name).mkdir(parents=True, exist_ok=True)
        write_lines(tmp_path / name / "job.jsonl", [make(1)])
    done = run_cli("log", "submit", tmp_path, "--dry-run")
    (warning,) = [line for line in done.stderr.splitlines() if line.startswith("Warning")]
    assert str(tmp_path / "rank0" / "deep" / "job.jsonl") in warning


def test_a_full_queue_gets_a_withdrawal_and_its_target_before_any_waiting(tmp_path: Path) -> None:
    target = make(1)
    digest = {STATEMENT: sha256(encode_statement(target)).digest()}
    withdrawal = make(2) | {"predicateType": Withdrawal.type_uri(), "predicate": {"target": {"digest": digest}}}
    files = [next(pack([encode_statement(each)])) for each in (make(0), target, make(3), withdrawal)]
    for second, file in enumerate(files):
        Spool(tmp_path).put(file)
        os.utime(tmp_path / f"{file.key}.cbor", (second, second))
    node = FakeNode()
    taken_before_pauses: list[list[str]] = []

    def answer(request: httpx2.Request) -> httpx2.Response:
        if request.headers.get("idempotency-key") == files[0].key:
            return httpx2.Response(429, json={"code": "SUBMIT-02", "fact": "full", "next": "wait"})
        return node(request)

    def pause(_seconds: float) -> None:
        taken_before_pauses.append(list(node.taken))

    client = Client("http://node", spool=tmp_path, transport=httpx2.MockTransport(answer), sleep=pause)
    with client, pytest.raises(ClientError, match="SUBMIT-02"):
        client.send_spool(as_is=True)
    assert taken_before_pauses[0] == list(node.taken) == [files[1].key, files[3].key]
