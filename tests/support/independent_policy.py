"""A reader of tlog-policy files and a judge of notes, written from C2SP's texts; it imports nothing of glasslog.

Takes keys of types 0x01, 0x04 and 0x06. ``python stranger_policy.py POLICY NOTE`` prints what satisfied the quorum.
"""

from __future__ import annotations

import hashlib
import sys
from base64 import b64decode
from pathlib import Path

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.mldsa import MLDSA44PublicKey


def split_vkey(vkey: str) -> tuple[str, bytes, int, bytes]:
    name, key_id, encoded = vkey.split("+", 2)
    raw = b64decode(encoded, validate=True)
    assert hashlib.sha256(name.encode() + b"\n" + raw).digest()[:4].hex() == key_id
    return name, bytes.fromhex(key_id), raw[0], raw[1:]


def holds(vkey: str, note: bytes) -> bool:
    """Whether one of the note's lines is by this key; a line that is, and is wrong, spoils the note."""
    name, key_id, kind, key = split_vkey(vkey)
    text, _, lines = note.decode().rpartition("\n\n")
    found = False
    for line in lines.splitlines():
        dash, signer, encoded = line.split(" ")
        blob = b64decode(encoded, validate=True)
        if (dash, signer, blob[:4]) != ("\u2014", name, key_id):
            continue
        stamp, signature = (b"", blob[4:]) if kind == 1 else (blob[4:12], blob[12:])
        signed = f"{text}\n".encode()
        if kind == 4:
            signed = f"cosignature/v1\ntime {int.from_bytes(stamp, 'big')}\n".encode() + signed
        if kind == 6:
            origin, size, root = text.split("\n")[:3]
            names = [bytes([len(word.encode())]) + word.encode() for word in (name, origin)]
            span = bytes(8) + int(size).to_bytes(8, "big") + b64decode(root)
            signed = b"subtree/v1\n\0" + names[0] + stamp + names[1] + span
        (MLDSA44PublicKey if kind == 6 else Ed25519PublicKey).from_public_bytes(key).verify(signature, signed)
        found = True
    return found


def judge(policy: bytes, note: bytes) -> tuple[bool, set[str]]:
    """Whether the policy is satisfied, and the names of the witnesses and groups that are."""
    logs, satisfied, quorum = 0, {"none"}, ""
    for line in policy.split(b"\n"):
        match [word.decode("utf-8", "surrogateescape") for word in line.split()]:
            case ["log", vkey, *_]:
                logs += holds(vkey, note)
            case ["witness", name, vkey, *_]:
                satisfied |= {name} if holds(vkey, note) else set()
            case ["group", name, k, *members]:
                needed = {"any": 1, "all": len(members)}.get(k) or int(k)
                satisfied |= {name} if len(satisfied & set(members)) >= needed else set()
            case ["quorum", quorum]:
                pass
    return logs > 0 and quorum in satisfied, satisfied - {"none"}


if __name__ == "__main__":
    try:
        verdict, names = judge(Path(sys.argv[1]).read_bytes(), Path(sys.argv[2]).read_bytes())
    except InvalidSignature:
        sys.exit("a signature by a known key does not verify")
    sys.stdout.write(" ".join(["satisfied" if verdict else "not satisfied", *sorted(names)]) + "\n")
    sys.exit(not verdict)
