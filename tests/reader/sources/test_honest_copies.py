"""Honest copies that do not arrive whole, or that the reader's policy does not fit: none is called broken."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import cache
from pathlib import Path
from threading import Event

import pytest

from glasslog.bundle.builder import make_dated_bundle
from glasslog.crypto.identity import Ed25519Key
from glasslog.trust.policy import Policy
from glasslog_cli.__main__ import run
from glasslog_host.http import http_client, retries
from glasslog_reader.sources.entry_reader import SourceReader
from support.audit_ledger import seed
from support.command_line import run_cli
from support.small_log import SmallLog, make_checkpoint, make_validators
from support.waiting import PATIENCE
from support.web_server import PAGE, Reply, Script, serve
from system.tamperings.published import Files, ServedFiles, grown

LAST = "/tile/entries/001.p/55"


@cache
def honest() -> Files:
    """A log of two bundles."""
    return grown()[1]


def answer(path: str, files: Files | None = None) -> Reply:
    """What a web server says that has the log's files, and nothing else."""
    found = (honest() if files is None else files).get(path.removeprefix("/"))
    return Reply(404, b"not found") if found is None else Reply(body=found)


def but(path: str, reply: Reply) -> Script:
    """The honest log, but for what begins with one path."""
    return lambda asked, _: reply if asked.startswith(path) else answer(asked)


def without(reply: Reply) -> Script:
    """The honest log without its last bundle, in whose place is something else, under both of its names."""
    return lambda asked, _: reply if asked in (LAST, "/tile/entries/001") else answer(asked)


def foreign(path: str, _: int) -> Reply:
    log = SmallLog()
    log.append([b"a module and its version"] * 20)
    return answer(path, {**log.files, "checkpoint": make_checkpoint(log.checkpoint, make_validators(4)[:3])})


def moved(place: str) -> Reply:
    return Reply(302, headers={"location": place})


def older_key(policy: Policy) -> Policy:
    """The policy as it was before one institute changed a key."""
    bft = policy.bft()
    first, *others = bft.members
    before = replace(first, ed25519=Ed25519Key(seed("before")).public)
    return Policy.build(bft.origin, bft.network, [before, *others])


def other_network(policy: Policy) -> Policy:
    bft = policy.bft()
    return Policy.build(bft.origin, "another", bft.members)


COPIES: dict[str, tuple[Script, int, str]] = {
    "a file is missing": (without(Reply(404)), 2, "leaves 256 to 310 are missing"),
    "a page stands for what is not there": (without(Reply(body=b"<html><title>Page not found")), 2, "Page not found"),
    "a sign-in page": (lambda *_: Reply(body=PAGE), 2, "Sign in to continue"),
    "503 with Retry-After": (
        but("/tile/0", Reply(503, headers={"retry-after": "3600"})),
        2,
        "asks to retry in 3600 seconds",
    ),
    "503 that passes": (
        lambda path, before: answer(path) if before else Reply(503, headers={"retry-after": "0"}),
        0,
        "INTACT",
    ),
    "403, as buckets answer": (without(Reply(403)), 2, "leaves 256 to 310 are missing"),
    "the connection is cut": (
        but(LAST, replace(answer(LAST), sent=700)),
        2,
        "the connection broke off",
    ),
    "a foreign log": (foreign, 2, "another kind of log"),
    "an empty file": (but("/checkpoint", Reply()), 2, "checkpoint: it is empty"),
    "a redirect to a sign-in page": (
        lambda path, _: Reply(body=PAGE) if path == "/login" else moved("/login"),
        2,
        "/login",
    ),
    "a redirect to the copy": (
        lambda path, _: answer(path[4:]) if path.startswith("/new") else moved(f"/new{path}"),
        0,
        "INTACT",
    ),
}


@pytest.fixture
def policy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(retries, "PAUSE_SECONDS", 0.002)
    (tmp_path / "policy").write_bytes(grown()[2].format())
    return tmp_path / "policy"


def audit(*words: object) -> tuple[int, str]:
    """Run ``glasslog audit``; give its status and all that it prints."""
    status, out, err = run_cli("audit", "--log", *words)
    said = out + err
    print(f"status {status}\n{said}")  # noqa: T201 - seen where a test fails
    assert "BROKEN" not in said
    assert status == 0 or "Next: " in said
    return status, said


@pytest.mark.parametrize("name", COPIES)
def test_copy_that_does_not_arrive_whole_is_not_called_broken(name: str, policy: Path) -> None:
    script, status, words = COPIES[name]
    with serve(script) as (url, _):
        ended, said = audit(url, "--policy", policy)
    assert (ended, words in said) == (status, True)


def test_copy_on_a_silent_server_is_not_called_broken(policy: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_client, "SILENCE_SECONDS", 0.3)
    audit_ended = Event()

    def silent(path: str, _: int) -> Reply:
        if path == LAST:
            audit_ended.wait(PATIENCE)
        return answer(path)

    with serve(silent) as (url, _):
        try:
            ended, said = audit(url, "--policy", policy)
        finally:
            audit_ended.set()
    assert (ended, "no data for 0.3 seconds" in said) == (2, True)


@pytest.mark.parametrize(
    ("other", "words"),
    [
        (older_key, "the policy does not know the keys of institute-0.example"),
        (other_network, "the policy is for ledger.example/audited on network another"),
    ],
)
def test_policy_that_does_not_fit_leaves_open_whose_log_it_is(
    other: Callable[[Policy], Policy], words: str, policy: Path
) -> None:
    policy.write_bytes(other(grown()[2]).format())
    with serve(lambda path, _: answer(path)) as (url, _):
        ended, said = audit(url, "--policy", policy)
    assert (ended, words in said) == (3, True)


def test_bundle_of_a_key_that_the_policy_does_not_know_asks_for_a_newer_policy(
    policy: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    policy.write_bytes(older_key(grown()[2]).format())
    (tmp_path / "bundle").write_bytes(make_dated_bundle(SourceReader(ServedFiles(honest())), 8))
    assert run(["verify", str(tmp_path / "bundle"), "--policy", str(policy)]) == 2
    assert "run `glasslog log policy update`" in capsys.readouterr().err


def test_policy_that_an_editor_saved_anew_is_read(policy: Path) -> None:
    policy.write_bytes(b"\xef\xbb\xbf" + policy.read_bytes().replace(b"\n", b"\r\n"))
    with serve(lambda path, _: answer(path)) as (url, _):
        assert audit(url, "--policy", policy)[0] == 0


def test_proxy_in_the_way_is_named(policy: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with serve(lambda *_: Reply(407)) as (proxy, asked):
        monkeypatch.setenv("http_proxy", proxy)
        ended, said = audit("http://mirror.example/log", "--policy", policy)
    assert asked == ["http://mirror.example/log/checkpoint"]
    assert (ended, f"the proxy {proxy.removeprefix('http://')}" in said) == (2, True)


def test_older_version_after_a_newer_one(policy: Path, tmp_path: Path) -> None:
    (tmp_path / "newer.note").write_bytes(honest()["checkpoint"])
    with serve(lambda path, _: answer(path, grown()[0])) as (url, _):
        ended, said = audit(url, "--policy", policy, "--since", tmp_path / "newer.note")
    assert (ended, "this log ends before it, at size 109" in said) == (3, True)
