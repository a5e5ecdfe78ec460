"""Readers that keep their state for a whole life. Nobody helps them, because no event of a life needs a person."""

from __future__ import annotations

import json
import shutil
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from random import Random

from glasslog_host.errors import OperatingError
from glasslog_reader.light import LightClient, LightError
from support.command_line import Outcome
from support.consortium import Consortium
from support.running_monitor import run_monitor
from system.lives.journal import Journal, Promise, describe
from system.lives.plan import LAB
from system.lives.proxy import Proxy

MODEL = "model"
REASON = "The model failed a later evaluation"
UPDATE_PROBABILITIES = {"first": 0.0, "updated": 0.7}


class Reader:
    """One user, with a trust policy and a state of their own. A method raises AssertionError if the user is failed."""

    def __init__(self, journal: Journal, log: str, policy_kind: str) -> None:
        self.journal = journal
        self.log = log
        self.policy_kind = policy_kind
        self.folder = Path("readers", f"{type(self).__name__}-{policy_kind}").absolute()
        self.folder.mkdir(parents=True)
        self.policy = Path(shutil.copy("policy", self.folder))
        self.state = self.folder / "state"

    def read(self, member: str) -> None:
        """Do what the user's timer does. The log's URL now leads to this member's node."""
        raise NotImplementedError

    def check_withdrawal(self, index: int) -> None:
        """Check that the user has learned of the withdrawal at this log index."""
        raise NotImplementedError

    def run(self, *words: object, exits: tuple[int, ...] = (0,)) -> Outcome:
        done = self.journal.run(*words, "--policy", self.policy, env={"XDG_STATE_HOME": str(self.folder)})
        assert done.returncode in exits, describe(done)
        return done

    def verify(self, log: object, *exits: int) -> None:
        done = self.run("verify", MODEL, "--publisher", LAB, "--log", log, "--json", exits=exits)
        assert done.returncode == 0 or REASON in done.stdout, describe(done)


class Verifier(Reader):
    def read(self, member: str) -> None:
        self.verify(self.log, 0, 1)

    def check_withdrawal(self, index: int) -> None:
        self.verify(self.log, 1)


class Mirror(Reader):
    def read(self, member: str) -> None:
        self.run("log", "mirror", "sync", self.state, "--log", self.log)

    def check_withdrawal(self, index: int) -> None:
        self.verify(self.state, 1)


class Export(Mirror):
    def read(self, member: str) -> None:
        self.run("log", "mirror", "export", self.state, "--log", f"{member}/data")


class Monitor(Reader):
    @property
    def words(self) -> tuple[object, ...]:
        return "monitor", "--state", self.state, "--depends-on", MODEL, "--log", self.log, "--json"

    @property
    def output(self) -> Path:
        return self.folder / "alerts"

    def read(self, member: str) -> None:
        with self.output.open("a") as file:
            file.write(self.run(*self.words, "--once", exits=(0, 5)).stdout)

    def has_alerted(self) -> bool:
        alerts = [json.loads(line) for line in self.output.read_text().split("\n")[:-1] if line.startswith("{")]
        return any(alert.get("kind") == "withdrawal" for alert in alerts)

    def check_withdrawal(self, index: int) -> None:
        assert self.has_alerted(), "it raised no alert"


class MonitorService(Monitor):
    """A monitor that never stops, and so also reads in the middle of changes and outages."""

    @contextmanager
    def running(self) -> Generator[None]:
        with run_monitor(self.output, *self.words, "--policy", self.policy) as self.process:
            yield

    def read(self, member: str) -> None:
        assert self.process.poll() is None, f"it ended: {self.output.read_text()[-600:]}"

    def check_withdrawal(self, index: int) -> None:
        assert self.journal.wait(self.has_alerted), f"it raised no alert: {self.output.read_text()[-600:]}"


class Light(Reader):
    def read(self, member: str) -> None:
        LightClient.open(self.state, policy=self.policy).update(self.log)

    def check_withdrawal(self, index: int) -> None:
        entry = LightClient.open(self.state, policy=self.policy).fetch(self.log, index)
        assert REASON in str(entry.statement), f"it read {entry.statement}"


class Auditor(Reader):
    def read(self, member: str) -> None:
        done = self.run(
            "audit", "--log", self.log, "--state", self.state, "--processes", 1, "--json", exits=(0, 1, 2, 3)
        )
        assert done.returncode == 0, f"exit {done.returncode}: {done.stderr or done.json.get('sentence')}"
        self.result = done.json

    def check_withdrawal(self, index: int) -> None:
        assert self.result["size"] > index, f"it audited only {self.result['size']} leaves"


class Readers:
    """Each kind of reader twice: with the first trust policy, and with one that is updated now and then."""

    def __init__(self, network: Consortium, journal: Journal, proxy: Proxy, random: Random) -> None:
        self._network = network
        self._journal = journal
        self._proxy = proxy
        self._random = random
        self.service = MonitorService(journal, proxy.url, "first")
        kinds = Verifier, Mirror, Export, Monitor, Light, Auditor
        self._readers = [kind(journal, proxy.url, policy) for kind in kinds for policy in UPDATE_PROBABILITIES]
        self._readers.append(self.service)

    def read(self, member: str, *, share: float = 1.0, withdrawal: int | None = None) -> None:
        """Let a share of the readers read from a member. A reader that fails is reported once, and then left out."""
        self._proxy.target = self._network.url(member)
        for reader in list(self._readers):
            if self._random.random() >= share:
                continue
            try:
                if self._random.random() < UPDATE_PROBABILITIES[reader.policy_kind]:
                    reader.run("log", "policy", "update", "--log", reader.log)
                reader.read(member)
                if withdrawal is not None:
                    reader.check_withdrawal(withdrawal)
                    self._journal.figures["readers that saw the withdrawal"] += 1
            except (AssertionError, LightError, OperatingError) as error:
                self._journal.report(Promise.READERS, f"{reader.folder.name}, reading from {member}: {error}")
                self._readers.remove(reader)
