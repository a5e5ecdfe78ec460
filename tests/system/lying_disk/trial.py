"""One seeded fault on one validator's disk, and the promises that must hold afterwards."""

import random
import re
import secrets
import shutil
import signal
import time
from collections import Counter
from functools import partial

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.crypto.tiles import TILE_WIDTH, entries_path, tile_path, tile_width
from glasslog.errors import ProtocolError
from glasslog.trust.policy import Policy
from glasslog_node.repair.scrub_record import ScrubRecord, locate_request, request_scrub
from support.command_line import run_process
from system.lying_disk import faults
from system.lying_disk.network import BrokenPromiseError, require

MOMENTS = {"running": 5, "stopped": 3, "killed": 2}
IDLE_RECOVERY_SECONDS = 10
QUEUED = 5  # entries of each submission that the victim acknowledges before the fault


def fill(network, entries):
    """Give the log full tiles, and blocks of every size from every author."""
    for number, name in enumerate(network.validators):
        network.log_entries(name, f"first{number}", entries // len(network.validators))


def run_trial(network, seed):
    """Damage the last validator's disk, and return what happened.

    Raises:
        BrokenPromiseError: with the fault's description.
    """
    rng = random.Random(seed)
    healthy, victim = network.validators[0], network.validators[-1]
    kind, moment = faults.choose(rng, faults.KINDS), faults.choose(rng, MOMENTS)
    is_total = kind == faults.EVERYTHING
    if is_total:
        moment = "killed"
    path = faults.choose_file(rng, network.data(victim).parent)
    outcome = {"seed": seed, "file": str(path.relative_to(network.data(victim).parent)), "kind": kind, "moment": moment}
    earlier = path.read_bytes()
    try:
        # Their sender repeats the first two keys after the fault, and trusts the acknowledgement of the last.
        logged, repeated, trusted = (f"{name}{seed}" for name in ("logged", "repeated", "trusted"))
        network.log_entries(victim, logged, QUEUED)
        network.post(healthy, f"before{seed}", rng.randrange(1, 20))
        for key in (repeated, trusted):
            network.wait(partial(network.post, victim, key, QUEUED), "the victim acknowledges entries")
        time.sleep(rng.choice([0, rng.random() * 0.2]))
        if moment != "running":
            network.stop(victim, signal.SIGTERM if moment == "stopped" else signal.SIGKILL)
        intact = None
        if is_total:
            faults.delete_everything(network.data(victim))
        elif path.exists():  # the indexer may have replaced it
            intact = path.read_bytes()
            outcome["where"] = faults.damage(rng, path, kind, earlier)
        if rng.random() < 0.25:
            check_backup(network, victim)
        if moment != "running":
            network.start(victim)
        network.wait(lambda: network.get(victim, "/health"), "the victim answers")
        for key in (logged, repeated):
            network.post(victim, key, QUEUED)  # it may refuse them for now
        check_served(network, victim, healthy, must_serve=False)
        check_index_file(network, victim, path, intact)
        network.log_entries(healthy, f"during{seed}", 1)  # the victim writes to its damaged store

        wait_until_whole(network, victim)
        for key in (logged, repeated, f"after{seed}"):
            network.log_entries(victim, key, QUEUED)
        log = check_served(network, victim, healthy, must_serve=True)
        lines = "\n".join(network.require_no_accusation())
        outcome |= {
            "rebuilt": "rebuilt the store" in lines,
            "started_over": '"kept_state": false' in lines,
            "lost": "state was lost" in lines or "TWIN-02" in lines,
            "signal": "after a fatal signal" in lines,
            "noticed": bool(re.search("found damage|repaired damage|rebuilding|DISK-06", lines)),
        }
        for key in (logged, repeated):
            check_acknowledged(network, victim, key, log, may_be_forgotten=False)
        outcome["forgotten"] = check_acknowledged(network, victim, trusted, log, may_be_forgotten=is_total)
        check_files_exist(network, victim)
        audit(network, network.data(victim))
    except BrokenPromiseError as error:
        raise BrokenPromiseError(f"{outcome}: {error}") from None
    for folder in network.data(victim).glob("damaged-*"):
        shutil.rmtree(folder)
    return outcome


def wait_until_whole(network, name):
    """Stand in for the weekly timer, and wait until the scrub has ended and has left nothing damaged."""
    data = network.data(name)
    request_scrub(data)

    def is_whole():
        network.status(name)  # which fails if the node has ended
        has_begun = not locate_request(data).exists()
        state = ScrubRecord(data, 1).state
        return has_begun and state.began is not None and state.stage is None and not state.unrepaired

    network.wait(is_whole, f"{name} has scrubbed and repaired its store")
    wait_until_recovered(network, name)
    skipped = ScrubRecord(data, 1).state.skipped
    require(skipped is None, f"the scrub skipped a part: {skipped}")


def wait_until_recovered(network, name):
    """Wait until a node is ready, while the log has some traffic.

    A validator that lost its state must see two more views. An idle log makes them only after a backoff, which grows
    with each loss on the same day (A12), and the campaign causes dozens within minutes.
    """

    def is_recovered():
        status = network.status(name)
        if status.get("recovery") and status["recovery"]["seconds"] > IDLE_RECOVERY_SECONDS:
            network.post(network.validators[0], f"traffic{secrets.token_hex(4)}", 1)
        return status and not status["recovery"]

    network.wait(is_recovered, f"{name} has recovered")
    network.wait_until_ready(name)


def check_served(network, name, healthy, *, must_serve):
    """Compare a node's checkpoint, tiles and entries with a healthy node's, and return the entry bundles."""
    size = network.status(healthy)["published"]
    if (note := network.get(name, "/checkpoint")) is not None:
        try:
            Policy.parse((network.folder / "policy").read_bytes()).check(Note.parse(note))
        except ProtocolError as error:
            raise BrokenPromiseError(f"{name} served an invalid checkpoint: {error}") from None
        size = min(size, Checkpoint.parse(Note.parse(note).text).size)
    log = b""
    for index in range(-(-size // TILE_WIDTH)):
        width = tile_width(size, 0, index)
        for path in (tile_path(0, index, width), entries_path(index, width)):
            right, served = network.get(healthy, f"/{path}"), network.get(name, f"/{path}")
            require(served in (right, None), f"{name} served a wrong {path}")
            require(served is not None or not must_serve, f"{name} does not serve {path}")
        log += right
    return log


def check_index_file(network, name, path, intact):
    """Require a damaged file of the explorer's index to be served as it was written, or not at all."""
    site = network.settings[name].site
    if path.is_relative_to(site) and path.name != "head":  # the head changes with the log
        served = network.get(name, f"/{path.relative_to(site)}")
        require(served in (intact, None), f"{name} served a wrong {path.name}")


def check_acknowledged(network, name, key, log, *, may_be_forgotten):
    """Require each acknowledged entry once in the log, and its key to be known. Return whether the node forgot it.

    Only a node that has lost everything may forget a key, and it must then say so.
    """
    counts = Counter(re.findall(rb"%s-(\d+) score 41" % key.encode(), log))
    require(set(counts.values()) <= {1}, f"entries of {key} are logged twice")
    progress = network.request(name, f"/v1/submissions/{key}")
    if may_be_forgotten and progress.status_code == 404:
        require("lost" in progress.json()["fact"], f"the answer for {key} does not mention a loss: {progress.text}")
        require(any("SUBMIT-15" in why for why in network.status(name)["why"]), "the status does not mention the loss")
        return True
    require(progress.status_code == 200, f"{name} has forgotten {key}: {progress.text}")
    require(len(counts) == QUEUED, f"{len(counts)} entries of {key} are logged: {progress.text}")
    return False


def check_files_exist(network, name):
    """Require the files without which the next fault, or the next start, would lose something."""
    folder = network.data(name).parent
    for file in ("data/data.mdb", "data.mark", "data.spool/queue", "data.spool/keys"):
        network.wait((folder / file).exists, f"{file} is there again")


def audit(network, store):
    done = run_process("audit", "--log", store, "--policy", network.folder / "policy", "--log-only")
    require(done.returncode == 0, f"the audit of {store.name} failed: {done.stdout}{done.stderr}")


def check_backup(network, name):
    """A backup may fail, but one that succeeds must be intact."""
    backup = network.folder / "backup"
    if run_process("node", "backup", backup, "--node", network.config(name)).returncode == 0:
        audit(network, backup)
    shutil.rmtree(backup, ignore_errors=True)
