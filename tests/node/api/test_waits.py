"""Every wait in the API ends, and silent uploads give way to live ones."""

import json
from contextlib import AsyncExitStack, closing
from threading import Event

import pytest
import trio

from glasslog_node.api import error_responses, upload_slots
from glasslog_store.spool import Stage
from node.api_world import open_stream, request_head, with_api
from node.author_world import Office, until
from node.store_world import statement

LARGE = b"".join(statement(number, 2_000) for number in range(20))
CBOR = "application/cbor"


@pytest.fixture
def office(tmp_path):
    with closing(Office.new(tmp_path / "data")) as made:
        yield made


async def stall(api, stack, count):
    streams = [await stack.enter_async_context(await open_stream(api.address)) for _ in range(count)]
    for stream in streams:
        await stream.send_all(request_head(f"content-length: {len(LARGE)}") + LARGE[:20_000])
    await api.client.get("/health")  # by then the server has read them
    return streams


async def read_refusal(stream):
    answer = await stream.receive_some()
    assert answer.startswith(b"HTTP/1.1 503 ")
    assert b"retry-after: 1\r\n" in answer
    return json.loads(answer.partition(b"\r\n\r\n")[2])["fact"]


def test_a_live_upload_passes_any_number_of_silent_ones(office, monkeypatch):
    monkeypatch.setattr(upload_slots, "SILENCE_SECONDS_MAX", 0.5)

    async def work(api):
        async with AsyncExitStack() as stack:
            streams = await stall(api, stack, upload_slots.WAITING_MAX + 50)
            assert (await api.post(LARGE, CBOR)).status_code == 202
            assert "no data arrived" in await read_refusal(streams[0])
            assert "busy" in await read_refusal(streams[upload_slots.SLOTS])
            with trio.move_on_after(0.01) as unanswered:  # so the live upload has not waited for it
                await streams[len(streams) // 2].receive_some()
            assert unanswered.cancelled_caught

    with_api(office, work)


def test_a_silent_upload_keeps_its_slot_while_nobody_waits(office, monkeypatch):
    monkeypatch.setattr(upload_slots, "SILENCE_SECONDS_MAX", 0.01)

    async def work(api):
        async with AsyncExitStack() as stack:
            (stream,) = await stall(api, stack, 1)
            await trio.sleep(0.1)
            await stream.send_all(LARGE[20_000:])
            assert (await stream.receive_some()).startswith(b"HTTP/1.1 202 ")

    with_api(office, work)


def test_the_wait_for_a_slot_ends_and_frees_nothing_twice(office, monkeypatch):
    monkeypatch.setattr(upload_slots, "SILENCE_SECONDS_MAX", 1_000)
    monkeypatch.setattr(upload_slots, "WAIT_SECONDS_MAX", 0.1)

    async def work(api):
        async with AsyncExitStack() as stack:
            await stall(api, stack, upload_slots.SLOTS)
            for _ in range(2):
                refused = await api.post(LARGE, CBOR)
                assert (refused.status_code, refused.headers["retry-after"]) == (503, "1")
        monkeypatch.setattr(upload_slots, "WAIT_SECONDS_MAX", 1_000)
        assert (await api.post(LARGE, CBOR)).status_code == 202

    with_api(office, work)


def test_a_submission_to_a_stalled_disk_gets_503_and_is_logged_once_later(office, monkeypatch):
    async def work(api):
        await trio.sleep(0.05)  # the author has begun to wait for work
        monkeypatch.setattr(error_responses, "REQUEST_SECONDS_MAX", 0.2)
        disk = Event()
        office.store._submit(lambda _txn: disk.wait())
        try:
            late = await api.post(statement(0), CBOR, **{"idempotency-key": "first"})
            behind = await api.post(statement(1), CBOR)
        finally:
            disk.set()
        assert (late.status_code, late.headers["retry-after"]) == (503, "1")
        assert "may still carry out" in late.json()["fact"]
        assert (behind.status_code, behind.json()["code"]) == (503, "DISK-02")
        await until(lambda: (state := office.author.state("first")) and state.stage is Stage.SEALED)

        polled = await api.client.get("/v1/submissions/first?wait=published&timeout=1")  # longer than the limit
        assert (polled.status_code, office.store.spool_depth().unfinal) == (200, 1)

    with_api(office, work)
