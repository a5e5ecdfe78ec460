"""Submit over HTTP and from a pipeline, remember what each sender was told, and compare that with the log."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random

import httpx2

from glasslog_host.http.http_routes import NO_TLS
from support.command_line import Outcome
from support.consortium import Consortium, make_statement
from system.lives.journal import TIMED_OUT, Journal, Promise, describe
from system.lives.plan import LAB
from system.lives.proxy import FAULTS, Proxy

BATCH_SIZE = 3
ATTEMPTS = 3
SPOOL = Path("spool")


@dataclass
class Batch:
    key: str
    member: str
    words: int = 0  # of ten bytes, in each statement
    state: str = "unacknowledged"  # the last that its sender was told
    may_be_rejected: bool = False
    was_on_destroyed_disk: bool = False

    def list_lines(self) -> list[str]:
        predicate = {"predicate": {"note": "loss fell " * self.words}}
        return [json.dumps(make_statement(self.key, number) | predicate) + "\n" for number in range(BATCH_SIZE)]

    def count_in(self, logged: Counter[str]) -> list[int]:
        return [logged[f"{self.key} {number}"] for number in range(BATCH_SIZE)]

    def is_accounted_for(self, logged: Counter[str]) -> bool:
        """Return whether the log agrees with what the sender was told."""
        counts = self.count_in(logged)
        if max(counts) > 1:
            return False
        if self.state == "rejected":
            return self.may_be_rejected and not all(counts)
        return all(counts) or self.state == "unacknowledged" or self.was_on_destroyed_disk


class Senders:
    """Every member's own clients, which use the HTTP API directly."""

    def __init__(self, network: Consortium, journal: Journal) -> None:
        self.batches: list[Batch] = []
        self._network = network
        self._journal = journal

    def submit(self, name: str, *, words: int = 0, may_be_rejected: bool = False) -> None:
        batch = Batch(f"http-{len(self.batches)}", name, words, may_be_rejected=may_be_rejected)
        self.batches.append(batch)
        headers = {
            "authorization": f"Bearer {Path(name, 'token').read_text().strip()}",
            "content-type": "application/jsonl",
            "idempotency-key": batch.key,
        }

        def is_acknowledged() -> bool:
            with suppress(httpx2.HTTPError):
                url, body = f"{self._network.url(name)}/v1/submissions", "".join(batch.list_lines())
                return httpx2.post(url, content=body, headers=headers, verify=NO_TLS).is_success
            return False

        assert self._journal.wait(is_acknowledged), f"{name} accepts no submission"
        batch.state = "acknowledged"

    def await_outcomes(self, name: str) -> None:
        """Ask a node until it reports each of its submissions as published or rejected."""

        def list_undecided() -> list[str]:
            answers = []
            for batch in self.batches:
                if batch.member == name and batch.state == "acknowledged" and not batch.was_on_destroyed_disk:
                    answer = self._ask(batch)
                    if answer.get("state") in ("published", "rejected"):
                        batch.state = answer["state"]
                    else:
                        answers.append(f"{batch.key}: {answer}")
            return answers

        if not self._journal.wait(lambda: not list_undecided()):
            self._journal.report(Promise.ACKNOWLEDGED, f"{name} reports no outcome: {list_undecided()[:2]}")

    def _ask(self, batch: Batch) -> dict:
        with suppress(httpx2.HTTPError):
            return httpx2.get(f"{self._network.url(batch.member)}/v1/submissions/{batch.key}", verify=NO_TLS).json()
        return {}


class Pipeline:
    """The lab's jobs, which run `log submit` through an unreliable proxy, and repeat a command that fails."""

    def __init__(self, network: Consortium, journal: Journal, proxy: Proxy, random: Random) -> None:
        self.batches: list[Batch] = []
        self._network = network
        self._journal = journal
        self._proxy = proxy
        self._random = random
        self._jobs = [self._spool, self._spool_slowly, self._send_with_key, self._send_without_key, self._send_stdin]
        random.shuffle(self._jobs)
        SPOOL.mkdir()

    @contextmanager
    def running(self) -> Generator[None]:
        """Run two jobs beside the block. While the lab's node is off, they only fill the spool."""
        is_online = LAB in self._network.processes
        with ThreadPoolExecutor(1) as pool:
            jobs = [pool.submit(self._run_job if is_online else self.queue) for _ in range(2)]
            yield
            for job in jobs:
                job.result()

    def queue(self) -> None:
        batch = self._add_batch("spool")
        (SPOOL / f"{batch.key}.jsonl").write_text("".join(batch.list_lines()))
        batch.state = "queued"

    def flush(self) -> None:
        """End as the guide does: send the rest of the spool, and wait until it is published."""
        if self._submit(SPOOL, "--wait"):
            for batch in self.batches:
                if batch.state == "queued":
                    batch.state = "published"

    def _add_batch(self, job: str) -> Batch:
        self.batches.append(Batch(f"{job}-{len(self.batches)}", LAB))
        return self.batches[-1]

    def _run_job(self) -> None:
        job = self._jobs.pop(0)
        self._jobs.append(job)
        self._proxy.fault = self._random.choice(FAULTS)
        self._journal.note(f"the proxy will fail: {self._proxy.fault}")
        job()
        self._proxy.fault = None

    def _spool(self) -> None:
        self.queue()
        self.flush()

    def _spool_slowly(self) -> None:
        """Let a timer send the spool while a job is still writing its file there."""
        batch = self._add_batch("slow-spool")
        first, *rest = batch.list_lines()
        with (SPOOL / f"{batch.key}.jsonl").open("w") as file:
            file.write(first)
            file.flush()
            self._submit_once(SPOOL)
            file.writelines(rest)
        batch.state = "queued"

    def _send_with_key(self) -> None:
        batch = self._add_batch("keyed")
        self._send_file(batch, "--key", batch.key)

    def _send_without_key(self) -> None:
        self._send_file(self._add_batch("unkeyed"))

    def _send_file(self, batch: Batch, *options: str) -> None:
        Path("job.jsonl").write_text("".join(batch.list_lines()))
        if self._submit("job.jsonl", "--wait", *options):
            batch.state = "published"

    def _send_stdin(self) -> None:
        batch = self._add_batch("stdin")
        if self._submit("-", "--key", batch.key, stdin="".join(batch.list_lines())):
            batch.state = "acknowledged"

    def _submit(self, *words: object, stdin: str = "") -> bool:
        for _ in range(ATTEMPTS):
            done = self._submit_once(*words, stdin=stdin)
            if done.returncode in (0, TIMED_OUT):
                break
        if done.returncode:
            self._journal.report(Promise.MANUAL, f"`log submit {words[0]}` keeps failing: {describe(done)}")
        return done.returncode == 0

    def _submit_once(self, *words: object, stdin: str = "") -> Outcome:
        node = "--node", self._proxy.url, "--token-file", f"{LAB}/token"
        done = self._journal.run_process("log", "submit", *words, *node, stdin=stdin)
        if done.returncode == 70:
            self._journal.report(Promise.MANUAL, f"`log submit {words[0]}` crashed: {describe(done)}")
        return done
