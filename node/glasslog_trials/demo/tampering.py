"""Run six tampering attempts with real keys and files, and report the check that detects each."""

from __future__ import annotations

import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import trio

from glasslog.consensus.equivocation_evidence import decode_evidence, verify_evidence
from glasslog.consensus.messages import BlockBody, Cosignature
from glasslog.consensus.wire import encode_message
from glasslog.cosigners import Cosigners
from glasslog.crypto.checkpoint import Checkpoint, CosignerKeys
from glasslog.crypto.identity import Ed25519Key, verify_ed25519
from glasslog.crypto.merkle import hash_leaf
from glasslog.crypto.signed_note import Note
from glasslog.encoding.statement import STATEMENT_TYPE, encode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.block_body import Block, build_block
from glasslog.ledger.entry import number_entry
from glasslog.ledger.ledger import Tip
from glasslog.rule_versions import EpochRules
from glasslog.trust.policy import Policy
from glasslog_host.errors import OperatingError
from glasslog_host.keys.key_files import Purpose, read_key
from glasslog_node.network.libp2p import Libp2pTransport
from glasslog_node.network.transport import Lane, PeerConnected
from glasslog_node.startup import make_transport, validator_keys
from glasslog_store.store import Store
from glasslog_trials.demo.cli_driver import PATIENCE_SECONDS, CommandResult, glasslog, run
from glasslog_trials.demo.scenario import DemoResult
from glasslog_trials.demo.training import PROGRAM, replay
from glasslog_trials.testnet import TestnetNode
from glasslog_trials.testnet_runner import Fleet

TAMPERED_STEPS, TAMPERED_SEGMENTS, TAMPERED_STEP = 60, 3, 33


@dataclass(frozen=True, slots=True)
class TamperAttempt:
    """A tampering attempt (``told``) with the code and message of the check that detected it, if any."""

    name: str
    told: str
    code: str
    says: str

    @property
    def caught(self) -> bool:
        """Whether a check detected the attempt."""
        return bool(self.code)

    def to_value(self) -> dict[str, object]:
        """Return the attempt as a JSON object."""
        return {"name": self.name, "told": self.told, "caught": self.caught, "code": self.code, "says": self.says}


async def run_attempts(fleet: Fleet, scene: DemoResult, folder: Path) -> list[TamperAttempt]:
    """Run the six attempts, on copies of the demo's files, and return their results."""
    return [
        await altered_replica(scene, folder),
        await forged_bundle(scene, folder),
        await loosened_policy(scene, folder),
        lone_fork(scene),
        await swapped_labels(scene, folder),
        await double_history(fleet, scene),
    ]


async def altered_replica(scene: DemoResult, folder: Path) -> TamperAttempt:
    """Change one byte of an attestation in a validator's copy of the log, and audit the copy."""
    node = scene.testnet.validators[0]
    copy = folder / "altered-replica"
    await glasslog("node", "backup", str(copy), "--node", str(node.config_path))
    data = copy / "data.mdb"
    content = data.read_bytes()
    name = scene.model.name.encode()
    data.write_bytes(content.replace(name, name[:-1] + b"?"))
    answer = await glasslog("audit", "--log", str(copy), "--policy", str(scene.testnet.policy_path), "--json")
    findings: list[dict[str, object]] = answer.value.get("findings") or [{}]
    says = f"log entry {findings[0].get('leaf')}: {findings[0].get('fact')}"
    code = str(findings[0].get("rule", "")) if answer.status == 1 else ""
    return TamperAttempt(
        "altered-replica", f"{node.name} changes one byte of an attestation in its copy of the log", code, says
    )


async def forged_bundle(scene: DemoResult, folder: Path) -> TamperAttempt:
    """Change the model's name in a proof bundle, and verify it."""
    bundle = folder / "forged-bundle"
    name = scene.model.name.encode()
    bundle.write_bytes(scene.bundle.read_bytes().replace(name, name[:-1] + b"?"))
    answer = await glasslog("verify", str(bundle), "--policy", str(scene.testnet.policy_path))
    attempt = f"{scene.testnet.labs[0].name} presents a proof bundle in which the model's name was changed"
    return _read_rejection("forged-bundle", attempt, answer)


async def loosened_policy(scene: DemoResult, folder: Path) -> TamperAttempt:
    """Verify a bundle against a trust policy whose quorum was lowered by one."""
    policy = folder / "loosened-policy"
    quorum = scene.testnet.genesis.membership.quorum
    text = scene.testnet.policy_path.read_text()
    policy.write_text(text.replace(f"group bft {quorum} ", f"group bft {quorum - 1} "))
    answer = await glasslog("verify", str(scene.bundle), "--policy", str(policy))
    attempt = f"an auditor gets a trust policy that requires {quorum - 1} validators instead of {quorum}"
    return _read_rejection("loosened-policy", attempt, answer)


def _read_rejection(name: str, attempt: str, answer: CommandResult) -> TamperAttempt:
    code, _, fact = answer.complaint.partition(" ")
    return TamperAttempt(name, attempt, code if answer.status else "", fact)


def lone_fork(scene: DemoResult) -> TamperAttempt:
    """Sign a forked checkpoint with one validator's real keys, and check it against the trust policy."""
    node, genesis = scene.testnet.validators[1], scene.testnet.genesis
    member, origin = genesis.member(node.name), genesis.genesis.origin
    keys = validator_keys(node.config, member, genesis)
    assert keys is not None, "a validator has signing keys"
    assert isinstance(keys.cosigner, CosignerKeys), "a testnet has no token"
    size, root, now = scene.published.checkpoint, hash_leaf(b"another history"), int(time.time())
    signed = Cosignature(size, root, now, *keys.cosigner.sign(Checkpoint(origin, size, root), now), voter=0)
    note = Cosigners(origin, genesis.genesis.network, (member,)).make_note(size, root, [signed])
    attempt = f"{node.name} signs a checkpoint for a fork of the log"
    try:
        Policy.parse(scene.testnet.policy_path.read_bytes()).check(Note.parse(note))
    except ProtocolError as error:
        return TamperAttempt("lone-fork", attempt, error.code, error.fact)
    return TamperAttempt("lone-fork", attempt, "", "the checkpoint was accepted")


async def swapped_labels(scene: DemoResult, folder: Path) -> TamperAttempt:
    """Train one step on other labels than those recorded, which only a replay can detect."""
    run_folder = folder / "swapped-labels"
    size = ("--steps", str(TAMPERED_STEPS), "--every", str(TAMPERED_STEPS // TAMPERED_SEGMENTS))
    trained = await run(PROGRAM, "train", str(run_folder), "--lie", str(TAMPERED_STEP), *size)
    attempt = (
        f"{scene.testnet.labs[0].name} records the correct labels for step {TAMPERED_STEP} but trains on wrong ones"
    )
    if trained.status:
        raise OperatingError("DEMO-02", f"the tampered training run failed: {trained.complaint}")
    answer = await replay(run_folder, scene.validators[0]["root"], TAMPERED_SEGMENTS)
    state, where = answer.value.get("state"), answer.value.get("first_diverged")
    says = f"replaying {TAMPERED_SEGMENTS} of {TAMPERED_SEGMENTS} segments: {state} at step {where}"
    return TamperAttempt(
        "swapped-labels", attempt, "C10" if (state, where) == ("diverged", TAMPERED_STEP) else "", says
    )


async def double_history(fleet: Fleet, scene: DemoResult) -> TamperAttempt:
    """Equivocate as the lab: sign two blocks with the same number, and send each to half of the validators."""
    lab = scene.testnet.labs[0]
    await fleet.kill(lab.name)
    genesis = scene.testnet.genesis
    with Store.open(lab.config.data, readonly=True) as store:
        tip = store.tip(lab.name)
        members = store.epochs()[-1].members
    assert tip is not None, "the lab's attestation is final"
    blocks = [_block(scene, lab, tip, word, members.term) for word in ("clean", "scraped")]
    transport = make_transport(lab.config, genesis.member(lab.name), genesis)
    attempt = f"{lab.name} signs two versions of block {tip.seq + 1}: one calls its data clean, the other scraped"
    async with trio.open_nursery() as nursery:
        await nursery.start(transport.run)
        names = [node.name for node in scene.testnet.validators]
        with trio.fail_after(PATIENCE_SECONDS):
            connected: set[str] = set()
            async for event in transport.events:
                if isinstance(event, PeerConnected):
                    connected.add(event.peer)
                if connected >= set(names):
                    break
        nursery.start_soon(_repeat, transport, list(zip(blocks, (names[::2], names[1::2]), strict=True)))
        evidence = await _evidence(scene)
        nursery.cancel_scope.cancel()
    found = decode_evidence(evidence)
    verify_evidence(found, members, verify_ed25519)
    says = f"the log now has a verifiable proof of {found.fault.value} by {found.accused}"
    return TamperAttempt("double-history", attempt, "A14", says)


async def _repeat(transport: Libp2pTransport, deliveries: list[tuple[Block, list[str]]]) -> None:
    """Resend each block every second, because a connection that both peers opened at once may be dropped."""
    while True:
        for block, peers in deliveries:
            transport.send(peers, encode_message(BlockBody(block.leaf, block.entries)), Lane.BULK)
        await trio.sleep(1)


def _block(scene: DemoResult, lab: TestnetNode, tip: Tip, word: str, term: EpochRules) -> Block:
    statement = encode_statement(
        {
            "_type": STATEMENT_TYPE,
            "subject": [{"name": "training-data", "digest": {"sha256": hash_leaf(word.encode())}}],
            "predicateType": "urn:glasslog:demo:dataset",
            "predicate": {"source": word},
        }
    )
    return build_block(
        [number_entry(lab.name, tip.next_entry, statement)],
        genesis_hash=scene.testnet.genesis.hash,
        author=lab.name,
        seq=tip.seq + 1,
        prev=tip.hash,
        first=tip.next_entry,
        time=time.time_ns() // 1_000_000,
        sign=Ed25519Key(read_key(lab.config.keys, Purpose.AUTHOR, lab.name).seed).sign,
        term=term,
    )


async def _evidence(scene: DemoResult) -> bytes:
    """Wait until a validator has stored the proof of misbehaviour and every node has logged its attestation."""
    with ExitStack() as stack:
        stores = [stack.enter_context(Store.open(node.config.data, readonly=True)) for node in scene.testnet.validators]
        with trio.move_on_after(PATIENCE_SECONDS):
            while True:
                evidence = [found for store in stores for found in store.evidence()]
                if evidence and all(store.size > scene.published.checkpoint for store in stores):
                    return evidence[0]
                await trio.sleep(0.1)
    step = f"read node.log in the folders of {scene.testnet.folder}"
    raise OperatingError("DEMO-06", "the validators recorded no proof of misbehaviour", step)
