"""The demonstration's first act: a network comes up, a lab trains and attests a model, everybody checks."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import trio

from glasslog_host.errors import OperatingError
from glasslog_lab.locations import Location, as_location
from glasslog_trials.demo.acting import PATIENCE_SECONDS, Submitted, glasslog, run, submit
from glasslog_trials.demo.lineage import Descent, follow
from glasslog_trials.demo.screen import Screen
from glasslog_trials.demo.training import Trained, replay, train
from glasslog_trials.fleet import Fleet, open_client
from glasslog_trials.testnet import Testnet, TestnetNode

REPLAYED_SEGMENTS = 2


@dataclass(frozen=True, slots=True)
class Story:
    """A training, from its data to its release, and what the ledger says of it."""

    trained: Trained
    replayed: str
    holder: str  # whose replica was asked
    lineage: Descent


@dataclass(frozen=True, slots=True)
class Scene:
    """What the first act leaves behind. ``validators`` and ``audits`` are as ``demo --json`` prints them."""

    testnet: Testnet
    model: Location
    bundle: Path
    published: Submitted
    validators: list[dict[str, Any]]
    verified: bool
    audits: list[dict[str, str]]
    site: Path  # a mirror with the explorer, for when the network has ended
    story: Story | None  # None where a model of the user's own was attested

    @property
    def held(self) -> bool:
        """Whether everything that was to be shown was shown."""
        equal = len({(one["size"], one["root"]) for one in self.validators}) == 1
        told = self.story is None or self.story.replayed == "exact"
        return equal and told and self.verified and all(audit["verdict"] == "intact" for audit in self.audits)

    def to_value(self) -> dict[str, object]:
        """Return the scene as the JSON object that ``demo --json`` prints."""
        index, checkpoint = self.published.indices[-1], self.published.checkpoint
        value: dict[str, object] = {
            "finalized": checkpoint >= index, "model": str(self.model), "index": index, "checkpoint": checkpoint,
            "seconds_to_published": round(self.published.seconds, 3), "validators": self.validators,
            "bundle": str(self.bundle), "policy": str(self.testnet.policy_path), "bundle_verified": self.verified,
            "audits": self.audits, "site": str(self.site),
        }  # fmt: skip
        if self.story is not None:
            value["training"] = self.story.trained.to_value()
            value["replay"] = self.story.replayed
            value["lineage"] = asdict(self.story.lineage)
        return value


async def play(fleet: Fleet, model: Location | None, folder: Path, screen: Screen) -> Scene:
    """Play the first act on a running fleet: train a model, or attest the one at ``model``.

    Raises:
        OperatingError: DEMO-02 the training failed, DEMO-04 the model cannot be attested, DEMO-05 something was not
            published in time, DEMO-08 the lineage breaks, MIRROR-06 the site cannot be made, FLEET-nn.
    """
    testnet = fleet.testnet
    await fleet.wait_until_connected(PATIENCE_SECONDS)
    places = ", ".join(f"{node.name} ({node.jurisdiction})" for node in testnet.validators)
    screen.tell(f"{len(testnet.validators)} validators in as many places are connected: {places}")
    if model is None:
        story, published = await _train(fleet, folder, screen)
        model = as_location(story.trained.weights)
    else:
        story, published = None, await _attest(testnet, model, screen)
    await fleet.wait_for_size(published.checkpoint, PATIENCE_SECONDS)
    validators = [await _ask(fleet, node) for node in testnet.validators]
    policy, bundle = str(testnet.policy_path), folder / "bundle"
    async with open_client(testnet.labs[0].config, timeout=10) as client:
        response = await client.get(f"/v1/bundles/{published.indices[-1]}", params={"version": 2})
        response.raise_for_status()
        await trio.Path(bundle).write_bytes(response.content)
    verified = await glasslog("verify", str(bundle), "--policy", policy, "--json")
    screen.tell(f"the bundle verifies offline: {verified.value.get('sentence') or verified.complaint}")
    audits = list[dict[str, str]]()
    for node in testnet.nodes:
        audited = await glasslog("audit", str(node.config.data), "--policy", policy, "--json")
        audits.append({"path": str(node.config.data), "verdict": audited.value.get("verdict") or audited.complaint})
    site = await _export_site(testnet, folder / "site")
    return Scene(testnet, model, bundle, published, validators, verified.status == 0, audits, site, story)


async def _export_site(testnet: Testnet, site: Path) -> Path:
    """Mirror the log with the explorer. Its page names no other copies: none outlasts the demonstration."""
    data, policy = str(testnet.validators[0].config.data), str(testnet.policy_path)
    exported = await glasslog("mirror", "export", str(site), "--from", data, "--policy", policy, "--site")
    if exported.status:
        raise OperatingError("MIRROR-06", f"{site} was not made: {exported.complaint}")
    return site


async def _train(fleet: Fleet, folder: Path, screen: Screen) -> tuple[Story, Submitted]:
    """Train, let an institute replay a sample that the log's root chooses, and follow the weights back to the data."""
    testnet = fleet.testnet
    screen.tell(f"{testnet.labs[0].name} trains a model")
    trained = await train(testnet, folder / "training", screen)
    release = next(index for index, kind in trained.logged.items() if kind == "release")
    await fleet.wait_for_size(trained.checkpoint, PATIENCE_SECONDS)
    holder, examiner = testnet.validators[:2]
    again = await replay(trained.folder, (await _ask(fleet, holder))["root"], REPLAYED_SEGMENTS)
    if not again.value:
        raise OperatingError("DEMO-02", f"nothing could be replayed: {again.complaint}")
    screen.tell(
        f"{examiner.name} is given the run's files and does {REPLAYED_SEGMENTS} of its {again.value['segments']} "
        f"segments again: {again.value['state']}"
    )
    published = await submit(examiner, [again.value["statement"]])
    await fleet.wait_for_size(published.checkpoint, PATIENCE_SECONDS)
    copy = folder / "replica"
    await glasslog("backup", str(copy), "--config", str(holder.config_path))
    lineage = await follow(trained.weights, copy, testnet.policy_path, folder / "bundles")
    story = Story(trained, again.value["state"], holder.name, lineage)
    return story, Submitted([release], published.checkpoint, trained.seconds)


async def _attest(testnet: Testnet, model: Location, screen: Screen) -> Submitted:
    answer = await run("glasslog_lab", "attest", "model", str(model), "--json")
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
    """Return where a node's replica stands."""
    status = await fleet.status(node)
    assert status is not None, "it answered a moment ago"
    return {"name": node.name, "jurisdiction": node.jurisdiction} | {
        key: status[key] for key in ("height", "size", "root")
    }
