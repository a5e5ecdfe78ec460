"""Run the main demo: labs train and publish models, then the proofs and every copy of the log are verified."""

from __future__ import annotations

import json
import time
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any

import trio

from glasslog_api.audit_log import audit
from glasslog_artifacts.files.locations import Location, as_location
from glasslog_host.errors import OperatingError
from glasslog_trials.demo.cli_driver import PATIENCE_SECONDS, PublishedBatch, glasslog, open_command_server, run, submit
from glasslog_trials.demo.lineage_trace import DemoLineage, follow
from glasslog_trials.demo.model_family import ModelFamily
from glasslog_trials.demo.progress_bar import Screen
from glasslog_trials.demo.training import TrainingResult, replay, train
from glasslog_trials.testnet import Testnet, TestnetNode, new_testnet
from glasslog_trials.testnet_runner import Fleet, open_client

REPLAYED_SEGMENTS = 2


@dataclass(frozen=True, slots=True)
class TrainingOutcome:
    """The demo's training run with its replay result and its lineage from the log."""

    trained: TrainingResult
    replayed: str
    lineage: DemoLineage


@dataclass(frozen=True, slots=True)
class DemoResult:
    """The results of the main demo. ``validators`` and ``audits`` are as ``demo --json`` prints them."""

    testnet: Testnet
    model: Location
    bundle: Path
    published: PublishedBatch
    validators: list[dict[str, Any]]
    verified: bool
    audits: list[dict[str, str]]
    site: Path  # a static mirror with the explorer, which outlasts the network
    story: TrainingOutcome | None  # None if the user's own model was attested
    family: ModelFamily | None  # likewise, and without NumPy

    @property
    def held(self) -> bool:
        """Whether all of the demo's checks passed."""
        equal = len({(validator["size"], validator["root"]) for validator in self.validators}) == 1
        replayed = self.story is None or self.story.replayed == "exact"
        intact = all(audited["verdict"] == "intact" for audited in self.audits)
        return equal and replayed and intact and self.verified and (self.family is None or self.family.held)

    def to_value(self) -> dict[str, object]:
        """Return the results as the JSON object that ``demo --json`` prints."""
        index, checkpoint = self.published.indices[-1], self.published.checkpoint
        value: dict[str, object] = {
            "finalized": checkpoint >= index,
            "model": str(self.model),
            "index": index,
            "checkpoint": checkpoint,
            "seconds_to_published": round(self.published.seconds, 3),
            "validators": self.validators,
            "bundle": str(self.bundle),
            "policy": str(self.testnet.policy_path),
            "bundle_verified": self.verified,
            "audits": self.audits,
            "site": str(self.site),
        }
        if self.story is not None:
            value["training"] = self.story.trained.to_value()
            value["replay"] = self.story.replayed
            value["lineage"] = asdict(self.story.lineage)
        if self.family is not None:
            value["language_models"] = self.family.to_value()
        return value


def create_network(folder: Path, validators: int, model: Location | None) -> Testnet:
    """Create the demo's testnet. The second lab and the publisher are only for the language models."""
    more = int(model is None)
    now = time.time_ns() // 1_000_000
    return new_testnet(folder, validators=validators, labs=1 + more, time_ms=now, explorer=True, publishers=more)


async def run_demo(fleet: Fleet, model: Location | None, folder: Path, screen: Screen) -> DemoResult:
    """Run the main demo on a running network: train and publish models, or attest the one at ``model``.

    Raises:
        OperatingError: DEMO-02 if training fails; DEMO-04 if the model cannot be attested; DEMO-05 if publishing times
            out; DEMO-08 if the lineage is broken; DEMO-09 if a command fails; MIRROR-06 if the site cannot be written;
            FLEET-nn.
    """
    testnet = fleet.testnet
    await fleet.wait_until_connected(PATIENCE_SECONDS)
    places = ", ".join(node.jurisdiction for node in testnet.validators)
    screen.tell(f"{len(testnet.validators)} validators in different jurisdictions are connected: {places}")
    story, family = None, None
    if model is not None:
        published = await _attest(testnet, model, screen)
    else:
        story, published, family = await _train_beside_family(fleet, folder, screen)
        model = as_location(story.trained.weights)
    await fleet.wait_for_size(published.checkpoint, PATIENCE_SECONDS)
    validators = [await _ask(fleet, node) for node in testnet.validators]
    policy, bundle = str(testnet.policy_path), folder / "bundle"
    async with open_client(testnet.labs[0].config, timeout=10) as client:
        response = await client.get(f"/v1/bundles/{published.indices[-1]}", params={"version": 2})
        response.raise_for_status()
        await trio.Path(bundle).write_bytes(response.content)
    verified = await glasslog("verify", str(bundle), "--policy", policy, "--json")
    outcome = f"does not verify: {verified.complaint}" if verified.status else "verifies offline"
    screen.tell("")
    screen.tell("Anybody can check the log")
    screen.tell(f"  the proof that {model.name} was attested {outcome}")
    audits = [await _audit(node, testnet.policy_path) for node in testnet.nodes]
    site = await _export_site(testnet, folder / "site")
    return DemoResult(testnet, model, bundle, published, validators, verified.status == 0, audits, site, story, family)


async def _audit(node: TestnetNode, policy: Path) -> dict[str, str]:
    """Audit a node's own copy of the log."""
    try:
        audited = await trio.to_thread.run_sync(partial(audit, node.config.data, policy=policy, processes=1))
    except OperatingError as error:
        return {"path": str(node.config.data), "verdict": str(error)}
    return {"path": str(node.config.data), "verdict": audited.verdict}


async def _export_site(testnet: Testnet, site: Path) -> Path:
    """Export a static mirror of the log with the web explorer. It links to no nodes, since they stop with the demo."""
    data, policy = str(testnet.validators[0].config.data), str(testnet.policy_path)
    exported = await glasslog("log", "mirror", "export", str(site), "--log", data, "--policy", policy, "--site")
    if exported.status:
        raise OperatingError("MIRROR-06", f"cannot export {site}: {exported.complaint}")
    return site


async def _train_beside_family(
    fleet: Fleet, folder: Path, screen: Screen
) -> tuple[TrainingOutcome, PublishedBatch, ModelFamily]:
    """Run both parts of the demo at once. The second part's lines wait until the first has ended."""
    waiting = list[str]()
    async with open_command_server() as server:
        family = ModelFamily(fleet, folder, server, waiting.append)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(family.play)
            story, published = await _train(fleet, folder, screen)
            family.tell = screen.tell
            for line in waiting:
                screen.tell(line)
    return story, published._replace(checkpoint=max(published.checkpoint, family.checkpoint)), family


async def _train(fleet: Fleet, folder: Path, screen: Screen) -> tuple[TrainingOutcome, PublishedBatch]:
    """Train, have a validator replay segments sampled by the log root, and trace the weights back to the data."""
    testnet = fleet.testnet
    holder, examiner = testnet.validators[:2]
    trained = await _train_during_outage(fleet, holder, folder / "training", screen)
    release = next(index for index, kind in trained.logged.items() if kind == "release")
    replayed = await replay(trained.folder, (await _ask(fleet, holder))["root"], REPLAYED_SEGMENTS)
    if not replayed.value:
        raise OperatingError("DEMO-02", f"the replay failed: {replayed.complaint}")
    screen.tell(
        f"  {examiner.name} gets the run's files and replays {REPLAYED_SEGMENTS} of its {replayed.value['segments']} "
        f"segments: {replayed.value['state']}"
    )
    published = await submit(examiner, [replayed.value["statement"]])
    await fleet.wait_for_size(published.checkpoint, PATIENCE_SECONDS)
    copy = folder / "replica"
    await glasslog("node", "backup", str(copy), "--node", str(holder.config_path))
    lineage = await follow(trained.weights, copy, testnet.policy_path, folder / "bundles")
    screen.tell(f"  {holder.name} traces the weights to their data in its replica: {lineage.steps} steps without a gap")
    story = TrainingOutcome(trained, replayed.value["state"], lineage)
    return story, PublishedBatch([release], published.checkpoint, trained.seconds)


async def _train_during_outage(fleet: Fleet, validator: TestnetNode, folder: Path, screen: Screen) -> TrainingResult:
    """Log a training run while one validator is down, and then let that validator catch up."""
    testnet = fleet.testnet
    screen.tell("")
    async with fleet.outage(validator, PATIENCE_SECONDS):
        screen.tell(f"The validator {validator.name} is killed, and the log goes on without it")
        screen.tell(f"  {testnet.labs[0].name} trains a digit classifier, and submits the run to its own node")
        trained = await train(testnet, folder, screen)
        others = len(testnet.validators) - 1
        screen.tell(f"  the other {others} validators are enough for a quorum, and publish the run")
    await fleet.wait_for_size(trained.checkpoint, PATIENCE_SECONDS)
    screen.tell(f"  {validator.name} restarts, and catches up on the {len(trained.logged)} attestations of the run")
    return trained


async def _attest(testnet: Testnet, model: Location, screen: Screen) -> PublishedBatch:
    answer = await run("glasslog_cli", "attest", "model", str(model), "--json")
    if answer.status or not answer.value:
        raise OperatingError("DEMO-04", f"{model} cannot be attested: {answer.complaint}")
    statement = answer.value["statements"][0]["statement"]
    described = f"{len(statement['subject'])} digests, {len(json.dumps(statement))} bytes of in-toto JSON"
    screen.tell(f"{testnet.labs[0].name} attests {model.name}: {described}")
    published = await submit(testnet.labs[0], [statement])
    screen.tell(
        f"published after {published.seconds * 1000:.0f} ms: log index {published.indices[0]}, "
        f"checkpoint of size {published.checkpoint}"
    )
    return published


async def _ask(fleet: Fleet, node: TestnetNode) -> dict[str, Any]:
    """Return a node's height, log size and root."""
    status = await fleet.status(node)
    assert status is not None, "it responded a moment ago"
    return {"name": node.name, "jurisdiction": node.jurisdiction} | {
        key: status[key] for key in ("height", "size", "root")
    }
