"""Run the example training as a subprocess, and submit its attestations as they appear."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import trio

from glasslog_host.errors import OperatingError
from glasslog_trials.demo.cli_driver import CommandResult, run, submit
from glasslog_trials.demo.progress_bar import Screen
from glasslog_trials.testnet import Testnet

PROGRAM = "glasslog_trials.digits.digits"
_LINE_BYTES_MAX = 1 << 20
_PENDING_MAX = 4_096


@dataclass(slots=True)
class TrainingResult:
    """The results of the training run. ``logged`` has each attestation's type by log index."""

    folder: Path
    weights: Path = Path()
    right: int = 0
    tested: int = 0
    recorded: str = ""
    logged: dict[int, str] = field(default_factory=dict[int, str])
    checkpoint: int = 0
    seconds: float = 0.0  # from acknowledgement to publication of the last batch

    def to_value(self) -> dict[str, object]:
        """Return the results as a JSON object."""
        return {
            "weights": str(self.weights),
            "right": self.right,
            "tested": self.tested,
            "recorded": self.recorded,
            "logged": {str(index): kind for index, kind in self.logged.items()},
        }


async def train(testnet: Testnet, folder: Path, screen: Screen) -> TrainingResult:
    """Train with progress output, and wait until every attestation is published.

    Raises:
        OperatingError: DEMO-02 if training fails; DEMO-05 if an attestation is not published.
    """
    trained = TrainingResult(folder)
    log = folder.with_suffix(".log")
    with log.open("wb") as errors:
        process = await trio.lowlevel.open_process(
            [sys.executable, "-P", "-m", PROGRAM, "train", str(folder), "--hold", "--json"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
        )
    try:
        async with trio.open_nursery() as nursery:
            send, receive = trio.open_memory_channel[dict[str, Any]](_PENDING_MAX)
            nursery.start_soon(_submit_all, testnet, receive, process, screen, trained)
            await _read_events(process, send, screen)
        status = await process.wait()
    finally:
        screen.close()
        process.kill()
    if status or not trained.tested:
        lines = log.read_text("utf-8", "replace").strip().splitlines() or [f"status {status}"]
        raise OperatingError("DEMO-02", f"the training failed: {lines[-1][:300]}", f"read {log}, or name a --model")
    return trained


async def replay(folder: Path, beacon: str, count: int) -> CommandResult:
    """Replay ``count`` segments, sampled by ``beacon``, in a subprocess."""
    return await run(PROGRAM, "replay", str(folder), "--beacon", beacon, "--count", str(count), "--json")


async def _read_events(process: trio.Process, send: trio.MemorySendChannel[dict[str, Any]], screen: Screen) -> None:
    """Forward the training process's JSON events. Step events go straight to the screen."""
    assert process.stdout is not None, "stdout is a pipe"
    pending = b""
    async with send:
        async for data in process.stdout:
            *lines, pending = (pending + data).split(b"\n")
            if len(pending) > _LINE_BYTES_MAX:
                raise OperatingError("DEMO-02", "the training process printed an overlong line")
            for line in lines:
                event: dict[str, Any] = json.loads(line)
                if event["event"] == "step":
                    screen.step(event)
                else:
                    await send.send(event)


async def _submit_all(
    testnet: Testnet,
    receive: trio.MemoryReceiveChannel[dict[str, Any]],
    process: trio.Process,
    screen: Screen,
    trained: TrainingResult,
) -> None:
    """Submit attestations in order, batching those that have queued up."""
    async for first in receive:
        events = [first]
        while True:
            try:
                events.append(receive.receive_nowait())
            except trio.WouldBlock, trio.EndOfChannel:
                break
        attestations = [event for event in events if event["event"] == "statement"]
        if attestations:
            published = await submit(testnet.labs[0], [event["statement"] for event in attestations])
            trained.logged |= dict(zip(published.indices, (event["kind"] for event in attestations), strict=True))
            trained.checkpoint, trained.seconds = published.checkpoint, published.seconds
        for event in events:
            await _show(event, process, screen, trained)


async def _show(event: dict[str, Any], process: trio.Process, screen: Screen, trained: TrainingResult) -> None:
    match event["event"]:
        case "ready":
            screen.open(event)
            assert process.stdin is not None, "stdin is a pipe"
            with contextlib.suppress(trio.BrokenResourceError):  # it has exited; its status is checked later
                await process.stdin.send_all(b"\n")
        case "recorded":
            trained.recorded = event["line"]
        case "done":
            screen.close()
            trained.right, trained.tested = event["right"], event["test"]
            trained.weights = Path(event["model"])
            segments = [*trained.logged.values()].count("training-segment")
            accuracy = trained.right / trained.tested
            screen.tell(f"  each step is hashed into a chain of {segments} segments; test accuracy {accuracy:.1%}")
        case _:
            pass
