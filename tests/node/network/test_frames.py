"""The framing of member links, the send queue, the hello and the gossip batch: codecs, in whatever pieces."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.errors import AdmissionError, DecodeError
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog_node.network.frames import FRAME_BYTES_MAX, FrameReader, frame_header, join_payloads, split_payloads
from glasslog_node.network.link import RUN_BYTES, WRITE_BYTES, Hello, SendQueue, decode_hello, hello_size
from glasslog_node.network.transport import Lane, PeerAddress

messages = st.lists(
    st.tuples(st.sampled_from(Lane), st.sampled_from([1, 2, 300, WRITE_BYTES - 4, WRITE_BYTES, 3 * WRITE_BYTES + 7])),
    max_size=12,
)


@given(messages, st.lists(st.sampled_from([1, 3, 5000, 70_000]), min_size=1, max_size=9), st.lists(st.booleans()))
def test_messages_survive_queue_and_frames_in_any_pieces(
    sent: list[tuple[Lane, int]], cuts: list[int], writes: list[bool]
) -> None:
    queue, reader = SendQueue(), FrameReader()
    originals = [bytes([number, lane.value]) + b"!" * size for number, (lane, size) in enumerate(sent)]
    wire = b""
    for index, ((lane, _), message) in enumerate(zip(sent, originals, strict=True)):
        assert queue.push(message, lane)
        if writes[index : index + 1] == [True]:
            wire += queue.next_write()
    while queue:
        write = queue.next_write()
        assert 0 < len(write) <= 2 * WRITE_BYTES
        wire += write
    assert queue.next_write() == b""
    received: list[bytes] = []
    at = turn = 0
    while at < len(wire):
        size, turn = cuts[turn % len(cuts)], turn + 1
        size = size if turn < 3000 else 70_000
        received += reader.feed(wire[at : at + size])
        at += size
    for lane in Lane:
        expected = [m for (each, _), m in zip(sent, originals, strict=True) if each is lane]
        assert [m for m in received if m in expected] == expected
    assert sorted(received) == sorted(originals)


def test_frame_in_single_bytes_costs_no_more_than_its_size() -> None:
    reader = FrameReader()
    wire = frame_header(FRAME_BYTES_MAX, Lane.BULK, last=True) + bytes(FRAME_BYTES_MAX)
    messages_seen = [message for at in range(len(wire)) for message in reader.feed(wire[at : at + 1])]
    assert messages_seen == [bytes(FRAME_BYTES_MAX)]


@given(st.binary(max_size=2000))
def test_frame_reader_accepts_or_refuses_any_bytes(data: bytes) -> None:
    with contextlib.suppress(DecodeError):  # anything else is a failure
        for message in FrameReader().feed(data):
            assert message


@pytest.mark.parametrize(
    ("wire", "code"),
    [
        (b"\x04\x00\x00\x01x", "WIRE-20"),
        (b"\x80\x00\x00\x01x", "WIRE-20"),
        (b"\x01\x00\x00\x00", "WIRE-22"),
        (b"\x01" + (FRAME_BYTES_MAX + 1).to_bytes(3, "big"), "WIRE-21"),
        (b"\x01\xff\xff\xff", "WIRE-21"),
    ],
)
def test_frame_reader_refuses_bad_headers_before_their_data(wire: bytes, code: str) -> None:
    with pytest.raises(DecodeError, match=code):
        list(FrameReader().feed(wire))


@pytest.mark.parametrize("lane", Lane)
def test_frame_reader_refuses_a_message_that_grows_past_its_bound(lane: Lane) -> None:
    reader = FrameReader()
    piece = frame_header(FRAME_BYTES_MAX, lane, last=False) + bytes(FRAME_BYTES_MAX)
    for _ in range(MESSAGE_BYTES_MAX // FRAME_BYTES_MAX):
        assert list(reader.feed(piece)) == []
    with pytest.raises(DecodeError, match="WIRE-21"):
        list(reader.feed(piece[:4]))


def test_send_queue_full_by_bytes_or_count_refuses_and_keeps_the_rest() -> None:
    queue = SendQueue(bytes_max=10, messages_max=3)
    assert queue.push(bytes(8), Lane.BULK)
    assert not queue.push(bytes(3), Lane.CONTROL)
    assert queue.push(b"a", Lane.CONTROL)
    assert queue.push(b"b", Lane.CONTROL)
    assert not queue.push(b"c", Lane.CONTROL)
    assert list(FrameReader().feed(queue.next_write())) == [b"a", b"b", bytes(8)]
    assert queue.queued_bytes == 0


def test_waiting_control_messages_leave_in_one_write() -> None:
    queue = SendQueue()
    for number in range(500):
        queue.push(b"vote %d" % number, Lane.CONTROL)
    queue.push(bytes(1_000_000), Lane.BULK)
    assert len(list(FrameReader().feed(queue.next_write()))) == 500


_speakers = (
    st.binary(min_size=32, max_size=32),
    st.from_regex(r"[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?", fullmatch=True),
    st.binary(min_size=RUN_BYTES, max_size=RUN_BYTES),
)
_rules = st.tuples(st.integers(1, 65_535), st.integers(1, 65_535)).map(lambda both: (min(both), max(both)))
_software = st.text(st.characters(min_codepoint=0x20, max_codepoint=0x7E), max_size=255)
hellos = st.builds(Hello, *_speakers, _rules, _software)


@given(hellos)
def test_hello_decodes_to_what_was_encoded(hello: Hello) -> None:
    data = hello.encode()
    assert decode_hello(data) == hello
    read = 0
    while read < len(data):  # as it is read: never more than there is, and always some more
        size = hello_size(data[:read])
        assert read < size <= len(data)
        read = size
    assert hello_size(data) == len(data)


@given(st.binary(max_size=200))
def test_decode_hello_refuses_anything_else(data: bytes) -> None:
    with pytest.raises(DecodeError, match="LINK-01"):
        decode_hello(data)


@given(hellos, st.integers(0, 400))
def test_decode_hello_refuses_wrong_length(hello: Hello, cut: int) -> None:
    data = hello.encode()
    for wrong in (data[: min(cut, len(data) - 1)], data + b"x"):
        with pytest.raises(DecodeError, match="LINK-01"):
            decode_hello(wrong)


@pytest.mark.parametrize(
    "hello",
    [
        Hello(b"g" * 32, "a", bytes(RUN_BYTES), rules=(0, 1)),
        Hello(b"g" * 32, "a", bytes(RUN_BYTES), rules=(2, 1)),
        Hello(b"g" * 32, "a", bytes(RUN_BYTES), software="a\x1b[2J"),
    ],
)
def test_decode_hello_refuses_no_rules_and_what_a_terminal_would_obey(hello: Hello) -> None:
    with pytest.raises(DecodeError, match="LINK-01"):
        decode_hello(hello.encode())


def test_hello_has_the_specified_bytes_and_no_other_version_is_read() -> None:
    hello = Hello(b"g" * 32, "lab-a", b"r" * 16, (1, 3), "glasslog")
    after_version = b"g" * 32 + b"r" * 16 + b"\5lab-a" + b"\0\1\0\3" + b"\x08glasslog"
    assert hello.encode() == b"glasslog\0\3" + after_version
    for version in (b"\0\1", b"\0\2", b"\0\4"):
        with pytest.raises(DecodeError, match="LINK-02"):
            decode_hello(b"glasslog" + version + after_version)


def test_hello_check_says_what_differs() -> None:
    run = bytes(RUN_BYTES)
    good = Hello(b"g" * 32, "a", run)
    good.check(genesis_hash=b"g" * 32, name="a")
    for hello, code in (
        (Hello(b"h" * 32, "a", run), "LINK-03"),
        (Hello(b"g" * 32, "b", run), "LINK-04"),
    ):
        with pytest.raises(AdmissionError, match=code):
            hello.check(genesis_hash=b"g" * 32, name="a")


@given(st.lists(st.binary(min_size=1, max_size=300)))
def test_batch_splits_into_what_was_joined(payloads: list[bytes]) -> None:
    assert list(split_payloads(join_payloads(payloads))) == payloads


@given(st.lists(st.binary(min_size=1, max_size=30), min_size=1), st.integers(1, 33))
def test_split_payloads_refuses_a_torn_batch(payloads: list[bytes], cut: int) -> None:
    data = join_payloads(payloads)
    whole = {sum(len(p) + 4 for p in payloads[:count]) for count in range(len(payloads) + 1)}
    if len(data) - cut not in whole:
        with pytest.raises(DecodeError, match="GOSSIP-04"):
            list(split_payloads(data[: len(data) - cut] if cut < len(data) else b"\0"))


def test_peer_address_refuses_a_key_of_another_length() -> None:
    with pytest.raises(ValueError, match="31 bytes"):
        PeerAddress(bytes(31))
