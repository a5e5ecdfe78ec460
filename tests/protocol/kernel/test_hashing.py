"""The kernel's SHA-256 and blinding are judged by hashlib, and a wrong call is an exception."""

from __future__ import annotations

from hashlib import sha256
from random import Random

import pytest

from glasslog.records import Blinding
from glasslog_artifacts.datasets.index.tree_hashing import hash_bucket_keys
from support.native_switch import needs_kernel

pytestmark = needs_kernel


@pytest.mark.parametrize("portable", [False, True])
def test_sha256_is_that_of_hashlib(portable: bool) -> None:
    from glasslog_kernel.key_sorting_and_merkle import hash_messages

    random = Random(1)
    sizes = [*range(300), *(random.randrange(1 << random.randrange(17)) for _ in range(500))]
    messages = [random.randbytes(size) for size in sizes]
    for some in ([], [b""], messages[-1:], messages, random.sample(messages, len(messages))):
        assert hash_messages(some, portable=portable) == b"".join(sha256(one).digest() for one in some)


def test_keys_are_those_of_python_under_one_secret_after_another() -> None:
    from glasslog_kernel.key_sorting_and_merkle import blind

    random = Random(2)
    digests = [bytes(32), b"\xff" * 32, *(random.randbytes(32) for _ in range(999))]
    for blinding in (Blinding(bytes(32)), Blinding(random.randbytes(32))):
        assert blind(b"".join(digests), blinding.secret) == b"".join(map(blinding.blind, digests))
    assert blind(memoryview(b"".join(digests))[32:], b"") == b"".join(digests[1:])


@pytest.mark.parametrize(
    ("name", "arguments", "said"),
    [
        ("nothing", (), "no such function"),
        ("blind", (b"",), "an argument is missing"),
        ("blind", (b"", b"", b""), "too many arguments"),
        ("blind", (b"short", b""), "a digest is not of 32 bytes"),
        ("blind", (b"", b"short"), "a secret is not of 32 bytes"),
        ("hash_messages", (b"\xff" * 9, 0), "a list is cut short"),
    ],
)
def test_wrong_call_is_an_exception(name: str, arguments: tuple[bytes | int, ...], said: str) -> None:
    from glasslog_kernel.boundary import KernelError, call

    with pytest.raises(KernelError, match=said):
        call(name, *arguments)


def test_root_of_the_buckets_keys_is_that_of_python() -> None:
    blinding = Blinding(Random(3).randbytes(32))
    assert hash_bucket_keys(blinding) == blinding.keys_root()
