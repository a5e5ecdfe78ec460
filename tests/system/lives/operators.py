"""Carry out a plan's events with the commands that the guides and runbooks give to operators."""

from __future__ import annotations

import re
import shutil
import signal
from collections import defaultdict
from contextlib import suppress
from pathlib import Path
from random import Random

import httpx2

from glasslog_host.http.http_routes import NO_TLS
from glasslog_node.config import load_config
from glasslog_trials.testnet import JURISDICTIONS
from support.consortium import Consortium
from support.ports import free_ports
from system.lives.journal import Journal, Promise
from system.lives.plan import FOUNDERS, LAB, is_validator
from system.lives.senders import Pipeline, Senders

SMALL_QUOTA, LARGE_QUOTA = "2,4096", "1000,1048576"
WORDS_ABOVE_SMALL_QUOTA = 600
CLOCK_WAIT_SECONDS = 60  # for each missed epoch, if a returning validator knows none of its peers' keys


class Operators:
    def __init__(
        self, network: Consortium, journal: Journal, senders: Senders, pipeline: Pipeline, random: Random
    ) -> None:
        self.network = network
        self.journal = journal
        self.epoch = 2
        self._senders = senders
        self._pipeline = pipeline
        self._random = random
        self._members = [*FOUNDERS, LAB]
        self._jurisdictions = list(JURISDICTIONS[len(FOUNDERS) :])
        self._change_files: dict[int, list[str]] = {}  # by the epoch that they ended
        self._keys_since = dict.fromkeys(self._members, 1)
        self._offline_since: dict[str, int] = {}
        self._backups: dict[str, list[int]] = defaultdict(list)

    @property
    def online(self) -> list[str]:
        return [name for name in self._members if name in self.network.processes]

    @property
    def online_validators(self) -> list[str]:
        return [name for name in self.network.validators if name in self.network.processes]

    # --- events -----------------------------------------------------------------------------------

    def join(self, name: str) -> None:
        source = self._random.choice(self.online_validators)
        self.await_proofs(source)
        role = "validator" if is_validator(name) else "author"
        options = "--role", role, "--jurisdiction", self._jurisdictions.pop(0)
        request = self.network.prepare_newcomer(name, *options, source=source)
        if is_validator(name):
            for member in self._members:
                self._add_peer(member, name)
            self.network.start(name)
        self._reconfigure("--put", request)
        if is_validator(name):
            self.network.validators.append(name)
        else:
            self.network.start(name)
        self._members.append(name)
        self._keys_since[name] = self.epoch
        self.await_ready(name)
        self.back_up(name)

    def remove(self, name: str) -> None:
        if not is_validator(name):
            self._start_without_peers(name)
            self._senders.submit(name)
            self.network.stop(name)
        self._members.remove(name)
        self._reconfigure("--drop", name)
        if is_validator(name):
            self.network.validators.remove(name)
            self.await_proofs(self.online_validators[0])
        else:
            self.network.start(name)
        for batch in self._senders.batches:
            batch.may_be_rejected |= batch.member == name
        self._senders.await_outcomes(name)
        self.network.stop(name)

    def rotate(self, *names: str) -> None:
        self._reconfigure(*map(self._request_keys, names))
        for name in names:
            if self._random.random() < 0.5:
                self.await_proofs(name)
                self._change(name, "status", "--wait", "--destroy-old-keys")

    def rotate_while_offline(self, name: str) -> None:
        request = self._request_keys(name)
        self.go_offline(name)
        self._reconfigure(request)

    def cut_quota(self, name: str) -> None:
        """Lower a lab's quota below a submission that waits on its node, ahead of a small one."""
        self._start_without_peers(name)
        self._senders.submit(name, words=WORDS_ABOVE_SMALL_QUOTA, may_be_rejected=True)
        self.go_offline(name)
        self._reconfigure("--quota", f"{name}={SMALL_QUOTA}")
        self.come_back(name)
        self._senders.await_outcomes(name)

    def raise_quota(self, name: str) -> None:
        self._reconfigure("--quota", f"{name}={LARGE_QUOTA}")

    def go_offline(self, name: str) -> None:
        self._senders.submit(name)
        self._kill(name)
        self._offline_since[name] = self.epoch

    def come_back(self, name: str) -> None:
        try:
            self._rejoin(name, self._offline_since.pop(name))
        except AssertionError as error:
            self._rescue(name, error)

    def back_up(self, *names: str) -> None:
        for name in names:
            if self.epoch not in self._backups[name]:
                self._node(name, "backup", f"{name}.backup-{self.epoch}")
                self._backups[name].append(self.epoch)

    def restore(self, name: str) -> None:
        """Destroy a member's disk just after an acknowledgement, and restore any of its backups."""
        if name == LAB:
            self._pipeline.flush()  # the idempotency keys are lost too, so the guide allows no blind retry afterwards
        self._senders.await_outcomes(name)
        self._senders.submit(name)
        self._destroy_disk(name)
        epoch = self._random.choice(self._backups[name])
        try:
            if self._knows_no_peer(epoch) and self._random.random() < 0.5:
                self._restore_from_peer(name)  # the runbooks offer this or the change files
                return
            self._node(name, "restore", f"{name}.backup-{epoch}")
            self._rejoin(name, epoch)
        except AssertionError as error:
            self._rescue(name, error)

    # --- observations -----------------------------------------------------------------------------

    def await_ready(self, *names: str, size: int = 0, extra_seconds: float = 0) -> None:
        for name in names:

            def is_ready(name: str = name) -> bool:
                status = self.network.status(name)
                is_current = status.get("epoch") == self.epoch and status["published"] >= size
                return is_current and status["ready"] and status["voting"] is not False

            is_in_time = self.journal.wait(is_ready, extra_seconds)
            assert is_in_time, f"{name} is not ready in epoch {self.epoch}: {self._explain(name)}"

    def await_proofs(self, name: str) -> list[bytes]:
        """Return a node's transition proofs, once it serves all of them."""
        paths = [f"handover/{epoch}" for epoch in range(1, self.epoch)]
        for path in paths:
            assert self.journal.wait(lambda path=path: self._get(name, path)), f"{name} does not serve {path}"
        return [self._get(name, path) for path in paths]

    def choose_source(self) -> str:
        """Return any member, once it serves everything that a reader may have seen at another."""
        name = self._random.choice(self.online)
        self.await_ready(name, size=max(self.network.status(each).get("published", 0) for each in self.online))
        self.await_proofs(name)
        return name

    def _explain(self, name: str) -> str:
        status = self.network.status(name)
        return str({field: status.get(field) for field in ("epoch", "published", "state", "why")})

    def _get(self, name: str, path: str) -> bytes:
        with suppress(httpx2.HTTPError):
            url = f"{self.network.url(name)}/{path}"
            return httpx2.get(url, verify=NO_TLS, timeout=self.journal.patience).raise_for_status().content
        return b""

    # --- steps ------------------------------------------------------------------------------------

    def _change(self, name: str, *words: str) -> None:
        self.journal.succeed("network", "change", *words, "--node", f"{name}/config.toml")

    def _node(self, name: str, *words: str) -> None:
        self.journal.succeed("node", *words, "--node", f"{name}/config.toml")

    def _request_keys(self, name: str) -> str:
        request = f"{name}.request-{self.epoch}"
        self._change(name, "propose", "--self", "-o", request)
        self._keys_since[name] = self.epoch + 1
        return f"--put={request}"

    def _reconfigure(self, *options: str) -> None:
        """Let one institute propose and apply a change, while the pipeline and two members' clients submit."""
        file = f"{self.epoch}.change"
        proposer = self._random.choice([name for name in self.online_validators if name in self._members])
        self._change(proposer, "propose", *options, "-o", file)
        self._change_files[self.epoch] = [file, *self.network.approve(file, self.online_validators)]
        with self._pipeline.running():
            for name in self._random.sample(sorted({*self.online, *self.online_validators}), 2):
                self._senders.submit(name)
            self._change(proposer, "apply", *self._change_files[self.epoch])
            self.epoch += 1
            self.await_ready(*self.online)

    def _add_peer(self, member: str, name: str) -> None:
        if member in self.online:
            self._change(member, "propose", f"{name}.request", f"{name}.card", "-o", f"{name}.seen-by-{member}")
            return
        address, config = load_config(self.network.config(name)).network.listen, self.network.config(member)
        table = "[network.peers]\n"
        config.write_text(config.read_text().replace(table, f'{table}"{name}" = "{address}"\n'))

    def _start_without_peers(self, name: str) -> None:
        """Restart a node at another port and without its peers' addresses, until it next stops."""
        config = self.network.config(name)
        connected = config.read_text()
        alone = re.sub(r'(?m)^"[^"]+\.example" = .*\n', "", connected)
        self.network.stop(name)
        config.write_text(re.sub(r"(?m)^listen = .*", f'listen = "127.0.0.1:{free_ports(1)[0]}"', alone))
        self.network.start(name)
        assert self.journal.wait(lambda: self.network.status(name)), f"{name} does not start"
        config.write_text(connected)

    def _kill(self, name: str) -> None:
        self.network.stop(name, signal.SIGKILL)
        assert self.journal.wait(lambda: not self._get(name, "health"))  # a fork dies a moment after its proxy

    def _destroy_disk(self, name: str) -> None:
        if name in self.network.processes:
            self._kill(name)
        for path in Path(name).glob("data*"):
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
        logged = self.network.count_logged(self.online_validators[0])
        for batch in (*self._senders.batches, *self._pipeline.batches):
            if batch.member == name and batch.state == "acknowledged":
                if all(batch.count_in(logged)):
                    batch.state = "published"  # the restored node cannot report this, because it has lost the key
                else:
                    batch.was_on_destroyed_disk = True

    def _knows_no_peer(self, epoch: int) -> bool:
        """Return whether all running validators have network keys that a store of this epoch lacks."""
        return all(self._keys_since[peer] > epoch for peer in self.online_validators)

    def _rejoin(self, name: str, epoch: int) -> None:
        """Start a node whose store is in this epoch. It gets the change files only where the runbook asks for them."""
        extra_seconds = 0
        if self._knows_no_peer(epoch):
            self.journal.figures["returns with change files"] += 1
            for missed in range(epoch, self.epoch):
                self._change(name, "apply", *self._change_files[missed])
            if is_validator(name):
                extra_seconds = CLOCK_WAIT_SECONDS * (self.epoch - epoch)
        self.network.start(name)
        self.await_ready(name, extra_seconds=extra_seconds)

    def _rescue(self, name: str, error: AssertionError) -> None:
        """Report a node that cannot return, and restore it from another, so that the life can find more."""
        self.journal.report(Promise.SAME_LOG, f"{name} did not rejoin: {error}")
        self._destroy_disk(name)
        self._restore_from_peer(name)

    def _restore_from_peer(self, name: str) -> None:
        self._node(name, "restore", self.network.url(self.choose_source()))
        self._rejoin(name, self.epoch)
