"""Whatever is taken for a plain request, h11 reads alike, and ends at the same byte."""

from __future__ import annotations

import h11
import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog_node.api.plain import format_head, read_head

NAMES = b"Host host Content-Length Transfer-Encoding connection Expect Upgrade X-A x_a".split()
VALUES = [b"n", b"3", b"03", b"+3", b"3, 3", b"3 ", b"", b"chunked", b"Close", b"keep-alive", b"close, te", b"a: b"]
ODD = [b"", b" ", b"\t", b"\r", b"\n", b"\r\n", b"\r\n ", b":", b"\0", b"\x7f", b"\xc3\xa9", b"0", b"?", b"%2f"]


@st.composite
def heads(draw: st.DrawFn) -> bytes:
    fields = draw(st.lists(st.tuples(st.sampled_from(NAMES), st.sampled_from(VALUES)), max_size=2))
    fields += [(b"host", b"n"), (b"content-length", b"3")][: draw(st.sampled_from([2, 2, 1, 0]))]
    line = draw(st.sampled_from([b"GET /", b"POST /v1/a%20b?c=d?e", b"HEAD //x"])) + b" HTTP/1.1\r\n"
    return line + b"".join(b"%s: %s\r\n" % field for field in fields) + b"\r\n"


def compare(data: bytes) -> bool:
    data += b"abcNEXT" * 500
    plain = read_head(data)
    if plain is None:
        return False
    judge = h11.Connection(h11.SERVER)
    judge.receive_data(data)
    request, scope = judge.next_event(), plain.scope
    assert isinstance(request, h11.Request)
    assert (request.method.decode(), list(request.headers)) == (scope["method"], scope["headers"])
    assert request.target.partition(b"?")[::2] == (scope["raw_path"], scope["query_string"])
    body = b""
    while isinstance(event := judge.next_event(), h11.Data):
        body += event.data
    end = plain.head_bytes + plain.body_bytes
    assert (body, judge.trailing_data[0]) == (data[plain.head_bytes : end], data[end:])
    assert plain.is_last == (judge.their_state is h11.MUST_CLOSE)
    return True


@given(heads())
def test_what_is_plain_is_what_h11_reads(head: bytes) -> None:
    compare(head)


def test_no_slip_of_one_byte_is_misread() -> None:
    head = b"POST /a?b HTTP/1.1\r\nHost: n\r\nContent-Length: 3\r\nConnection: close\r\n\r\n"
    slips = [head[:at] + odd + head[at + cut :] for at in range(len(head)) for odd in ODD for cut in (0, 1)]
    assert compare(head)
    assert 100 < sum(map(compare, slips)) < len(slips) / 2
    assert not any(read_head(head[:size]) for size in range(len(head)))


@pytest.mark.parametrize("field", [(b"location", b"/a\r\nset-cookie: b"), (b"location", b"/a\n"), (b"a b", b"c")])
def test_no_field_of_an_answer_adds_another(field: tuple[bytes, bytes]) -> None:
    with pytest.raises(ValueError, match="more than one line"):
        format_head(200, [field])
