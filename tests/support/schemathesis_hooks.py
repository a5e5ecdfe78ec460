"""Hooks for the ``schemathesis`` command: binary bodies, and a list of the statuses that each operation returned."""

from __future__ import annotations

from pathlib import Path

import schemathesis

BINARY = ("x-ndjson", "jsonl", "cbor", "cbor-seq", "cose", "vnd.glasslog.sealed+cbor")


@schemathesis.serializer(*(f"application/{name}" for name in BINARY))
def send_bytes(ctx, value):
    data = getattr(value, "data", value)
    return data if isinstance(data, bytes) else str(data).encode("utf-8", "replace")


@schemathesis.hook
def after_call(ctx, case, response):
    with Path("statuses").open("a") as file:
        file.write(f"{response.status_code} {case.operation.label}\n")
