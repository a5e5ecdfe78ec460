"""Makes the stored formats that 0.2.0 added, in the folder ``added``. Called by ``make.py``, with a release's own code.

The watermark demo provides a network with a case. On that network follow a weight fingerprint, an overlap check, enough
entries for a search index, and a reconfiguration to version 2 of the rules. One validator's folder is kept, with an
archive and encrypted keys.
"""

from __future__ import annotations

import json
import random
import re
import shutil
import struct
from array import array
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, chdir
from hashlib import sha256
from pathlib import Path
from typing import Any

from glasslog_node.network.link import Hello
from support.waiting import wait_until
from surface.stored import hide_working_folder

Command = Callable[..., dict[str, Any]]
VALIDATORS = [f"network/institute-{country}.example" for country in ("de", "fr", "jp", "br")]
LAB = "network/lab-1.example/config.toml"
VALIDATOR = f"{VALIDATORS[0]}/config.toml"
INDEXED = 4096  # the smallest range of a search index
PASSPHRASE = "this passphrase protects nothing"


def fill_added(glasslog: Command, run_network: Callable[[], AbstractContextManager[object]]) -> None:
    """Fill the current folder."""
    glasslog("demo", "--taken", "--keep", "watermark", "--json")
    Path("watermark/network").rename("network")
    shutil.copyfile("network/policy", "first.policy")
    for node in VALIDATORS:
        with Path(node, "config.toml").open("a") as config:
            config.write("\n[explorer]\nindex = true\n")
    with run_network():
        _add_fingerprint(glasslog)
        _add_fillers(glasslog)
        _reconfigure(glasslog)
    _add_datasets(glasslog)
    glasslog("backup", "changed", "--config", VALIDATOR)
    glasslog("mirror", "export", "site", "--from", "changed", "--policy", "policy", "--site")
    glasslog("node", "archive", "archive", "--below", 512, "--config", VALIDATOR)
    hide_working_folder(Path(VALIDATORS[0], "data/data.mdb"))
    Path("passphrase").write_text(PASSPHRASE + "\n")
    Path("passphrase").chmod(0o600)
    glasslog("node", "encrypt-keys", f"{VALIDATORS[0]}/keys", "--new", "passphrase")
    for folder in (
        *VALIDATORS[1:],
        "network/lab-1.example",
        f"{VALIDATORS[0]}/data.site",
        f"{VALIDATORS[0]}/data.index",
    ):
        shutil.rmtree(folder)  # other nodes, and what a node rebuilds
    Path("hello").write_bytes(Hello(b"g" * 32, "lab-1.example", b"r" * 16, software="glasslog").encode())
    _found(glasslog)


def _add_fingerprint(glasslog: Command) -> None:
    """Log the fingerprint of random weights, and keep a copy with noise on it."""
    generator = random.Random(1)
    weights = [generator.gauss(0, 1) for _ in range(4 * 64 * 64)]
    _write_model(Path("owner.safetensors"), weights)
    _write_model(Path("suspect.safetensors"), [weight + generator.gauss(0, 0.05) for weight in weights])
    glasslog("attest", "model", "owner.safetensors", "--node", LAB, "--wait")
    glasslog("attest", "imprint", "owner.safetensors", "-o", "fingerprint.json", "--node", LAB, "--wait")


def _write_model(path: Path, weights: list[float]) -> None:
    size = 64 * 64 * 4
    tensors = {
        f"layers.{n}.weight": {"dtype": "F32", "shape": [64, 64], "data_offsets": [n * size, (n + 1) * size]}
        for n in range(4)
    }
    header = json.dumps(tensors).encode()
    path.write_bytes(
        struct.pack("<Q", len(header)) + header + array("f", (round(w * 16) / 16 for w in weights)).tobytes()
    )


def _statement(subject: dict[str, Any]) -> str:
    fields = {"subject": [subject], "predicateType": "https://lab.example/result/v1", "predicate": {}}
    return json.dumps({"_type": "https://in-toto.io/Statement/v1", **fields}) + "\n"


def _add_fillers(glasslog: Command) -> None:
    """Grow the log until validators attest a search index. Equal attestations keep the archive small."""
    Path("fillers.jsonl").write_text(_statement({"name": "filler", "digest": {"sha256": "f1" * 32}}) * INDEXED)
    glasslog("submit", "fillers.jsonl", "--wait", "--config", LAB)
    Path("fillers.jsonl").unlink()
    listing = ("list", "--in", f"{VALIDATORS[0]}/data", "--policy", "first.policy", "--type", "search-index")
    wait_until(lambda: all(Path(node).name in glasslog(*listing)["text"] for node in VALIDATORS))


def _reconfigure(glasslog: Command) -> None:
    """Move the network to version 2 of the rules, and log an attestation that only they accept."""
    change = ("network", "change")
    glasslog(*change, "propose", "--rules", 2, "-o", "rules.change", "--config", VALIDATOR)
    closings = [word for number in range(len(VALIDATORS)) for word in ("--closing", f"{number}.closing")]
    with ThreadPoolExecutor(len(VALIDATORS)) as pool:  # each command waits for a quorum of the others
        commands = [
            (*change, "close", "-o", f"{number}.closing", "--config", f"{node}/config.toml")
            for number, node in enumerate(VALIDATORS)
        ]
        list(pool.map(lambda words: glasslog(*words), commands))
    glasslog(*change, "propose", "rules.change", *closings, "--config", VALIDATOR)
    (fingerprint,) = set(re.findall(r"[0-9a-f]{8}(?:-[0-9a-f]{8})+", glasslog(*change, "show", "rules.change")["text"]))
    approvals = [f"{number}.approval" for number in range(3)]
    for node, approval in zip(VALIDATORS, approvals, strict=False):
        glasslog(
            *change,
            "approve",
            "rules.change",
            "--fingerprint",
            fingerprint,
            "-o",
            approval,
            "--governance",
            f"{node}.governance",
            "--validator",
            "closed",
            "--nothing-above",
        )
    for node in VALIDATORS:
        glasslog(*change, "apply", "rules.change", *approvals, "--config", f"{node}/config.toml")
    Path("unnamed.json").write_text(_statement({"digest": {"sha256": "02" * 32}}))
    sent = glasslog("submit", "unnamed.json", "--wait", "--config", VALIDATOR, "--json")
    glasslog("prove", sent["runs"][0]["index"], "-o", "unnamed.bundle", "--config", VALIDATOR)
    shutil.copyfile("first.policy", "policy")
    glasslog("trust", "update", "policy", f"{VALIDATORS[0]}/data")


def _add_datasets(glasslog: Command) -> None:
    """Attest two datasets that share half their records, and a table that only version 2 of the reading rules reads."""
    generator = random.Random(2)
    texts = [" ".join(f"w{generator.randrange(1000)}" for _ in range(24)) for _ in range(30)]
    Path("case").mkdir()
    for name, records in (("ours", texts[:20]), ("theirs", texts[10:])):
        Path(f"{name}.jsonl").write_text("".join(json.dumps({"text": text}) + "\n" for text in records))
        glasslog(
            "attest",
            "dataset",
            f"{name}.jsonl",
            "--source",
            "public-dataset",
            "--overlap",
            "--one-in",
            1,
            "-o",
            f"case/{name}.json",
        )
    glasslog(
        "overlap",
        "ask",
        "ours.jsonl",
        "--case",
        "case",
        "--examiner",
        "Audit House",
        "--questions",
        20,
        "--secret",
        "ours.jsonl.records.secret",
    )
    glasslog("overlap", "answer", "overlap.questions", "--index", "theirs.jsonl.records.overlap", "--case", "case")
    Path("table.csv").write_bytes("\ufeffname;price\r\nalpha;1,5\r\nbeta;2,25\r\n".encode())
    glasslog("attest", "dataset", "table.csv", "--source", "public-dataset", "--decimal", ",", "-o", "table.json")
    question = f"glasslog/text-question/v1[exact]{'00' * 32}"
    Path("question.txt").write_text(f"{question}[end]{sha256(question.encode()).hexdigest()}\n")
    glasslog("prove-record", "ours.jsonl.records", "--question", "question.txt", "-o", "answer.txt")


def _found(glasslog: Command) -> None:
    """Make the cards of four members, their genesis, and their signatures under it."""
    Path("founding").mkdir()
    with chdir("founding"):
        for number, country in enumerate(("DE", "FR", "JP", "BR"), 1):
            glasslog(
                "member", "new", f"m{number}.example", "--jurisdiction", country, "--address", f"127.0.0.1:700{number}"
            )
        cards = sorted(Path().rglob("*.card"))
        glasslog("network", "found", "log.example", *cards, "-o", "genesis")
        for number in range(1, 5):
            glasslog("network", "sign", "genesis", *cards, "--governance", f"m{number}.example.governance")
