"""Prepare a network's keys and log once, and give each run its own copy of the nodes.

Heights are signed with the members' real keys and written straight to a store, because consensus would take hours.
"""

from __future__ import annotations

import json
import secrets
import shutil
import subprocess
import tempfile
import time
from collections.abc import Collection, Sequence
from dataclasses import asdict, dataclass
from itertools import chain
from pathlib import Path

from glasslog.consensus.effects import HeldBlock
from glasslog.crypto.checkpoint import CosignerKeys
from glasslog.crypto.identity import Ed25519Key
from glasslog.crypto.tiles import split_entries
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import write_private
from glasslog_host.files.genesis_file import load_genesis
from glasslog_host.keys.key_files import Purpose, read_key
from glasslog_node.config import load_config
from glasslog_node.startup import validator_keys
from glasslog_store import Store, create_guard, default_guard_path
from glasslog_store.operator_requests import OperatorRequests
from glasslog_store.schema import META_SPOOL_LOSS
from glasslog_store.spool import AdoptTip
from glasslog_trials.bench.synthetic_log import (
    AUTHOR,
    HEIGHT_INTERVAL_MS,
    QUOTA_BYTES,
    LogKeys,
    ReplicaMaker,
    StatementMaker,
)
from glasslog_trials.testnet import Testnet, TestnetNode, new_testnet

VALIDATORS = 4
PUBLIC_PORT = 8_080
_PEER_PORT = 7_001
_COMMIT_HEIGHTS = 512
_COMMIT_ENTRIES = 1 << 16
_SUMMARY = "summary.json"


@dataclass(frozen=True, slots=True)
class LogShape:
    """A log to prepare: its number of attestations, how many each height has, and the size of each."""

    entries: int
    height_entries: int
    entry_bytes: int


@dataclass(frozen=True, slots=True)
class PreparedLog:
    """A prepared log. ``size`` counts all leaves, and ``entry_bytes`` the bytes of the attestations' entries."""

    folder: Path
    heights: int
    size: int
    entry_bytes: int

    @property
    def policy_path(self) -> Path:
        """The path of the network's trust policy."""
        return self.folder / "net" / "policy"

    def create_nodes(self, folder: Path, data: Path, addresses: Sequence[str], empty: Collection[int]) -> Testnet:
        """Configure the validators and then the lab at these addresses; all but ``empty`` get a copy of the log.

        Configurations and logs go into ``folder``, and stores and sockets into ``data``. The private API is a Unix
        socket, which works across network namespaces.
        """
        genesis = load_genesis(self.folder / "net" / "genesis")
        members = genesis.membership.members
        peers = {member.name: f"{address}:{_PEER_PORT}" for member, address in zip(members, addresses, strict=False)}
        nodes: list[TestnetNode] = []
        for index, member in enumerate(members):
            store, path = data / str(index), folder / member.name / "config.toml"
            settings = {
                "name": member.name,
                "data": store,
                "genesis": self.folder / "net" / "genesis",
                "keys": self.folder / "net" / member.name / "keys",
                "network.listen": peers[member.name],
                **{f'network.peers."{name}"': address for name, address in peers.items() if name != member.name},
                "http.bind": f"unix:{store}.sock",
                "http.public_bind": f"{addresses[index]}:{PUBLIC_PORT}",
                "http.token_file": "token",
            }
            path.parent.mkdir(parents=True)
            lines = [f"{key} = {json.dumps(str(value), ensure_ascii=False)}\n" for key, value in settings.items()]
            path.write_text("".join(lines), "utf-8")
            write_private(path.with_name("token"), f"{secrets.token_hex(32)}\n".encode())
            if index not in empty:
                self.copy_store(store, genesis.hash, is_author=member.name == AUTHOR)
            nodes.append(TestnetNode(member.name, member.role, member.jurisdiction, path, load_config(path)))
        return Testnet(folder, genesis, tuple(nodes))

    def copy_store(self, target: Path, genesis_hash: bytes, *, is_author: bool) -> None:
        """Give a node a copy of the log as its store."""
        command = ["cp", "--archive", "--sparse=auto", "--reflink=auto", str(self.folder / "store"), str(target)]
        if (done := subprocess.run(command, capture_output=True, text=True, check=False)).returncode:  # noqa: S603 - fixed words
            raise OperatingError("BENCH-03", done.stderr.strip(), "free disk space, or set TMPDIR to a larger disk")
        create_guard(default_guard_path(target), genesis_hash)
        with Store.open(target) as store:  # the commit also flushes the copy, which would otherwise disturb the run
            tip = store.load().frontier.get(AUTHOR)
            store.commit([AdoptTip(AUTHOR, tip)] if is_author and tip is not None else [])
            # The prepared entries never had keys, and a run must not measure the search for repeated ones (S30).
            store.write_repair(lambda txn: txn.delete(META_SPOOL_LOSS, db=store.environment.db.meta))


def prepare_log(cache: Path, shape: LogShape) -> PreparedLog:
    """Return the log of this shape in ``cache``, and write it first if it is not there.

    Raises:
        OperatingError: BENCH-01 if no entry can have that size; or if a file cannot be written.
    """
    folder = cache / f"log-{shape.entries}-{shape.height_entries}-{shape.entry_bytes}"
    if not folder.exists():
        draft = Path(tempfile.mkdtemp(prefix="draft-", dir=cache))  # an interrupted run leaves no partial log
        try:
            summary = asdict(_write_log(draft, shape))
            del summary["folder"]
            (draft / _SUMMARY).write_text(json.dumps(summary), "ascii")
            if not folder.exists():  # unless a concurrent run was faster
                draft.rename(folder)
        finally:
            shutil.rmtree(draft, ignore_errors=True)
    try:
        return PreparedLog(folder, **json.loads((folder / _SUMMARY).read_bytes()))
    except OSError, ValueError, TypeError:
        raise OperatingError("BENCH-02", f"{folder} is not a prepared log", "remove that folder") from None


def _write_log(folder: Path, shape: LogShape) -> PreparedLog:
    statements = StatementMaker(shape.entry_bytes, AUTHOR)
    counts = [min(shape.height_entries, shape.entries - done) for done in range(0, shape.entries, shape.height_entries)]
    began = time.time_ns() // 1_000_000 - HEIGHT_INTERVAL_MS * len(counts)
    testnet = new_testnet(folder / "net", validators=VALIDATORS, labs=1, time_ms=began, lab_quota_bytes=QUOTA_BYTES)
    maker, genesis = ReplicaMaker(_read_keys(testnet)), testnet.genesis
    entry_bytes, step = 0, max(1, min(_COMMIT_HEIGHTS, _COMMIT_ENTRIES // shape.height_entries))
    create_guard(default_guard_path(folder / "store"), genesis.hash)
    with Store.open(folder / "store", create=True, genesis=genesis.leaves) as store:
        store.commit(maker.founding_records)
        for at in range(0, len(counts), step):
            records = [*chain.from_iterable(maker.add_height(statements.list(n)) for n in counts[at : at + step])]
            blocks = [record for record in records if isinstance(record, HeldBlock)]
            entry_bytes += sum(sum(map(len, split_entries(block.entries))) for block in blocks)
            store.commit(records)
        store.commit([maker.publish()])
    return PreparedLog(folder, len(counts), maker.state.size, entry_bytes)


def _read_keys(testnet: Testnet) -> LogKeys:
    genesis = testnet.genesis
    found = [validator_keys(node.config, genesis.member(node.name), genesis) for node in testnet.validators]
    keys = [one for one in found if one is not None]
    author = Ed25519Key(read_key(testnet.labs[0].config.keys, Purpose.AUTHOR, AUTHOR).seed)
    cosigners = [one.cosigner for one in keys if isinstance(one.cosigner, CosignerKeys)]  # a testnet has no token
    founding = OperatorRequests(testnet.labs[0].config.data).founding(genesis.membership)
    assert founding is not None, "a new testnet has its founders' decision"
    return LogKeys(genesis, founding.decision, [one.sign_vote for one in keys], cosigners, author.sign)
