"""Makes what users of a release have stored, with that release's own commands.

``tests/surface/README.md`` says how to run this.

``stored.tar.xz`` holds a whole small network that was stopped, and what its lab, an auditor and a light client keep.
Keys and times are new each time, so ``expected.json`` says what is to be found in it. The keys protect nothing.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tarfile
import tempfile
from contextlib import AbstractContextManager, chdir
from hashlib import sha256
from pathlib import Path
from typing import Any

import glasslog
from glasslog.encoding.statement import from_json
from glasslog_lab.client import Client
from glasslog_node.light import LightClient
from glasslog_trials.testnet import Testnet, load_testnet
from node.scitt_world import signed_statement
from support.waiting import wait_until
from surface.stored import ADDED_IN_0_3, STORED_ROOT, hide_working_folder, replace_root, run_network_in_place

LEFT_OUT = {"lock.mdb", "owner.lock", "node.log", "up.log", "__pycache__"}  # made again, or of no use
FACTS = ("verdict", "genesis_hash", "size", "root", "height", "entries", "blocks", "published", "published_root")
STATEMENT = {
    "_type": "https://in-toto.io/Statement/v1",
    "subject": [{"name": "kept secret", "digest": {"sha256": "5e" * 32}}],
    "predicateType": "https://lab.example/result/v1",
    "predicate": {"accuracy": 0.97, "customer": "a name"},
}


def glasslog_(*arguments: object) -> dict[str, Any]:
    """Run a command of the release in the current folder; return the object that it printed, if it did."""
    command = [sys.executable, "-m", "glasslog_node", *map(str, arguments)]
    done = subprocess.run(command, stdout=subprocess.PIPE, check=True, text=True)
    return dict(json.loads(done.stdout)) if "--json" in arguments else {"text": done.stdout}


def run_network() -> AbstractContextManager[Testnet]:
    return run_network_in_place(Path("network"))


def count_receipts(command: tuple[str, ...]) -> int:
    """Ask the validators for receipts. Each gives one only after it has indexed the entry, which takes seconds."""
    Path("transparent.cose").unlink(missing_ok=True)
    try:
        return len(glasslog_(*command)["receipts_of"])
    except subprocess.CalledProcessError:
        return 0


def spool(number: int) -> None:
    """Keep a statement that says nothing but its number."""
    subject = [{"name": f"file {number}", "digest": {"sha256": sha256(b"%d" % number).hexdigest()}}]
    statement = from_json(json.dumps(STATEMENT | {"subject": subject, "predicate": {"number": number}}))
    with Client(spool=Path("spool")) as client:
        client.submit([statement])


def fill(release: str) -> dict[str, Any]:
    """Fill the current folder; return what a reader has to find there."""
    lab = ("--config", "network/lab-1.example/config.toml")
    trust = ("--policy", "network/policy")
    said = glasslog_("demo", "--once", "--keep", "demo", "--json")
    Path("demo/network").rename("network")
    Path("demo/training").rename("training")
    placed = {kind: int(index) for index, kind in said["training"]["logged"].items()}
    Path(f"demo/bundles/{placed['release']}.bundle").rename("public.bundle")
    Path("secret.json").write_text(json.dumps(STATEMENT))
    glasslog_("vault", "new", "vault")
    sealed = glasslog_("seal", "secret.json", "--vault", "vault", "-o", "secret.sealed", "--json")["id"]
    glasslog_("reader-key", "auditor", "-o", "auditor.key")
    Path("signed.cose").write_bytes(signed_statement())
    validator = ("--config", "network/institute-de.example/config.toml")
    more = {}
    with run_network() as testnet:
        glasslog_("node", "receipt-key", "--declare", *validator)
        entry = glasslog_("submit", "secret.sealed", *lab, "--wait", "--json")["runs"][0]["index"]
        glasslog_("prove", entry, "-o", "sealed.bundle", *lab)
        glasslog_("opening", sealed, "--vault", "vault", "-o", "opening")
        glasslog_("prove", entry, "-o", "opened.bundle", "--opening", "opening", "--field", "/predicate/accuracy", *lab)
        glasslog_(
            "disclose",
            sealed,
            "--vault",
            "vault",
            "--bundle",
            "sealed.bundle",
            "--to",
            "auditor.key.pub",
            "-o",
            "disclosure",
            "--receipt",
            "disclosed.json",
        )
        signed = glasslog_("submit", "signed.cose", *lab, "--wait", "--json")["runs"][0]["index"]
        nodes = [f"http://{node.config.http.bind}" for node in load_testnet(Path("network")).validators]
        senders = [word for node in nodes for word in ("--from", node)]
        keys = ("--keys", "network/receipt-keys")
        receipt = ("receipt", "signed.cose", *senders, *trust, *keys, "-o", "transparent.cose", "--json")
        wait_until(lambda: count_receipts(receipt) == len(nodes))
        spool(1)
        glasslog_("submit", "spool", *lab, "--wait")
        if release not in ("0c148d4", "ee276615"):
            from vectors.released.make_0_3 import fill_added  # it imports what earlier releases lack

            Path(ADDED_IN_0_3).mkdir()
            more[ADDED_IN_0_3] = fill_added(Path(ADDED_IN_0_3).absolute(), testnet)
    spool(2)
    spool(3)
    glasslog_("backup", "replica", *validator)
    glasslog_("backup", "full", "--full", *validator)
    glasslog_("mirror", "export", "mirror", "--from", "replica", *trust)
    glasslog_("evidence", "add", "secret.json", "--store", "originals")
    asked = ("--policy-source", "by hand", "--question", "What is in it?")
    glasslog_("report", "replica", *trust, *asked, "--bundle", "report.zip", "-o", "report.json")
    audited = glasslog_("audit", "replica", *trust, "--state", "audit.state", "--json")
    LightClient.open("seen", policy="network/policy").update("replica")
    return {
        "audit": {name: audited[name] for name in FACTS},
        "sealed": sealed,
        "places": {"release": placed["release"], "model": placed["model"], "sealed": entry, "signed": signed},
        "waiting": sorted(path.stem for path in Path("spool").glob("*.cbor")),
    } | more


def main() -> None:
    target = Path(sys.argv[1]).absolute()
    sys.stderr.write(f"made by {glasslog.__file__}\n")
    target.mkdir(exist_ok=True)
    os.environ["PYTHONPATH"] = os.pathsep.join(str(Path(each).absolute()) for each in sys.path if each)
    with tempfile.TemporaryDirectory(prefix="glasslog-release-") as folder:
        os.chdir(folder)
        expected = fill(target.name)
        if target.name != "0c148d4":
            from vectors.released.make_0_2 import fill_added  # it imports what 0.1.0 lacks

            Path("added").mkdir()
            with chdir("added"):
                fill_added(glasslog_, run_network)
                audited = glasslog_("audit", "changed", "--policy", "policy", "--json")
            expected["added"] = {name: audited[name] for name in (*FACTS, "epoch")}
        pack(target / "stored.tar.xz")
        os.chdir(target)
    (target / "expected.json").write_text(json.dumps(expected, indent=1, sort_keys=True) + "\n")


def pack(target: Path) -> None:
    """Archive the current folder, without anything that names this machine."""
    replace_root(Path(), str(Path.cwd()), STORED_ROOT)
    for state in Path().rglob("audit.state"):  # since 0.7.0, it names the audited copy
        hide_working_folder(state)
    with tarfile.open(target, "w:xz", preset=9) as archive:
        for path in sorted(Path().rglob("*")):
            if LEFT_OUT.isdisjoint(path.parts) and path.parts[0] != "demo":
                assert path.is_dir() or os.fsencode(Path.cwd()) not in path.read_bytes(), f"{path} has a local path"
                archive.add(path, recursive=False, filter=_anonymous)


def _anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


if __name__ == "__main__":
    main()
