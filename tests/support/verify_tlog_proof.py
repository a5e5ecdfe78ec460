"""Verify a C2SP tlog-proof: python verify_tlog_proof.py POLICY PROOF LEAF

Written from the texts at c2sp.org alone (signed-note, tlog-checkpoint, tlog-cosignature, tlog-policy, tlog-proof) and
RFC 6962, for who has them open beside it. Only Ed25519 is verified: any other key counts as one that did not sign.
"""

import re
import sys
from base64 import b64decode
from hashlib import sha256
from pathlib import Path

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey


def read_vkey(vkey: str) -> tuple[tuple[str, bytes], bytes]:  # signed-note, "Verifier keys": (name, ID), type || key
    name, key_id, key = vkey.split("+", 2)
    return (name, bytes.fromhex(key_id)), b64decode(key, validate=True)


def find_signers(text: str, lines: list[str], keys: dict[tuple[str, bytes], bytes]) -> set[tuple[str, bytes]]:
    signers = set[tuple[str, bytes]]()  # signed-note, "Signatures": name and ID together identify a key
    for line in lines:
        dash, name, encoded = line.split(" ")
        if dash != "\N{EM DASH}":
            raise ValueError("a signature line begins with an em dash")
        key_id, signature = b64decode(encoded, validate=True)[:4], b64decode(encoded)[4:]
        key, message = keys.get((name, key_id), b"\0"), text.encode()
        if key[0] not in (1, 4):
            continue  # "Verifiers MUST ignore signatures from unknown keys"
        if key[0] == 4:  # tlog-cosignature, "Ed25519 signed message"
            message = b"cosignature/v1\ntime %d\n%b" % (int.from_bytes(signature[:8], "big"), message)
            signature = signature[8:]
        Ed25519PublicKey.from_public_bytes(key[1:]).verify(signature, message)
        signers.add((name, key_id))
    return signers


def check_policy(policy: str, text: str, lines: list[str]) -> None:  # tlog-policy
    rows = [re.split("[ \t]+", row.strip(" \t")) for row in policy.split("\n")]
    logs = [read_vkey(row[1]) for row in rows if row[0] == "log"]
    witnesses = {row[1]: read_vkey(row[2]) for row in rows if row[0] == "witness"}
    if len({key[1:] for _, key in witnesses.values()}) < len(witnesses):
        raise ValueError("the policy lists a witness key twice")
    signers = find_signers(text, lines, dict([*logs, *witnesses.values()]))
    if not any(key_id in signers and text.startswith(f"{key_id[0]}\n") for key_id, _ in logs):
        raise ValueError("no log of the policy signed under this origin")
    holds = {name: key_id in signers for name, (key_id, _) in witnesses.items()} | {"none": True}
    for _, name, k, *members in [row for row in rows if row[0] == "group"]:
        holds[name] = sum(holds[each] for each in members) >= int({"any": "1", "all": str(len(members))}.get(k, k))
    (quorum,) = [row[1] for row in rows if row[0] == "quorum"]
    if not holds[quorum]:
        raise ValueError("too few witnesses of the policy cosigned")


def check_inclusion(leaf: bytes, index: int, size: int, path: list[bytes], root: bytes) -> None:  # RFC 6962, 2.1.1
    node, last = sha256(b"\0" + leaf).digest(), size - 1
    for sibling in path:
        while index == last and last and index % 2 == 0:  # without a right sibling a node moves up as it is
            index, last = index // 2, last // 2
        node = sha256(b"\1" + (sibling + node if index % 2 else node + sibling)).digest()
        index, last = index // 2, last // 2
    if (index, last, node) != (0, 0, root):
        raise ValueError("the entry is not at this index of the checkpoint's tree")


try:
    policy, proof, leaf = (Path(name).read_bytes() for name in sys.argv[1:])
    head, _, note = proof.decode().partition("\n\n")  # tlog-proof, "Format"
    form = re.fullmatch(r"c2sp\.org/tlog-proof@v1\n(?:extra \S+\n)?index (0|[1-9]\d*)((?:\n\S+)*)", head)
    index, path = form.groups() if form else sys.exit("REFUSED: not a tlog-proof")
    text, _, signatures = note.rpartition("\n\n")  # signed-note, "Format"
    check_policy(policy.decode(), text + "\n", signatures.removesuffix("\n").split("\n"))
    origin, size, root = text.split("\n")[:3]  # tlog-checkpoint, "Note text"
    check_inclusion(leaf, int(index), int(size), [b64decode(each) for each in path.split()], b64decode(root))
except (ValueError, LookupError, InvalidSignature) as error:
    sys.exit(f"REFUSED: {type(error).__name__} {error}")
sys.stdout.write(f"VERIFIED: this is entry {index} of the {size} in {origin}\n")
