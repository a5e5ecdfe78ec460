"""What a server, or whatever stands before it, does to an answer is never held against the log."""

from __future__ import annotations

import gzip
import re
import shutil
import subprocess
import threading
from pathlib import Path
from typing import Any

from explorer.javascript import SOURCES, ask, prepare_node
from explorer.mirrors import write_mirror
from glasslog.bundle.builder import make_dated_bundle
from support.audit_ledger import make_world
from support.paths import SPECS
from support.waiting import PATIENCE
from support.web_server import PAGE, Reply, serve

HTML = {"content-type": "text/html"}
FILE = b"0123456789"
LIKE_GZIP = bytes.fromhex("1f8b08") + bytes(29)  # a hash can begin with anything
QUICK = {"pause": 1}


def outcome(read: Any) -> object:
    return read["refused"] if isinstance(read, dict) else read and bytes.fromhex(read)


def test_each_answer_means_what_it_does_to_an_audit() -> None:
    replies: dict[str, tuple[list[Reply], object]] = {
        "tile/0/000": ([Reply(body=FILE)], FILE),
        "called-html": ([Reply(body=FILE, headers=HTML)], FILE),
        "moved": ([Reply(302, headers={"location": "/log/target"})], FILE),
        "not-there": ([Reply(404, PAGE, HTML)], None),
        "bucket": ([Reply(403)], None),
        "checkpoint": ([Reply(403)], "unreachable"),
        "failing": ([Reply(500), Reply(500)], "unreachable"),
        "slow-origin": ([Reply(522), Reply(body=FILE)], FILE),
        "busy": ([Reply(503), Reply(body=FILE)], FILE),
        "overloaded": ([Reply(429), Reply(429)], "unreachable"),
        "cut-once": ([Reply(body=FILE, sent=4), Reply(body=FILE)], FILE),
        "cut": ([Reply(body=FILE, sent=4)] * 2, "unreadable"),
        "long": ([Reply(body=bytes(101))], "unreadable"),
        "packed": ([Reply(body=gzip.compress(bytes(20 << 20), 1), headers={"content-encoding": "gzip"})], "unreadable"),
        "tile/entries/000": ([Reply(body=gzip.compress(FILE))], "unreadable"),
        "tile/1/000.p/1": ([Reply(body=bytes.fromhex("28b52ffd") + FILE)], "unreadable"),
        "tile/2/000.p/1": ([Reply(body=LIKE_GZIP)], LIKE_GZIP),
        "index/4096/0/1": ([Reply(body=LIKE_GZIP + FILE)], LIKE_GZIP + FILE),
        "tile/0/001": ([Reply(body=PAGE, headers=HTML)], "unreadable"),
        "tile/0/002.p/3": ([Reply(body=PAGE, headers=HTML)], None),
        "witnessed/checkpoint": ([Reply(body=PAGE * 9, headers=HTML)], None),
    }

    def answer(path: str, before: int) -> Reply:
        return Reply(body=FILE) if path == "/log/target" else replies[path.removeprefix("/log/")][0][before]

    with serve(answer) as (url, asked):
        (found,) = ask("sources", [{"url": f"{url}/log", "limits": QUICK, "paths": list(replies), "most": 100}])
    assert dict(zip(replies, map(outcome, found["read"]), strict=True)) == {at: one for at, (_, one) in replies.items()}
    assert {path: asked.count(f"/log/{path}") for path in replies} == {at: len(one) for at, (one, _) in replies.items()}
    assert found["asked"][:2] == [["default", "omit", "no-referrer"], ["no-cache", "omit", "no-referrer"]]


def test_silence_ends_and_few_requests_are_open_at_once() -> None:
    over = threading.Event()

    def answer(path: str, _: int) -> Reply:
        if path == "/silent":
            over.wait(PATIENCE)
        return Reply(body=FILE)

    with serve(answer) as (url, _):
        silent = {"url": url, "limits": {"silence": 50}, "paths": ["silent"], "most": 100}
        many = {"url": url, "limits": {"inFlight": 3}, "paths": [str(one) for one in range(20)], "most": 100}
        try:
            given_up, all_read = ask("sources", [silent, many])
        finally:
            over.set()
    assert outcome(given_up["read"][0]) == "unreachable"
    assert (list(map(outcome, all_read["read"])), all_read["mostOpen"]) == ([FILE] * 20, 3)


def test_chosen_files_have_the_same_limits() -> None:
    (found,) = ask("sources", [{"files": {"a": "12", "b": "123"}, "paths": ["a", "b", "c"], "most": 2}])
    assert list(map(outcome, found["read"])) == [b"12", "unreadable", None]


def test_a_log_opens_at_an_address_and_not_behind_a_sign_in_page(tmp_path: Path) -> None:
    copy = write_mirror(make_world(), tmp_path)

    def answer(path: str, _: int) -> Reply:
        place, name = path[1:].split("/", 1)
        is_served = (place == "open" or name == "checkpoint") and (tmp_path / name).exists()
        return Reply(body=(tmp_path / name).read_bytes()) if is_served else Reply(body=PAGE, headers=HTML)

    with serve(answer) as (url, _):
        calls = [["entry", 8], ["witnesses"]]
        opened, closed = ask("log", [{**copy, "url": f"{url}/{at}/", "calls": calls} for at in ("open", "closed")])
    assert (opened["answers"][0]["author"]["name"], opened["answers"][1]) == ("lab-1.example", None)
    assert (closed["refused"], closed["state"]) == ("unreadable", "unable")


def test_programs_of_the_manual_run_as_they_stand(tmp_path: Path) -> None:
    world = make_world()
    (tmp_path / "policy").write_text(write_mirror(world, tmp_path)["policy"])
    (tmp_path / "entry.bundle").write_bytes(make_dated_bundle(world.reader(), 8))
    shutil.copy(SOURCES / "built/verifier.mjs", tmp_path)
    programs = re.findall(r"```js\n(.*?)```", (SPECS / "reference/explorer.md").read_text(), re.DOTALL)
    with serve(lambda path, _: Reply(body=(tmp_path / path[1:]).read_bytes())) as (url, _):
        for program, given in zip(programs, (["entry.bundle"], [url, "8"]), strict=True):
            (tmp_path / "verify.mjs").write_text(program)
            command = [prepare_node(), "verify.mjs", "policy", *given]
            said = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout
            assert said.startswith("lab-1.example ")
            assert str(world.founded.time + 100) in said
