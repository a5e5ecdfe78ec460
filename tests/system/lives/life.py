"""Run one generated life of a consortium with real processes, and check what its users were promised."""

from __future__ import annotations

import re
import traceback
from contextlib import ExitStack, chdir, redirect_stdout
from io import StringIO
from pathlib import Path
from random import Random

from glasslog.rule_versions import FIRST
from glasslog_store import Store
from glasslog_trials.testnet import load_testnet
from support.consortium import Consortium
from support.older_rules import with_rules
from support.published_models import save_model
from support.waiting import PATIENCE
from system.lives.journal import Journal, Promise, describe
from system.lives.operators import Operators
from system.lives.plan import FOUNDERS, LAB, draw_plan
from system.lives.proxy import run_proxy
from system.lives.readers import MODEL, REASON, Readers
from system.lives.senders import Batch, Pipeline, Senders

RELEASE = "model@1"
AS_LAB = "--node", f"{LAB}/config.toml", "--policy", "policy"
CLOSING_EVERY = 5  # these seeds adopt rules version 3 as an older network does
READING_SHARE = 0.4  # so that a reader often misses several epochs
_SIZE_AND_ROOT = re.compile(rb"\n\d+\n[A-Za-z0-9+/]{43}=\n")


def run_life(folder: Path, seed: int, changes: int, patience: float = PATIENCE) -> Journal:
    """Run a life in an empty folder. It continues after a violation, unless an operator's step has failed."""
    journal = Journal(folder / "transcript.txt", patience)
    try:
        with ExitStack() as stack:
            network = _found(stack, journal, folder / "net", by_closing=seed % CLOSING_EVERY == 0)
            _live(stack, journal, network, seed, changes)
    except Exception as error:  # noqa: BLE001 - it belongs in the report, with the earlier violations
        journal.note(traceback.format_exc())
        journal.report(Promise.MANUAL, f"the life ended early: {error!r}")
    return journal


def _found(stack: ExitStack, journal: Journal, folder: Path, *, by_closing: bool) -> Consortium:
    journal.succeed("network", "testnet", "new", folder)
    if by_closing:
        with_rules(load_testnet(folder), FIRST.version)
    stack.enter_context(chdir(folder))
    network = stack.enter_context(Consortium(folder))
    for name in (*FOUNDERS, LAB):
        network.start(name)
    if by_closing:
        network.wait_for_epoch(1)
        with redirect_stdout(StringIO()):
            network.change_by_closing("1.change")
    return network


def _live(stack: ExitStack, journal: Journal, network: Consortium, seed: int, changes: int) -> None:
    private, public = (stack.enter_context(run_proxy(network.url(LAB))) for _ in range(2))
    senders = Senders(network, journal)
    pipeline = Pipeline(network, journal, private, Random(f"pipeline {seed}"))
    operators = Operators(network, journal, senders, pipeline, Random(f"operators {seed}"))
    readers = Readers(network, journal, public, Random(f"readers {seed}"))

    operators.await_ready(*operators.online)
    operators.back_up(*operators.online)
    save_model(Path(MODEL), str(seed))
    journal.succeed("publish", MODEL, "--name", RELEASE, "--license", "MIT", "--no-run", "--no-fingerprint", *AS_LAB)
    stack.enter_context(readers.service.running())
    readers.read(operators.choose_source())

    for number, event in enumerate(draw_plan(seed, changes), 1):
        epoch = operators.epoch
        journal.begin(f"event {number} ({event}) in epoch {epoch}")
        getattr(operators, event.kind)(*event.names)
        journal.figures[event.kind] += 1
        if operators.epoch > epoch:
            readers.read(operators.choose_source(), share=READING_SHARE)

    journal.begin("the end")
    pipeline.flush()
    journal.figures["proxy failures"] = private.failures
    for name in operators.online:
        senders.await_outcomes(name)
    withdrawal = _withdraw(journal)
    _check_nodes(journal, operators)
    _check_batches(journal, network, Promise.ACKNOWLEDGED, senders.batches)
    _check_batches(journal, network, Promise.SUCCESS, pipeline.batches)
    readers.read(operators.choose_source(), withdrawal=withdrawal)


def _read_leaves(name: str) -> list[bytes]:
    with Store.open(Path(name, "data").absolute(), readonly=True) as store:
        return list(store.leaves(0, store.published_size))


def _withdraw(journal: Journal) -> int | None:
    """Withdraw the lab's model, and return the withdrawal's log index."""
    why = "--reason", "safety", "--description", REASON
    done = journal.run("withdraw", RELEASE, *why, "--yes", "--timeout", journal.patience, *AS_LAB)
    indices = [index for index, leaf in enumerate(_read_leaves(LAB)) if REASON.encode() in leaf]
    if done.returncode or len(indices) != 1:
        journal.report(Promise.READERS, f"the withdrawal is logged {len(indices)} times: {describe(done)}")
    return indices[0] if indices else None


def _check_nodes(journal: Journal, operators: Operators) -> None:
    """Compare the nodes. Their proofs may have different signers, but must verify and have the same checkpoints."""
    leaves = max(map(_read_leaves, operators.online), key=len)
    transitions = {}
    for name in operators.online:
        try:
            operators.await_ready(name, size=len(leaves))
            assert _read_leaves(name)[: len(leaves)] == leaves, f"{name} has other leaves"
            checkpoints = tuple(tuple(_SIZE_AND_ROOT.findall(proof)) for proof in operators.await_proofs(name))
            assert all(len(pair) == 2 for pair in checkpoints), f"{name} has an incomplete proof: {checkpoints}"
            policy, url = Path(f"{name}.last-policy"), operators.network.url(name)
            journal.succeed("log", "policy", "update", "--policy", "policy", "--log", url, "-o", policy)
            transitions[name] = checkpoints, policy.read_bytes()
        except AssertionError as error:
            journal.report(Promise.SAME_LOG, str(error))
    if len(set(transitions.values())) > 1:
        journal.report(Promise.SAME_LOG, f"the transition proofs of {list(transitions)} differ")


def _check_batches(journal: Journal, network: Consortium, promise: Promise, batches: list[Batch]) -> None:
    logged = network.count_logged(LAB)
    for batch in batches:
        journal.figures["batches on a destroyed disk" if batch.was_on_destroyed_disk else f"batches {batch.state}"] += 1
        if not batch.is_accounted_for(logged):
            fact = f"{batch.key} of {batch.member} is {batch.state}, and logged {batch.count_in(logged)} times"
            journal.report(promise, fact)
