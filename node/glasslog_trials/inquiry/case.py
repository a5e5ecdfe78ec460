"""The case from the first random bytes to both findings, by the commands that each side types."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import trio

from glasslog.detection.grading import EVIDENCE_BOUND
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError
from glasslog_lab.coins.plan import Choice
from glasslog_trials.demo.acting import PATIENCE_SECONDS, glasslog, make_environment
from glasslog_trials.fleet import Fleet
from glasslog_trials.inquiry.labs import IMAGES, Answer, Labs, find_doubtful, question, serve, write_plan
from glasslog_trials.inquiry.reader import Reader
from glasslog_trials.testnet import TestnetNode

SUSPECTS = "lab-2.example", "lab-3.example"
_TESTED = (0, 1, 3, 4)  # the statuses by which `coins test` says what came out
_WAITS = re.compile(rb"announced at log index (\d+)\n.*waiting for", re.DOTALL)  # what `coins new` says

Tell = Callable[[str], None]


@dataclass(slots=True)
class Suspect:
    """A lab whose reader is examined, the files about it, and what the test said: members of its ``--json``."""

    name: str
    folder: Path
    found: dict[str, Any] = field(default_factory=dict[str, Any])

    def path(self, kind: str) -> Path:
        """Return where one of the files lies."""
        return self.folder / f"{self.name.partition('.')[0]}.{kind}"


class Case:
    """Two models that read digits are examined: ``pupil`` learned from the owner's answers, ``stranger`` did not."""

    def __init__(self, fleet: Fleet, folder: Path, tell: Tell) -> None:
        self.fleet, self.folder, self.tell = fleet, folder, tell
        self.drawn = 0  # the log index of the random bytes that are in the key
        (self.owner,) = fleet.testnet.labs
        self.drawer, self.examiner, self.witness = fleet.testnet.validators[:3]
        self.suspects = self.pupil, self.stranger = (Suspect(SUSPECTS[0], folder), Suspect(SUSPECTS[1], folder))

    @property
    def held(self) -> bool:
        """Whether the pupil was found, by evidence, and the stranger was not linked."""
        found, other = self.pupil.found, self.stranger.found
        is_found = (found["outcome"], found["grade"]) == ("linked", "evidence")
        return is_found and found["log10_bound"] <= EVIDENCE_BOUND and other["outcome"] == "not-linked"

    def spell_test(self, suspect: Suspect) -> str:
        """Return the command by which anybody works out again what was found, from the files alone."""
        return spell_command(*self._word_test(suspect, self.folder / "log"))

    async def play(self) -> None:
        """Play it all.

        Raises:
            OperatingError: DEMO-09, a command failed; FLEET-nn.
        """
        shutil.copyfile(self.fleet.testnet.policy_path, self.folder / "policy")
        await self.fleet.wait_until_connected(PATIENCE_SECONDS)
        labs = Labs.deal_out()
        reader = labs.train_owner()
        choices = find_doubtful(reader, labs.shared)
        right = 100 * labs.unseen.count_right(reader) / len(labs.unseen.labels)
        self.tell(
            f"{self.owner.name} reads handwritten digits for others, with a model that gets {right:.0f} % of new ones "
            "right. Can it tell who trained a model of their own with its answers?"
        )
        self.tell(
            f"There are {IMAGES} blurred images that nobody has labels for. At {len(choices)} of them the model "
            "hesitates between two digits, and either would do as an answer."
        )
        made = await self._prepare(reader, choices)
        picking = "--plan", self.folder / "plan", "--key", self.folder / "coins.key", "-o", self.folder / "picked.jsonl"
        await _order("coins", "pick", *picking)
        self.tell(f"Only now does {self.owner.name} answer. At those images it says the digit that the coin picks.")
        readers = self._train(labs, partial(serve, reader, self.folder / "picked.jsonl"))
        await self._measure([*zip(self.suspects, readers, strict=True)], made["coins"])
        await self._open(made["secret"])
        await self._spread(await _all_of([self._test(one) for one in self.suspects]))
        await _order("backup", self.folder / "log", "--config", self.examiner.config_path)

    # --- before anybody asks --------------------------------------------------------------------------

    async def _prepare(self, reader: Reader, choices: Sequence[Choice]) -> dict[str, Any]:
        """Fix the plan and a secret, let an institute draw random bytes, and return what `coins new` says of them."""
        weights, stated = self.folder / "lab-1.safetensors", self.folder / "lab-1.json"
        reader.write(weights)
        meant = [f"{one.name}: its next model that reads digits" for one in self.suspects]
        write_plan(self.folder / "plan", choices, self.folder / "suspects", meant)
        attested = _order("attest", "model", weights, "-o", stated, "--node", self.owner.config_path, "--json")
        vault = _order("vault", "new", self.folder / "vault")
        drawn, *_ = await _all_of([self._draw(), attested, vault])
        await self.fleet.wait_for_size(drawn["index"] + 1, PATIENCE_SECONDS)
        made = await self._make_key(stated)
        self.drawn = made["drawn"]
        self.tell(
            f"Before anybody asks, {self.owner.name} fixes these {len(choices)} images in the log, and whose models it "
            f"will have examined. It also seals a secret and announces that: log index {made['index']}."
        )
        self.tell(
            f"Then {self.drawer.name} draws random bytes, which nobody could know before: log index {self.drawn}. "
            "Secret and bytes make the key: one toss of a coin for each of these images."
        )
        return made

    async def _draw(self) -> dict[str, Any]:
        return await _order("attest", "beacon", "--node", self.drawer.config_path, "--json")

    async def _make_key(self, model: Path) -> dict[str, Any]:
        """Run `coins new`; once it waits for the institute's next random bytes, let that draw them."""
        words = _plain(
            "coins", "new", "--model", model, "--plan", self.folder / "plan", "--vault", self.folder / "vault",
            "--institute", self.drawer.name, "-o", self.folder / "coins.key", "--node", self.owner.config_path,
            "--json",
        )  # fmt: skip
        said, printed, has_drawn = b"", b"", False
        async with trio.open_nursery() as nursery:
            command = [sys.executable, "-P", "-m", "glasslog_node", *words]
            start = partial(trio.run_process, command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, check=False)
            process: trio.Process = await nursery.start(partial(start, env=make_environment()))
            assert process.stderr is not None, "it was asked for"
            assert process.stdout is not None, "likewise"
            async for data in process.stderr:
                said += data
                if not has_drawn and (waits := _WAITS.search(said)) is not None:
                    has_drawn = True
                    await self.fleet.wait_for_size(int(waits[1]) + 1, PATIENCE_SECONDS)  # or the bytes would not count
                    await self._draw()
            async for data in process.stdout:
                printed += data
        if process.returncode:
            raise _fail(words, process.returncode, said.decode("utf-8", "replace").strip().rpartition("\n")[2])
        made: dict[str, Any] = json.loads(printed)
        return made

    # --- the readers, and what is found ---------------------------------------------------------------

    def _train(self, labs: Labs, answer: Answer) -> tuple[Reader, Reader]:
        """Train the others' readers: one with the owner's answers, the other with those of a model of its own."""
        one, other = labs.others
        pupil = labs.train_other(one, answer)
        self.tell(f"{self.pupil.name} asks it about all {IMAGES} images, and trains a model with the answers.")
        alone = labs.train_alone(other)
        stranger = labs.train_other(other, lambda images: alone.weigh(images).argmax(axis=1))
        self.tell(f"{self.stranger.name} trains with the same images, but asks only a model of its own what they show.")
        return pupil, stranger

    async def _measure(self, readers: Sequence[tuple[Suspect, Reader]], coins: str) -> None:
        """Let both readers be logged, and what they say to the examiner; all that without the secret."""
        places = 0
        for suspect, reader in readers:
            reader.write(suspect.path("safetensors"))
            places = question(reader, self.folder / "plan", suspect.path("answers.jsonl"))
        await self._spread(await _all_of([self._enter(one) for one in self.suspects]))
        await self._spread(await _all_of([self._log_table(one, coins) for one in self.suspects]))
        self.tell(
            f"{self.witness.name} enters both models into the log, so that their age is not the examiner's word. "
            f"{self.examiner.name} examines them, and does not know the secret: it asks them about the {places} "
            "images, and logs what they say."
        )

    async def _enter(self, suspect: Suspect) -> dict[str, Any]:
        """State a reader, by a member that accuses nobody: only that shows how old it is (specs/coins.md, B18)."""
        words = "attest", "model", suspect.path("safetensors"), "--name", f"digits, {suspect.name}"
        return await _order(*words, "-o", suspect.path("json"), *_log_as(self.witness))

    async def _log_table(self, suspect: Suspect, coins: str) -> dict[str, Any]:
        answers, whose = suspect.path("answers.jsonl"), ("--of", suspect.path("json"))
        fixed = "--plan", self.folder / "plan", "--log", "--coins", coins, "--examiner", self.examiner.name
        words = "coins", "measure", answers, *whose, *fixed, "-o", suspect.path("table")
        return await _order(*words, *_log_as(self.examiner))

    async def _open(self, secret: str) -> None:
        """Let the owner open its secret for this case."""
        opening, copy = self.folder / "secret.opening", self.owner.config.data
        await _order("opening", secret, "--vault", self.folder / "vault", "-o", opening)
        words = "coins", "open", self.folder / "coins.key", "--in", copy, "--policy", self.folder / "policy"
        await _order(*words, "--opening", opening, "-o", self.folder / "case", "--json")
        self.tell(
            f"Only then does {self.owner.name} open the secret. Now anybody can work out how often each model prefers "
            "what the coin picked. Who never learned from the answers does that by chance alone."
        )

    async def _test(self, suspect: Suspect) -> dict[str, Any]:
        """Test a reader, and log what came out."""
        words = self._word_test(suspect, self.examiner.config.data)
        suspect.found = await _order(*words, *_log_as(self.examiner), fine=_TESTED)
        return suspect.found

    def _word_test(self, suspect: Suspect, copy: Path) -> Sequence[object]:
        beside = "--policy", self.folder / "policy", "--suspects", self.folder / "suspects"
        return "coins", "test", suspect.path("table"), "--opened", self.folder / "case", "--in", copy, *beside

    async def _spread(self, sent: Sequence[dict[str, Any]]) -> None:
        """Wait until every member's copy of the log has what was sent."""
        sizes = [receipt["checkpoint"] for one in sent for receipt in one["submissions"]]
        await self.fleet.wait_for_size(max(sizes), PATIENCE_SECONDS)


def _log_as(member: TestnetNode) -> Sequence[object]:
    return "--node", member.config_path, "--wait", "--json"


async def _order(*words: object, fine: Sequence[int] = (0,)) -> dict[str, Any]:
    """Run a ``glasslog`` command, and return what it printed with ``--json``.

    Raises:
        OperatingError: DEMO-09, it ended otherwise than with a status that is ``fine``.
    """
    ended = await glasslog(*_plain(*words))
    if ended.status not in fine:
        raise _fail(_plain(*words), ended.status, ended.complaint)
    return ended.value


async def _all_of(orders: Sequence[Awaitable[dict[str, Any]]]) -> list[dict[str, Any]]:
    """Wait for several at once, and return what they return, in their order."""
    found = [dict[str, Any]() for _ in orders]

    async def keep(place: int, order: Awaitable[dict[str, Any]]) -> None:
        found[place] = await order

    async with trio.open_nursery() as nursery:
        for place, order in enumerate(orders):
            nursery.start_soon(keep, place, order)
    return found


def _plain(*words: object) -> list[str]:
    return [*map(str, words)]


def _fail(words: Sequence[str], status: int, complaint: str) -> OperatingError:
    return OperatingError("DEMO-09", f"`{spell_command(*words)}` ended with status {status}: {complaint}")
