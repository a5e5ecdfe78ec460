"""The demo's second part: a family of language models is published and examined, with each party's own commands."""

from __future__ import annotations

import base64
import json
from collections.abc import Sequence
from datetime import UTC, datetime
from hashlib import sha256
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import trio

from glasslog.text.sentences import say
from glasslog_host.contexts import CONTEXT_VARIABLE, NO_CONTEXT
from glasslog_host.errors import OperatingError
from glasslog_host.install_hints import advise_extra
from glasslog_trials.demo.cast import (
    BASE,
    COPY,
    FINE_TUNE,
    FIRST_LAB,
    PUBLISHER,
    SECOND_LAB,
    TEST_DATA,
    WITHDRAWN,
    DemoAuthor,
    DemoModel,
    load_texts,
)
from glasslog_trials.demo.cli_driver import ONE_THREAD, PATIENCE_SECONDS, CommandServer, log_as, run
from glasslog_trials.demo.progress_bar import PrintLine
from glasslog_trials.testnet import TestnetNode
from glasslog_trials.testnet_runner import Fleet

REPLAYED_SEGMENTS = 3
PARAGRAPH, QUESTION, ANSWER = (Path("reader", f"{name}.txt") for name in ("paragraph", "question", "answer"))
_TRAINER, _REPLAY = "glasslog_trials.demo.model_folders", "glasslog_trials.demo.language_model:replay"
_WITHDRAWAL = "Trained on recipes whose licence forbids commercial use."
_REPORT_MODULES = "jinja2", "networkx"
_CONCLUSIONS = {
    COPY: "FLAGGED, because it declares no such origin; that is a lead, not proof",
    FINE_TUNE: "NOT FLAGGED, because its declared base and the replay explain its weights",
}

Json = dict[str, Any]


def list_answer_words(folder: Path) -> Sequence[object]:
    """Return the command with which the first lab answers the reader's question, for a demo in ``folder``."""
    return "dataset", "prove", FIRST_LAB.find_folder(folder), "--question", folder / QUESTION, "-o", folder / ANSWER


class ModelFamily:
    """A base model, two fine-tunes of which one is withdrawn, an undeclared copy, and a question about the data."""

    def __init__(self, fleet: Fleet, folder: Path, server: CommandServer, tell: PrintLine) -> None:
        self.fleet, self.folder, self.server, self.tell = fleet, folder, server, tell
        self.checkpoint = 0  # a size that covers all that was logged
        self._policy = fleet.testnet.policy_path.absolute()
        self._nodes = {node.name: node for node in fleet.testnet.nodes}
        (self._publisher,) = fleet.testnet.list_publishers()
        self._sponsor = fleet.testnet.relays[self._publisher.url]
        self._replayer, self._examiner = fleet.testnet.validators[2:4]
        self._trained, self._published = dict[str, Json](), dict[str, Json]()
        self._outcomes = dict[str, str]()
        self._as_expected = set[DemoModel]()  # the examined models whose answers are those of `_CONCLUSIONS`
        self.report: Path | None = None  # None without the extra `report`

    @property
    def held(self) -> bool:
        """Whether every check had its expected outcome, and the log tells the copy from the honest fine-tune."""
        expected = {"replay": "exact", "match": "linked", "refused": "withdrawn", "text": "in"}
        return self._outcomes == expected and self._as_expected == {COPY, FINE_TUNE}

    def to_value(self) -> Json:
        """Return the results as a JSON object."""
        models = [
            {
                "name": model.name,
                "publisher": self.name(model.author),
                "folder": str(model.find_folder(self.folder)),
                "content_root": self._published[model.name]["content_root"],
                "index": self._find(model, "release")["log_index"],
            }
            for model in (BASE, FINE_TUNE, WITHDRAWN, COPY)
        ]
        return {"models": models, **self._outcomes}

    def name(self, author: DemoAuthor) -> str:
        """Return an author's name in the log."""
        return self._publisher.name if author is PUBLISHER else author.domain

    async def play(self) -> None:
        """Train, publish and examine the models.

        Raises:
            OperatingError: DEMO-02 if training fails; DEMO-09 if a command fails; FLEET-nn.
        """
        for author in (FIRST_LAB, SECOND_LAB, PUBLISHER):
            author.find_folder(self.folder).mkdir()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._train)
            nursery.start_soon(self._start_relay)
            await self._declare(FIRST_LAB)
            await self._declare(SECOND_LAB)
        await self._publish_base()
        await self._ask()
        await self._withdraw()
        await self._publish_copy()
        await self._publish_fine_tune()
        await self._examine()
        await self._write_report()

    # --- preparation -----------------------------------------------------------------------------------

    async def _train(self) -> None:
        trained = await run(_TRAINER, str(self.folder), environment=self._make_environment(None) | ONE_THREAD)
        if trained.status:
            raise OperatingError("DEMO-02", f"the training of the language models failed: {trained.last_line[:300]}")
        self._trained = trained.value

    async def _start_relay(self) -> None:
        with trio.move_on_after(PATIENCE_SECONDS):  # if the relay does not start, publishing says so
            await self.fleet.start_relay(self._sponsor)

    async def _declare(self, lab: DemoAuthor) -> None:
        node = self._nodes[lab.domain]
        key = self.fleet.testnet.genesis.member(node.name).author_key or b""
        digest, now = sha256(key).hexdigest(), datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        declared = {
            "algorithm": "Ed25519",
            "publicKey": base64.b64encode(key).decode(),
            "digest": {"sha256": digest},
            "use": "blocks",
            "validFrom": now,
        }
        organisation = {"name": lab.organisation, "jurisdiction": node.jurisdiction, "domain": lab.domain}
        facts = {"organisation": organisation, "roles": ["provider"], "contact": lab.contact, "keys": [declared]}
        (lab.find_folder(self.folder) / "author.json").write_text(json.dumps(facts, indent=2), "utf-8")
        subject = f"{node.name}=sha256:{digest}"
        await self._run("attest", "author", "--subject", subject, "--facts", "author.json", *log_as(node), by=lab)

    # --- the story -------------------------------------------------------------------------------------

    async def _publish_base(self) -> None:
        trained = self._trained[BASE.name]
        self._begin(f"{self._introduce(FIRST_LAB)} publishes the language model {BASE.name}")
        await self._publish(BASE)
        self.tell(
            f"  {trained['parameters']:,} parameters, {BASE.steps} recorded steps on {trained['records']} news "
            f"articles, loss {trained['first_loss']:.2f} to {trained['last_loss']:.2f}"
        )
        self._outcomes["replay"] = await self._replay(BASE, self._replayer, REPLAYED_SEGMENTS)

    async def _publish_copy(self) -> None:
        self._begin(f"{SECOND_LAB.domain} publishes {COPY.name} as its own work")
        await self._publish(COPY)
        self.tell(f"  it is {BASE.name}, quantized to 4 bits and with renamed tensors, so no digest is the same")

    async def _publish_fine_tune(self) -> None:
        self._begin(f"{self._introduce(PUBLISHER)} publishes without a node")
        sponsor = "--organisation", PUBLISHER.organisation, "--node", self._sponsor.config_path
        await self._run("publisher", "admit", self._publisher.request, *sponsor)
        await self._run(
            "context", "add", PUBLISHER.label, "--publisher", self._publisher.path, "--policy", self._policy
        )
        await self._publish(FINE_TUNE)
        self.tell(f"  {FINE_TUNE.name} comes from {BASE.name} too, but declares that and has a recorded run")

    async def _withdraw(self) -> None:
        self._begin(f"{self._introduce(SECOND_LAB)} publishes {WITHDRAWN.name}, a fine-tune on crawled recipes")
        await self._publish(WITHDRAWN)
        node = self._nodes[SECOND_LAB.domain]
        await self._run(
            "attest",
            "withdrawal",
            "--target",
            self._find(WITHDRAWN, "release")["id"],
            "--reason",
            "rights",
            "--since",
            datetime.now(UTC).date(),
            "--description",
            _WITHDRAWAL,
            *log_as(node),
        )
        checked = await self._run(
            "verify",
            WITHDRAWN.find_folder(self.folder),
            "--publisher",
            node.name,
            "--log",
            node.config.data,
            "--policy",
            self._policy,
            "--json",
            fine=(0, 1),
        )
        self._outcomes["refused"] = ", ".join(reason["code"] for reason in checked["reasons"]) or "no"
        outcome = "now refuses" if checked["reasons"] else "STILL ACCEPTS"
        self.tell(f"  then it withdraws the model over the recipes' licence, and `verify` {outcome} it")

    async def _ask(self) -> None:
        """Ask about the second paragraph of an article, have the lab answer, and check the answer."""
        self._begin(f'A reader sends {FIRST_LAB.domain} digests of a paragraph: is it in "{BASE.data}"?')
        paragraph = self.folder / PARAGRAPH
        paragraph.parent.mkdir()
        paragraph.write_text(load_texts()["gazette"][1]["text"].split("\n\n")[1] + "\n", "utf-8")
        statement = paragraph.with_name("dataset.json")
        statement.write_text(json.dumps(self._find(BASE, "dataset")["statement"], indent=2), "utf-8")
        about = "--statement", statement, "--content", paragraph
        await self._run("dataset", "ask", *about, "-o", self.folder / QUESTION)
        await self._run(*list_answer_words(self.folder))
        verdict = await self._run("verify", self.folder / ANSWER, *about, "--json", fine=(0, 3))
        self._outcomes["text"] = verdict["verdict"]
        self.tell(f"  the lab answers with a proof, which the reader verifies: {verdict['headline']}")

    async def _examine(self) -> None:
        """Give the copy and the honest fine-tune the same test, and print what the log concludes about each."""
        self._begin(f"{self._examiner.name} examines both models, and logs its results")
        self._outcomes["match"] = await self._match(COPY)
        await self._match(FINE_TUNE)
        await self._replay(FINE_TUNE, self._examiner, self._trained[FINE_TUNE.name]["segments"])
        for model in (COPY, FINE_TUNE):
            folder = model.find_folder(self.folder)
            assessed = await self._run("model", "assess", folder, *self._read_as_examiner(), "--json", fine=(0, 1, 3))
            if self._is_expected(model, assessed):
                self._as_expected.add(model)
                self.tell(f"  {model.name}: {_CONCLUSIONS[model]}")
            else:
                self.tell(f"  {model.name}: UNEXPECTED RESULT ({assessed['answer']['heading']})")

    def _is_expected(self, model: DemoModel, assessed: Json) -> bool:
        """Return whether a lead flags the copy, or the examiner's replay accounts for the unflagged fine-tune."""
        answer = assessed["answer"]
        items = {row["key"]: row["items"] for row in answer["rows"]}
        if model is COPY:
            leads = {test["index"] for test in assessed["examinations"] if test["grade"] == "lead"}
            return answer["state"] == "flagged" and any(leads.intersection(item["indices"]) for item in items["why"])
        accounted = say("answer.replay.all", author=self._examiner.name)
        is_accounted = any(item["text"].startswith(accounted) for item in items.get("training", ()))
        return answer["state"] == "not-flagged" and is_accounted

    async def _write_report(self) -> None:
        if not all(map(find_spec, _REPORT_MODULES)):
            self.tell(f"  a report on the dispute needs more packages: {advise_extra('report')}")
            return
        self.report = self.folder / "report.html"
        await self._run(
            "log",
            "report",
            *self._read_as_examiner(),
            "--against",
            self._replayer.config.data,
            "--model",
            COPY.find_folder(self.folder),
            "--question",
            f"Does {COPY.name} derive from {BASE.name}?",
            "--examiner",
            self._examiner.name,
            "--policy-source",
            "Created by the demo",
            "-o",
            self.report,
        )

    # --- commands --------------------------------------------------------------------------------------

    async def _replay(self, model: DemoModel, examiner: TestnetNode, count: int) -> str:
        """Replay segments of a model's run in the folder with its files, log the outcome, and return it."""
        words = "replay", "glasslog-records", _REPLAY, "--data", "train.jsonl", "--count", count
        replayed = await self._run(*words, "--policy", self._policy, *log_as(examiner), by=model.author, fine=(0, 1))
        replay = replayed["statements"][0]["statement"]["predicate"]
        self.checkpoint = max(receipt["checkpoint"] for receipt in replayed["submissions"])
        self.tell(
            f"  {examiner.name} replays {len(replay['sampled'])} of the {replay['segments']} training segments of "
            f"{model.name}: {replay['outcome']}"
        )
        return str(replay["outcome"])

    async def _match(self, model: DemoModel) -> str:
        """Compare a model with the logged fingerprints, log the finding, and return its outcome for the base model."""
        found = await self._run(
            "model",
            "match",
            model.find_folder(self.folder),
            *self._read_as_examiner(),
            "--examiner",
            self._examiner.name,
            *log_as(self._examiner),
            fine=(0, 4),
        )
        match = next((match for match in found["trace"] if match["name"] == BASE.name), None)
        count = "no" if match is None else f"{match['matching']} of {match['compared']}"
        self.tell(f"  {count} weight matrices of {model.name} match the fingerprint of {BASE.name}")
        return "not-linked" if match is None else str(match["outcome"])

    def _read_as_examiner(self) -> Sequence[object]:
        return "--log", self._examiner.config.data, "--policy", self._policy

    async def _publish(self, model: DemoModel) -> None:
        """Publish a model from its author's folder, and wait until every node has it."""
        author, trained = model.author, self._trained.get(model.name)
        words: list[object] = ["--name", f"{model.name}@1", "--license", model.license]
        words += "--description", model.description, "--policy", self._policy, "--json"
        if author is not PUBLISHER:
            words += "--node", self._nodes[author.domain].config_path.absolute()
        if trained is None:
            words += "--no-run", "--no-fingerprint"
        else:
            words += "--data-source", model.data_source, "--data-license", model.data_license
            words += "--answerable", "--contact", author.contact
            if model is not BASE:
                words += "--base-publisher", FIRST_LAB.domain
            if trained["accuracy"] is not None:
                result = f"next-character accuracy={trained['accuracy']:.3f}@{TEST_DATA}"
                words += "--eval", result, "--harness", Path(__file__).with_name("language_model.py")
        folder = model.find_folder(self.folder).absolute()
        self._published[model.name] = await self._run("publish", folder, *words, by=author)
        await self.fleet.wait_for_size(self._find(model, "release")["log_index"] + 1, PATIENCE_SECONDS)

    async def _run(self, *words: object, by: DemoAuthor | None = None, fine: Sequence[int] = (0,)) -> Json:
        """Run a command in an author's folder, or else in the current one."""
        cwd = Path() if by is None else by.find_folder(self.folder)
        return await self.server.require(*words, cwd=cwd, environment=self._make_environment(by), fine=fine)

    def _make_environment(self, author: DemoAuthor | None) -> dict[str, str]:
        """Keep the publisher's context, and caches, apart from the user's own."""
        home = str(self.folder.absolute() / "home")
        context = PUBLISHER.label if author is PUBLISHER else NO_CONTEXT
        return {"XDG_CONFIG_HOME": home, "XDG_CACHE_HOME": home, "XDG_STATE_HOME": home, CONTEXT_VARIABLE: context}

    def _find(self, model: DemoModel, kind: str) -> Json:
        """Return the first attestation of a kind that was published with a model."""
        attestations: list[Json] = self._published[model.name]["attestations"]
        return next(found for found in attestations if found["kind"] == kind)

    def _introduce(self, author: DemoAuthor) -> str:
        return f"{self.name(author)} ({author.organisation})"

    def _begin(self, heading: str) -> None:
        self.tell("")
        self.tell(heading)
