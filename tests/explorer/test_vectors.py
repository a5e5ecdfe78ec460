"""The TypeScript verifier passes the vectors that the Python one passes, reads the same, and refuses the others."""

from __future__ import annotations

import json
import tarfile
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Any
from unittest import mock

from explorer.javascript import ask
from explorer.python_verifier import Case, compare
from glasslog.crypto import merkle, tiles
from glasslog.encoding import codec
from glasslog.errors import DecodeError
from glasslog.ledger.membership import Membership
from glasslog.sealing.openings import OPENINGS_DOMAIN
from glasslog.trust.tlog_proof import TlogProof
from support import golden_log
from support.vector_files import find_vectors
from system.fuzz import specimens
from system.fuzz.corpus import CORPUS, read_folder
from system.fuzz.target import fields, texts

VECTORS = CORPUS.parent


def as_text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")


def _merkle(data: bytes) -> Iterator[Case]:
    *numbers, first, second, path = fields(data, int, int, bytes, bytes, list)
    yield from ((kind, *numbers, first, texts(path), second) for kind in ("inclusion", "consistency"))


def _opening(data: bytes) -> Iterator[Case]:
    opening: codec.Value = [1, specimens.SALT, *fields(data, int, bytes, int, bytes, bytes)]
    yield "openings", codec.encode([OPENINGS_DOMAIN, opening])


def _shapes(data: bytes) -> Iterator[Case]:
    first, entries = fields(data, int, list)
    if isinstance(first, int) and 0 <= first < 1 << 52:
        numbered = list(enumerate(texts(entries), first))
        yield from (("entry", entry, "lab", number, version) for number, entry in numbered for version in (1, 2))


def _tile_path(data: bytes) -> Iterator[Case]:
    path = tiles.parse_tile_path(as_text(data))
    if path.index < 1 << 45:
        yield "tile-path", "entries" if path.level is None else path.level, path.index, path.width


def _policy() -> str:
    return specimens.world().policy.format().decode()


def _note(data: bytes) -> list[Case]:
    return [("note", data), ("checkpoint", data), ("finalized", data, _policy()), ("satisfied", data, _policy())]


def _statement(data: bytes) -> list[Case]:
    return [("statement", data, 1), ("statement", data, 2)]


def _bundle(data: bytes) -> list[Case]:
    return [("bundle-form", data), ("bundle", data, _policy(), None)]


def _signed(data: bytes) -> list[Case]:
    return [("signed", data), ("transparent-form", data)]


# What an input of each target of the fuzzers is given to. The other targets are of nodes, labs and audits.
READERS: Mapping[str, Callable[[bytes], Iterator[Case] | list[Case]]] = {
    "codec": lambda data: [("item", data), ("value", data), ("loose", data)],
    "statement": _statement,
    "evidence-statement": _statement,
    "leaf": lambda data: [("leaf", data)],
    "shapes": _shapes,
    "signed-statement": _signed,
    "cose-body": _signed,
    "header": lambda data: [("header", data)],
    "block": lambda data: [("block", *fields(data, bytes, bytes), specimens.world().genesis)],
    "entry-bundle": lambda data: [("entries", data)],
    "tile-path": _tile_path,
    "genesis-leaves": lambda data: [("founding", texts(codec.decode(data, size_max=1 << 20)))],
    "merkle": _merkle,
    "vkey": lambda data: [("key", as_text(data))],
    "note": _note,
    "note-file": _note,
    "checkpoint": _note,
    "policy": lambda data: [("policy", as_text(data)), ("validators", as_text(data))],
    "tlog-proof": lambda data: [
        ("tlog-proof-form", data),
        ("tlog-proof", data, specimens.world().leaves[8], _policy()),
    ],
    "bundle": _bundle,
    "verify": _bundle,
    "opening": _opening,
}


def list_cases(target: str, data: bytes) -> list[Case]:
    """An input that has not even the fields of its target is still CBOR, or not."""
    with suppress(DecodeError):
        return list(READERS[target](data)) or [("item", data)]
    return [("item", data)]


def test_corpora_of_the_fuzzers() -> None:
    inputs = [(target, data) for target in READERS for data in read_folder(CORPUS / target)]
    assert {target for target, _ in inputs} == set(READERS)
    everything = [("item", path.read_bytes()) for path in sorted(CORPUS.rglob("*.bin"))]
    agreed = compare([*[case for target, data in inputs for case in list_cases(target, data)], *everything])
    assert min(agreed.passed.total(), agreed.refused.total()) > 300


def test_log_of_the_first_rules_and_its_changed_copies() -> None:
    leaves = tiles.split_entries((VECTORS / "rules/1/log").read_bytes())
    founding = leaves[: len(golden_log.found())]
    cases: list[Case] = []

    def keep_block(header: bytes, entries: Sequence[bytes], _: Membership) -> None:
        cases.append(("block", header, tiles.join_entries(entries), founding))

    with (
        mock.patch.object(golden_log, "check_entry", lambda *given: cases.append(("entry", *given, 1))),
        mock.patch.object(golden_log, "judge_block", keep_block),
    ):
        golden_log.judge_copies(leaves)
    lines = (VECTORS / "rules/1/verdicts").read_text().splitlines()
    runs = [word.partition("*") for line in lines for word in line.split()[1:]]
    released = [code == "accepted" for code, _, count in runs for _ in range(int(count or 1))]
    whole = [("block", one.header, tiles.join_entries(one.entries), founding) for one in golden_log.list_blocks(leaves)]
    kept = [*whole, *[("leaf", leaf) for leaf in leaves], ("founding", founding)]
    assert compare([*cases, *kept]).taken == [*released, *[True] * len(kept)]


def test_what_the_release_wrote(tmp_path: Path) -> None:
    release = VECTORS / "released/0c148d4"
    with tarfile.open(release / "stored.tar.xz") as stored:
        stored.extractall(tmp_path, (one for one in stored if not one.name.endswith(".mdb")), filter="tar")
    policy, keys = [(tmp_path / "network" / name).read_text() for name in ("policy", "receipt-keys")]
    read = {path.name: path.read_bytes() for path in tmp_path.iterdir() if path.is_file()}
    expected = json.loads((release / "expected.json").read_text())["audit"]
    calls = [[method, index] for method in ("entry", "proof") for index in range(expected["size"])]
    mirror = {"folder": str(tmp_path / "mirror"), "policy": policy, "genesis": expected["genesis_hash"]}
    (log,) = ask("log", [{**mirror, "calls": calls}])
    assert (log["size"], log["root"]) == (expected["size"], expected["root"])
    proofs = [bytes.fromhex(answer) for answer in log["answers"] if isinstance(answer, str)]
    assert len(proofs) == sum(map(bool, log["answers"][: log["size"]])) == expected["entries"]
    cases: list[Case] = [
        *[("bundle", data, policy, None) for name, data in read.items() if name.endswith(".bundle")],
        *[("bundle", proof, policy, None) for proof in proofs],
        ("bundle", read["sealed.bundle"], policy, read["opening"]),
        ("transparent", read["transparent.cose"], policy, keys),
        ("signed", read["signed.cose"]),
        ("receipt-keys", keys),
    ]
    assert all(compare(cases).taken)


# --- other projects' ------------------------------------------------------------------------------


def test_edge_cases_of_ed25519() -> None:
    """L16: a verifier that takes one signature more than the validators do reads another log."""
    cases = json.loads((find_vectors("ed25519-edge-cases") / "ed25519vectors.json").read_text())
    given = [("ed25519", bytes.fromhex(one["key"]), one["msg"].encode(), bytes.fromhex(one["sig"])) for one in cases]
    assert compare(given).passed.total() == 43


def test_proofs_of_transparency_dev() -> None:
    cases: list[Case] = []
    wanted: list[bool] = []
    for path in sorted((find_vectors("transparency-dev-merkle") / "testdata").rglob("*.json")):
        one: dict[str, Any] = json.loads(path.read_text())
        hashes = [b64decode(one.get(name) or "") for name in ("leafHash", "root", "root1", "root2")]
        proof, start = [b64decode(value or "") for value in one["proof"] or []], one.get("start", 0)
        if "leafIdx" in one and ("end" not in one or merkle.is_subtree(start, one["end"])):
            size = one.get("treeSize", one.get("end")) - start
            cases.append(("inclusion", one["leafIdx"] - start, size, hashes[0], proof, hashes[1]))
        elif "size1" in one:
            cases.append(("consistency", one["size1"], one["size2"], hashes[2], proof, hashes[3]))
        else:
            continue  # of subtrees, which no file of a log has
        wanted.append(not one["wantErr"])
    assert len(cases) > 300
    assert compare(cases).taken == wanted


def test_examples_of_cose() -> None:
    folder = find_vectors("cose-mldsa-examples/examples/cose/examples")
    examples = [json.loads(path.read_text()) for path in sorted(folder.glob("*.cose.json"))]
    names = ("raw_public_key", "raw_to_be_signed", "raw_signature")
    key, message, signature = [bytes.fromhex(examples[0][name]) for name in names]
    good = [("mldsa44", key, message, signature), *[("signed", bytes.fromhex(one["sign1"])) for one in examples]]
    receipts = sorted((find_vectors("cose-receipts-wg-examples") / "examples").glob("*.cbor"))
    bad = [(form, path.read_bytes()) for path in receipts for form in ("receipt-form", "signed")]
    assert compare([*good, ("mldsa44", key, message + b"\0", signature), *bad]).taken == [True] * 4 + [False] * 5


def test_demonstration_by_other_software() -> None:
    folder = find_vectors("derived-demo")
    policy, proof = (folder / "tlog-policy").read_text(), (folder / "entry3.tlog-proof").read_bytes()
    leaves = tiles.split_entries((folder / "tile/entries/000.p/5").read_bytes())
    good: list[Case] = [
        *[("key", text) for text in json.loads((folder / "vkeys.json").read_text()).values()],
        *[("satisfied", path.read_bytes(), policy) for path in folder.glob("checkpoint*")],
        *[("signed", leaf) for leaf in leaves],
        ("transparent-form", (folder / "entry3.transparent.cose").read_bytes()),
        ("tlog-proof", proof, leaves[3], policy),
    ]
    receipts = [("receipt-form", path.read_bytes()) for path in sorted(folder.glob("*.receipt.*"))]
    taken = compare([*good, ("tlog-proof", proof, leaves[2], policy), *receipts]).taken
    assert taken[: len(good) + 1] == [True] * len(good) + [False]


def test_log_of_tessera() -> None:
    folder = find_vectors("tessera-testlog") / "testdata/log"
    policy = "log example.com/log/testdata+33d7b496+AeHTu4Q3hEIMHNqc6fASMsq3rKNx280NI+oO5xCFkkSx\nquorum none\n"
    cases: list[Case] = [("satisfied", path.read_bytes(), policy) for path in sorted(folder.glob("checkpoint*"))]
    for size in range(1, 16):
        leaves = tiles.split_entries((folder / tiles.entries_path(0, size)).read_bytes())
        path = merkle.prove_leaf(size // 2, b"".join(sha256(b"\0" + leaf).digest() for leaf in leaves))
        proof = TlogProof(size // 2, tuple(path), (folder / f"checkpoint.{size}").read_bytes())
        cases.append(("tlog-proof", proof.format(), leaves[size // 2], policy))
    assert all(compare(cases).taken)
