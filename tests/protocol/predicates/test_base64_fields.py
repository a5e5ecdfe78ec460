"""Base64 fields accept whole groups of four characters at every length, with padding only at the end."""

from __future__ import annotations

from base64 import b64encode
from random import Random
from typing import get_args

import pytest

from glasslog.errors import DecodeError
from glasslog.predicates.field_types import Base64


def test_base64_of_any_length_is_accepted_and_damaged_base64_is_refused():
    _, kind = get_args(Base64)
    for size in (*range(1, 200), 44_990):
        text = b64encode(Random(size).randbytes(size)).decode()
        assert kind.load(text, "signs") == text
        for damaged in (text[1:], text + "=", text + "\n", "AA==" + text, "-" + text[1:], text[:-1] + "é"):
            with pytest.raises(DecodeError, match="is not base64"):
                kind.load(damaged, "signs")
