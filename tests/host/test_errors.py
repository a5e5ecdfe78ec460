"""Errors reach whoever waits for a worker process as they were raised there."""

from __future__ import annotations

import pickle
from pathlib import Path

import pytest

from glasslog.errors import DecodeError, PortableError
from glasslog.light.errors import LightError
from glasslog_host.errors import OperatingError, RequestError, StoreError
from glasslog_node.config import InvalidConfigError, Problem
from glasslog_node.submission.request_body_parser import StatementRefusedError

ERRORS = [
    DecodeError("CBOR-03", "map keys out of order at byte 17"),
    LightError("LIGHT-12", "a fact"),
    OperatingError("FILE-01", "a fact", "a step"),
    StoreError("STORE-03", "a fact", "a step"),
    RequestError("API-01", "a fact", "a step", status=404),
    StatementRefusedError(3, DecodeError("STMT-02", "a fact")),
    InvalidConfigError(Path("config.toml"), [Problem("CONFIG-03", "a place", "a fact")]),
]


@pytest.mark.parametrize("error", ERRORS, ids=lambda error: type(error).__name__)
def test_error_crosses_processes_whole(error: PortableError) -> None:
    arrived = pickle.loads(pickle.dumps(error))
    assert type(arrived) is type(error)
    assert (str(arrived), arrived.__dict__) == (str(error), error.__dict__)
