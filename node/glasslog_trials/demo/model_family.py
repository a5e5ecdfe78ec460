"""The demo's second part: a family of language models is published and examined, with each party's own commands."""

from __future__ import annotations

import base64
import json
from collections.abc import Sequence
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path
from typing import Any

import trio

from glasslog_host.contexts import CONTEXT_VARIABLE
from glasslog_host.errors import OperatingError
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
from glasslog_trials.demo.cli_driver import PATIENCE_SECONDS, gather, log_as, require, run
from glasslog_trials.demo.progress_bar import PrintLine
from glasslog_trials.testnet_runner import Fleet

REPLAYED_SEGMENTS = 3
_TRAINER, _REPLAY = "glasslog_trials.demo.model_folders", "glasslog_trials.demo.language_model:replay"
_WITHDRAWAL = "Trained on recipes whose licence forbids commercial use."

Json = dict[str, Any]


class ModelFamily:
    """A base model, two fine-tunes of which one is withdrawn, an undeclared copy, and a question about the data."""

    def __init__(self, fleet: Fleet, folder: Path, tell: PrintLine) -> None:
        self.fleet, self.folder, self.tell = fleet, folder, tell
        self.paragraph, self.question, self.answer = (
            folder / "reader" / f"{name}.txt" for name in ("paragraph", "question", "answer")
        )
        self._policy = fleet.testnet.policy_path.absolute()
        self._nodes = {node.name: node for node in fleet.testnet.nodes}
        (self._publisher,) = fleet.testnet.list_publishers()
        self._replayer, self._examiner = fleet.testnet.validators[2:4]
        self._trained, self._published = dict[str, Json](), dict[str, Json]()
        self._outcomes = dict[str, str]()

    @property
    def held(self) -> bool:
        """Whether the replay matched, the copy was found, the withdrawn model was refused and the text was found."""
        return self._outcomes == {"replay": "exact", "match": "linked", "refused": "withdrawn", "text": "in"}

    def to_value(self) -> Json:
        """Return the results as a JSON object."""
        models = [
            {
                "name": model.name, "publisher": self.name(model.author), "folder": str(model.find_folder(self.folder)),
                "content_root": self._published[model.name]["content_root"],
                "index": self._find(model, "release")["log_index"],
            }
            for model in (BASE, FINE_TUNE, WITHDRAWN, COPY)
        ]  # fmt: skip
        return {"models": models, **self._outcomes}

    def name(self, author: DemoAuthor) -> str:
        """Return an author's name in the log."""
        return self._publisher.name if author is PUBLISHER else author.domain

    def list_answer_words(self) -> Sequence[object]:
        """Return the command with which the first lab answers the reader's question."""
        own = FIRST_LAB.find_folder(self.folder)
        return "dataset", "prove", own, "--question", self.question, "-o", self.answer

    async def prepare(self) -> None:
        """Train the models, admit the publisher and declare the labs' organisations, without printing anything.

        Raises:
            OperatingError: DEMO-02 if training fails; DEMO-09 if a command fails.
        """
        for author in (FIRST_LAB, SECOND_LAB, PUBLISHER):
            author.find_folder(self.folder).mkdir()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._train)
            await self._declare(FIRST_LAB)
            await self._declare(SECOND_LAB)
            await self._admit()

    async def play(self) -> int:
        """Publish and examine the models, and return the size of a checkpoint that covers it all.

        Raises:
            OperatingError: DEMO-09 if a command fails; FLEET-nn.
        """
        await self._publish_base()
        await self._find_copy()
        await self._publish_fine_tunes()
        withdrawn, asked = await gather([self._withdraw(), self._ask()])
        self.tell(
            f"  it withdraws {WITHDRAWN.name} over the recipes' licence; verify refuses it: {self._outcomes['refused']}"
        )
        self._begin(f'A reader asks {FIRST_LAB.domain} whether one paragraph is in "{BASE.data}"')
        self.tell(f"  the question has only digests, and the answer is a proof: {asked['says']}")
        return _read_size(withdrawn)

    # --- preparation -----------------------------------------------------------------------------------

    async def _train(self) -> None:
        trained = await run(_TRAINER, str(self.folder), environment=self._make_environment(FIRST_LAB))
        if trained.status:
            raise OperatingError("DEMO-02", f"the training of the language models failed: {trained.last_line[:300]}")
        self._trained = trained.value

    async def _declare(self, lab: DemoAuthor) -> None:
        node = self._nodes[lab.domain]
        key = self.fleet.testnet.genesis.member(node.name).author_key or b""
        digest, now = sha256(key).hexdigest(), datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        declared = {
            "algorithm": "Ed25519", "publicKey": base64.b64encode(key).decode(), "digest": {"sha256": digest},
            "use": "blocks", "validFrom": now,
        }  # fmt: skip
        organisation = {"name": lab.organisation, "jurisdiction": node.jurisdiction, "domain": lab.domain}
        facts = {"organisation": organisation, "roles": ["provider"], "contact": lab.contact, "keys": [declared]}
        (lab.find_folder(self.folder) / "author.json").write_text(json.dumps(facts, indent=2), "utf-8")
        subject = f"{node.name}=sha256:{digest}"
        await self._run_as(lab, "attest", "author", "--subject", subject, "--facts", "author.json", *log_as(node))

    async def _admit(self) -> None:
        publisher, sponsor = self._publisher, self.fleet.testnet.relays[self._publisher.url]
        with trio.move_on_after(PATIENCE_SECONDS):  # if the relay does not start, publishing says so
            await self.fleet.start_relay(sponsor)
        options = "--organisation", PUBLISHER.organisation, "--node", sponsor.config_path
        await require("publisher", "admit", publisher.request, *options)
        context = PUBLISHER.label, "--publisher", publisher.path, "--policy", self._policy
        await require(
            "context", "add", *context, environment=self._make_environment(PUBLISHER) | {CONTEXT_VARIABLE: ""}
        )

    # --- the story -------------------------------------------------------------------------------------

    async def _publish_base(self) -> None:
        trained = self._trained[BASE.name]
        self._begin(f"{self._introduce(FIRST_LAB)} publishes the language model {BASE.name}")
        await self._publish(BASE)
        self.tell(
            f"  {trained['parameters']:,} parameters, {BASE.steps} recorded steps on {trained['records']} news "
            f"articles, loss {trained['first_loss']:.2f} to {trained['last_loss']:.2f}"
        )
        words = "replay", "glasslog-records", _REPLAY, "--data", "train.jsonl", "--count", REPLAYED_SEGMENTS
        replayed, _ = await gather([
            self._run_as(FIRST_LAB, *words, "--policy", self._policy, *log_as(self._replayer), fine=(0, 1)),
            self._publish(COPY),
        ])  # fmt: skip
        replay = replayed["statements"][0]["statement"]["predicate"]
        self._outcomes["replay"] = replay["outcome"]
        self.tell(
            f"  {self._replayer.name} gets the run's files and replays {len(replay['sampled'])} of its "
            f"{replay['segments']} segments: {replay['outcome']}"
        )

    async def _find_copy(self) -> None:
        self._begin(f"{self._introduce(SECOND_LAB)} publishes {COPY.name} as its own work")
        self.tell(f"  it is {BASE.name}, quantized to 4 bits and with renamed tensors, so no digest is the same")
        examiner = self._examiner
        found = await require(
            "model", "match", COPY.find_folder(self.folder), "--log", examiner.config.data, "--policy", self._policy,
            "--examiner", examiner.name, *log_as(examiner), fine=(0, 4),
        )  # fmt: skip
        match = next((match for match in found["trace"] if match["name"] == BASE.name), None)
        self._outcomes["match"] = "not-linked" if match is None else match["outcome"]
        result = "no match" if match is None else f"{match['matching']} of {match['compared']} matrices match"
        self.tell(f"  {examiner.name} compares weight fingerprints and logs the finding: {result} (a lead, not proof)")

    async def _publish_fine_tunes(self) -> None:
        self._begin(f"{self._introduce(PUBLISHER)} has no node, and publishes through its sponsor")
        await gather([self._publish(FINE_TUNE), self._publish(WITHDRAWN)])
        self.tell(f'  its fine-tune {FINE_TUNE.name} writes: "{self._trained[FINE_TUNE.name]["sample"]}"')
        self._begin(f"{SECOND_LAB.domain} publishes the fine-tune {WITHDRAWN.name}, trained on crawled recipes")

    async def _withdraw(self) -> Json:
        node = self._nodes[SECOND_LAB.domain]
        withdrawn = await require(
            "attest", "withdrawal", "--target", self._find(WITHDRAWN, "release")["id"], "--reason", "rights",
            "--since", datetime.now(UTC).date(), "--description", _WITHDRAWAL, *log_as(node),
        )  # fmt: skip
        checked = await require(
            "verify", WITHDRAWN.find_folder(self.folder), "--publisher", node.name, "--log", node.config.data,
            "--policy", self._policy, "--json", fine=(0, 1),
        )  # fmt: skip
        self._outcomes["refused"] = ", ".join(reason["code"] for reason in checked["reasons"]) or "no"
        return withdrawn

    async def _ask(self) -> Json:
        """Ask about the second paragraph of an article, have the lab answer, and check the answer."""
        self.paragraph.parent.mkdir()
        self.paragraph.write_text(load_texts()["gazette"][1]["text"].split("\n\n")[1] + "\n", "utf-8")
        statement = self.paragraph.with_name("dataset.json")
        statement.write_text(json.dumps(self._find(BASE, "dataset")["statement"], indent=2), "utf-8")
        about = "--statement", statement, "--content", self.paragraph
        await require("dataset", "ask", *about, "-o", self.question)
        await require(*self.list_answer_words())
        verdict = await require("verify", self.answer, *about, "--json", fine=(0, 3))
        self._outcomes["text"] = verdict["verdict"]
        return verdict

    # --- commands --------------------------------------------------------------------------------------

    async def _publish(self, model: DemoModel) -> Json:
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
        published = await self._run_as(author, "publish", model.find_folder(self.folder).absolute(), *words)
        self._published[model.name] = published
        await self.fleet.wait_for_size(self._find(model, "release")["log_index"] + 1, PATIENCE_SECONDS)
        return published

    async def _run_as(self, author: DemoAuthor, *words: object, fine: Sequence[int] = (0,)) -> Json:
        own = author.find_folder(self.folder)
        return await require(*words, fine=fine, cwd=own, environment=self._make_environment(author))

    def _make_environment(self, author: DemoAuthor) -> dict[str, str]:
        """Keep contexts and caches in the author's folder. One thread makes NumPy's sums repeatable."""
        own = str(author.find_folder(self.folder).absolute() / "home")
        context = {CONTEXT_VARIABLE: author.label} if author is PUBLISHER else {}
        threads = dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS"), "1")
        return {"XDG_CONFIG_HOME": own, "XDG_CACHE_HOME": own, **threads, **context}

    def _find(self, model: DemoModel, kind: str) -> Json:
        """Return the first attestation of a kind that was published with a model."""
        return next(found for found in self._published[model.name]["attestations"] if found["kind"] == kind)

    def _introduce(self, author: DemoAuthor) -> str:
        return f"{self.name(author)} ({author.organisation})"

    def _begin(self, heading: str) -> None:
        self.tell("")
        self.tell(heading)


def _read_size(logged: Json) -> int:
    return max(receipt["checkpoint"] for receipt in logged["submissions"])
