"""The one HTTP client: what it asks again, how long it waits, and what it says of proxies and of pages."""

from __future__ import annotations

import time
from email.utils import formatdate
from types import SimpleNamespace

import pytest

from glasslog_host.http import http_client, retries
from glasslog_host.http.http_client import TRIES, ask
from glasslog_host.http.http_messages import NoResponseError
from glasslog_host.http.http_routes import is_local_host
from glasslog_host.text_files import plain_lines
from support.waiting import FOREVER, PATIENCE
from support.web_server import PAGE, Reply, serve

WHOLE = Reply(body=b"a whole file")


@pytest.fixture(autouse=True)
def _impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retries, "PAUSE_SECONDS", 0.002)
    for name in ("http_proxy", "https_proxy", "all_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)


@pytest.mark.parametrize("first", [*map(Reply, (429, 500, 502, 503, 504, 522)), Reply(body=b"a whole file", sent=5)])
def test_what_passes_is_asked_for_again(first: Reply) -> None:
    with serve(lambda _, before: WHOLE if before == 2 else first) as (url, asked):
        assert ask(f"{url}/file", size_max=99).body == b"a whole file"
    assert len(asked) == 3


@pytest.mark.parametrize("status", [400, 401, 403, 404])
def test_what_stays_is_asked_for_once(status: int) -> None:
    with serve(lambda *_: Reply(status, b"no")) as (url, asked):
        answer = ask(url, size_max=99)
    assert (answer.status, answer.body, len(asked)) == (status, b"no", 1)


def test_tries_are_bounded() -> None:
    with serve(lambda *_: Reply(503)) as (url, asked):
        assert ask(url, size_max=99).status == 503
    with serve(lambda *_: Reply(body=b"cut", sent=1)) as (url, cut), pytest.raises(NoResponseError, match="broke off"):
        ask(url, size_max=99)
    assert (len(asked), len(cut)) == (TRIES, TRIES)


@pytest.mark.extended
@pytest.mark.parametrize("form", ["seconds", "date"])
def test_retry_after_is_waited_for(form: str) -> None:
    now = time.time()
    later = {"seconds": "2", "date": formatdate(now + 2, usegmt=True)}[form]
    script = {0: Reply(503, headers={"retry-after": later, "date": formatdate(now, usegmt=True)}), 1: WHOLE}
    start = time.monotonic()
    with serve(lambda _, before: script[before]) as (url, _):
        assert ask(url, size_max=99).status == 200
    assert time.monotonic() - start >= 1.9


def test_server_that_asks_for_an_hour_is_left_alone() -> None:
    with serve(lambda *_: Reply(429, headers={"retry-after": "3600"})) as (url, asked):
        answer = ask(url, size_max=99)
    assert (answer.status, answer.retry_after, len(asked)) == (429, 3600, 1)


def test_time_bounds_all_tries_together(monkeypatch: pytest.MonkeyPatch) -> None:
    pauses = list[float]()
    monkeypatch.setattr(retries, "time", SimpleNamespace(monotonic=time.monotonic, sleep=pauses.append))
    monkeypatch.setattr(http_client, "RETRY_AFTER_SECONDS_MAX", FOREVER)  # only the deadline rules out a retry
    with serve(lambda *_: Reply(503, headers={"retry-after": f"{2 * PATIENCE:.0f}"})) as (url, asked):
        assert ask(url, size_max=99, ends=time.monotonic() + PATIENCE).status == 503
    assert (len(asked), sum(pauses)) == (1, 0)


def test_a_post_does_not_follow_a_redirect_to_another_page() -> None:
    moved = {
        "/old": Reply(302, b"elsewhere", {"location": "/new"}),
        "/new": WHOLE,
        "/round": Reply(302, headers={"location": "/round"}),
    }
    with serve(lambda path, _: moved[path]) as (url, _):
        answer = ask(f"{url}/old", size_max=99)
        assert (answer.url, answer.body) == (f"{url}/new", b"a whole file")
        assert ask(f"{url}/old", size_max=99, body=b"sent").status == 302
        with pytest.raises(NoResponseError, match="could not be followed"):
            ask(f"{url}/round", size_max=99)


def test_web_page_is_told_by_its_title() -> None:
    with serve(lambda *_: Reply(body=PAGE)) as (url, _):
        assert ask(url, size_max=999).page == "Sign in to continue"
    with serve(lambda *_: WHOLE) as (url, _):
        assert ask(url, size_max=999).page is None


def test_proxy_is_named_without_its_password(monkeypatch: pytest.MonkeyPatch) -> None:
    with serve(lambda *_: WHOLE) as (proxy, asked):
        monkeypatch.setenv("http_proxy", proxy.replace("http://", "http://me:secret@"))
        answer = ask("http://mirror.example/file", size_max=99)
    assert (answer.proxy, asked) == (proxy.removeprefix("http://"), ["http://mirror.example/file"])


def test_this_machine_is_never_asked_through_a_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    with serve(lambda *_: Reply(502)) as (proxy, proxied), serve(lambda *_: WHOLE) as (url, _):
        monkeypatch.setenv("http_proxy", proxy)
        for host in ("127.0.0.1", "localhost"):
            answer = ask(url.replace("127.0.0.1", host), size_max=99)
            assert (answer.body, answer.proxy) == (b"a whole file", None)
    assert not proxied


@pytest.mark.parametrize("host", ["127.8.9.1", "::1", "localhost.", "log.localhost"])
def test_this_machine_is_known_by_names_and_addresses(host: str) -> None:
    assert is_local_host(host)


@pytest.mark.parametrize("host", ["192.0.2.7", "2001:db8::7", "mirror.example", "notlocalhost"])
def test_other_machines_are_not_taken_for_this_one(host: str) -> None:
    assert not is_local_host(host)


def test_lines_are_read_as_they_were_before_an_editor_saved_them() -> None:
    assert plain_lines(b"\xef\xbb\xbfone\r\ntwo\r\n", 99) == b"one\ntwo\n"
    assert plain_lines(b"one\r\ntwo\r\n", 9) == b"one\r\ntwo\r\n"
