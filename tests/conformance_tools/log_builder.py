"""Build logs and proofs in which any single field can be wrong, under the signatures of a corrupt quorum.

Only the signature algorithms come from glasslog, so a change to its encoders cannot change a published case.
"""

import json
from base64 import b64decode, b64encode
from dataclasses import dataclass, field
from functools import cache
from hashlib import sha256
from pathlib import Path

import cbor2

from glasslog.crypto.identity import Ed25519Key, MlDsa44Key

NETWORK, ORIGIN = "test", "log.example/test"
LAB, OTHER_LAB = "lab-1.example", "lab-2.example"
START_MS = 1_800_000_000_000
SIGNED_AT = 1_800_000_100  # by the first validator; each further one signs 100 seconds later
VALIDATOR, AUTHOR, OBSERVER = range(3)
LOG, COSIGN, POST_QUANTUM = 1, 4, 6  # the types of signed-note keys
KEY_USES = ("network", "vote", LOG, COSIGN, POST_QUANTUM, "author", "governance")
WRONG_HASH = sha256(b"wrong").digest()

# ML-DSA signing is randomised, so each signature is made once and then kept.
SIGNATURES_PATH = Path(__file__).with_name("mldsa_signatures.json")
KEPT_SIGNATURES = json.loads(SIGNATURES_PATH.read_text())


def cbor(value):
    return cbor2.dumps(value, canonical=True)


def digest(data):
    return sha256(data).digest()


def base64(data):
    return b64encode(data).decode()


def flip(data, position=-1):
    changed = bytearray(data)
    changed[position] ^= 1
    return bytes(changed)


def override(fields, changes):
    """Return the values of some named fields, after changing those that are given."""
    assert changes.keys() <= fields.keys()
    return list((fields | changes).values())


def hash_leaves(leaves):
    return [digest(b"\0" + leaf) for leaf in leaves]


def root_of_hashes(hashes):
    if len(hashes) < 2:
        return hashes[0] if hashes else digest(b"")
    split = 1 << (len(hashes) - 1).bit_length() - 1
    return digest(b"\1" + root_of_hashes(hashes[:split]) + root_of_hashes(hashes[split:]))


def merkle_root(leaves):
    return root_of_hashes(hash_leaves(leaves))


def merkle_path(leaves, index):
    if len(leaves) == 1:
        return b""
    split = 1 << (len(leaves) - 1).bit_length() - 1
    if index < split:
        return merkle_path(leaves[:split], index) + merkle_root(leaves[split:])
    return merkle_path(leaves[split:], index - split) + merkle_root(leaves[:split])


def join_leaves(leaves):
    return b"".join(len(leaf).to_bytes(2) + leaf for leaf in leaves)


@cache
def _make_key(name, generation, use):
    return (MlDsa44Key if use == POST_QUANTUM else Ed25519Key)(digest(f"{name} {generation} {use}".encode()))


@dataclass(frozen=True)
class Member:
    """Each `generation` has other keys. `listed` replaces public keys in the member's record, by their use."""

    name: str
    role: int = AUTHOR
    jurisdiction: str = "US"
    generation: int = 1
    quota_entries: int = 100_000
    quota_bytes: int = 32 << 20
    waiver: bool = False
    listed: dict = field(default_factory=dict)

    def key(self, use):
        return _make_key(self.name, self.generation, use)

    def leaf(self, epoch):
        uses = {VALIDATOR: KEY_USES, AUTHOR: ("network", "author"), OBSERVER: ("network",)}[self.role]
        keys = override({use: self.key(use).public if use in uses else None for use in KEY_USES}, self.listed)
        record = [self.name, self.role, self.jurisdiction, *keys, self.quota_entries, self.quota_bytes]
        return cbor([5, epoch, [*record, True] if self.waiver else record])

    @property
    def label(self):
        return f"{self.name}@{self.jurisdiction}"

    def identify_key(self, kind):
        """Return the name and ID of a signed-note key."""
        name = ORIGIN if kind == LOG else f"{self.name}/{NETWORK}" if self.role == VALIDATOR else self.name
        return name, digest(f"{name}\n".encode() + bytes([kind]) + self.key(kind).public)[:4]

    def verifier_key(self, kind):
        name, key_id = self.identify_key(kind)
        return f"{name}+{key_id.hex()}+{base64(bytes([kind]) + self.key(kind).public)}"

    def sign_line(self, kind, text, time=SIGNED_AT):
        name, key_id = self.identify_key(kind)
        if kind == LOG:
            signature = self.key(kind).sign(text.encode())
        elif kind == COSIGN:
            signature = time.to_bytes(8) + self.key(kind).sign(f"cosignature/v1\ntime {time}\n{text}".encode())
        else:
            signature = time.to_bytes(8) + self._sign_subtree(name, text, time)
        return f"\N{EM DASH} {name} {base64(key_id + signature)}\n"

    def _sign_subtree(self, name, text, time):
        origin, size, root = text.splitlines()[:3]
        cosigner = bytes([len(name)]) + name.encode() + time.to_bytes(8)
        subtree = bytes([len(origin)]) + origin.encode() + bytes(8) + int(size).to_bytes(8) + b64decode(root)
        key, message = self.key(POST_QUANTUM), b"subtree/v1\n\0" + cosigner + subtree
        kept_as = digest(key.public + message).hex()
        if kept_as not in KEPT_SIGNATURES:
            KEPT_SIGNATURES[kept_as] = base64(key.sign(message))
        return b64decode(KEPT_SIGNATURES[kept_as])


def make_members(count=4, **fields):
    """Return validators of different jurisdictions, and two labs."""
    countries = ("BR", "DE", "FR", "JP", "KE")[:count]
    validators = [Member(f"{each.lower()}.example", VALIDATOR, each, **fields) for each in countries]
    return [*validators, Member(LAB, **fields), Member(OTHER_LAB, **fields)]


def list_validators(members):
    return [member for member in members if member.role == VALIDATOR]


def quorum_size(validators):
    return len(validators) - (len(validators) - 1) // 3


def write_policy(members, earlier=()):
    """Return a trust policy. `earlier` has the final size and the members of each epoch from the first on."""
    validators = sorted(list_validators(members), key=lambda member: member.name)
    lines = [f"log {each.verifier_key(LOG)}" for each in validators]
    for each in validators:
        lines.append(f"witness {each.label}/ed {each.verifier_key(COSIGN)}")
        lines.append(f"witness {each.label}/pq {each.verifier_key(POST_QUANTUM)}")
    lines += [f"group {each.label} any {each.label}/ed {each.label}/pq" for each in validators]
    threshold = quorum_size(validators) if len(validators) > 1 else "any"
    lines += [f"group bft {threshold} {' '.join(each.label for each in validators)}", "quorum bft"]
    for epoch, (size, former) in enumerate(earlier, 1):
        for each in list_validators(former):
            keys = " ".join(base64(each.key(kind).public) for kind in (LOG, COSIGN, POST_QUANTUM))
            lines.append(f"#glasslog-earlier-epoch {epoch} {size} {each.label} {keys}")
    return "".join(f"{line}\n" for line in lines).encode()


def sign_lines(text, members, kinds=(LOG, COSIGN, POST_QUANTUM)):
    """Return the validators' signature lines."""
    signers = enumerate(list_validators(members))
    return [each.sign_line(kind, text, SIGNED_AT + 100 * number) for number, each in signers for kind in kinds]


def write_note(text, lines):
    return f"{text}\n{''.join(lines)}".encode()


def make_statement(kind="urn:example:note:v1", predicate=None, subjects=None):
    return {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": subjects or [{"name": "example", "digest": {"sha256": digest(b"example")}}],
        "predicateType": kind if ":" in kind else f"urn:glasslog:predicate:{kind}:v1",
        "predicate": predicate or {},
    }


class Log:
    """A growing log. Further keyword arguments of a method replace fields of the leaf that it writes."""

    def __init__(self, members=None, *, members_epoch=1, **changes):
        self.members = members or make_members()
        self.membership = [member.leaf(members_epoch) for member in self.members]
        fields = {
            "version": 2 if self.members[0].waiver else 1,
            "network": NETWORK,
            "origin": ORIGIN,
            "time": START_MS,
            "membership_hash": merkle_root(self.membership),
        }
        self.leaves = [cbor([4, *override(fields, changes)]), *self.membership]
        self.genesis_hash = digest(self.leaves[0])
        self.epoch, self.view, self.time, self.proposal = 1, 0, START_MS, self.genesis_hash
        self.ends, self.earlier, self.transitions = [], [], []
        self._tips, self._blocks, self._open_blocks = {}, {}, []

    def add_block(self, *contents, author=LAB, key=None, algorithm=None, epoch=None, **changes):
        """Append a block, and return its first index.

        A content is a statement, or a function from the entry's number to its leaf. `epoch=1` selects rules version 1.
        """
        seq, prev, first = self._tips.get(author, (1, self.genesis_hash, 0))
        first, epoch = changes.get("first", first), epoch or self.epoch
        entries = [
            content(number) if callable(content) else cbor([0, author, number, content])
            for number, content in enumerate(contents or [make_statement()], first)
        ]
        fields = {
            "genesis_hash": self.genesis_hash,
            "name": author,
            "seq": seq,
            "prev": prev,
            "first": first,
            "count": len(entries),
            "entries_root": merkle_root(entries),
            "time": self.time,
        }
        payload = cbor(override(fields, changes) + ([epoch] if epoch > 1 else []))
        protected = cbor({1: algorithm or (-19 if epoch > 1 else -8), 16: "application/vnd.glasslog.block+cbor"})
        member = next((each for each in self.members if each.name == author), Member(author))
        signature = (key or member.key("author")).sign(cbor(["Signature1", protected, b"", payload]))
        header = cbor([3, cbor(cbor2.CBORTag(18, [protected, {}, payload, signature]))])

        indices = range(len(self.leaves), len(self.leaves) + len(entries))
        self.leaves += [*entries, header]
        self._blocks[indices] = member.leaf(self.epoch)
        self._tips[author] = seq + 1, digest(header), first + len(entries)
        self._open_blocks.append([author, seq, digest(header)])
        return indices.start

    def end_height(self, **changes):
        fields = {
            "height": len(self.ends) + 1,
            "view": self.view + 2,
            "epoch": self.epoch,
            "time": self.time + 1_000,
            "membership_hash": merkle_root(self.membership),
            "block_count": len(self._open_blocks),
        }
        values = height, view, epoch, time, *_ = override(fields, changes)
        self.ends.append(len(self.leaves))
        self.leaves.append(cbor([2, *values]))
        advance = sorted({block[0]: block for block in self._open_blocks}.values())
        tree = len(self.leaves), merkle_root(self.leaves)
        proposal = [epoch, view, height, self.view, self.proposal, time, advance, *tree]
        self.proposal = digest(b"glasslog/proposal/v1\0" + cbor(proposal))
        self.view, self.time, self._open_blocks = view, time, []

    def attest(self, *contents, **options):
        """Append a height of one block, and return its first index."""
        index = self.add_block(*contents, **options)
        self.end_height()
        return index

    def reconfigure(self, members=None, *, end=None, **changes):
        """Start the next epoch, by default with new keys for everybody. Return the encoded reconfiguration."""
        members = members or make_members(generation=self.epoch + 1)
        membership = [member.leaf(self.epoch + 1) for member in members]
        fields = {
            "label": "glasslog/change/v1",
            "genesis_hash": self.genesis_hash,
            "ends": self.epoch,
            "members_before": merkle_root(self.membership),
            "members_after": merkle_root(membership),
            "version": 2,
            "tip": self.proposal,
            "by_copies": False,
            "tokens": [],
        }
        change = cbor(override(fields, changes))
        self.leaves += [cbor([6, change]), *membership]
        self.membership = membership
        self.end_height(**{"view": self.view + 1, "time": self.time + 1, **(end or {})})
        _, leaf, path = self.place(self.ends[-1])
        notes = {"closing": self.checkpoint(), "opening": self.checkpoint(members)}
        self.transitions.append({**notes, "end": leaf, "path": path, "members": membership})
        self.earlier.append((len(self.leaves), self.members))
        self.members, self.epoch, self.view = members, self.epoch + 1, 0
        return change

    @property
    def text(self):
        return f"{ORIGIN}\n{len(self.leaves)}\n{base64(merkle_root(self.leaves))}\n"

    @property
    def policy(self):
        return write_policy(self.members)

    def checkpoint(self, members=None):
        return write_note(self.text, sign_lines(self.text, members or self.members))

    def place(self, index):
        return [index, self.leaves[index], merkle_path(self.leaves, index)]

    def prove(self, index):
        """Return the parts of an undated bundle, which `write_bundle` encodes."""
        block, member = next(each for each in self._blocks.items() if index in each[0])
        position = index - block.start
        in_block = merkle_path(self.leaves[block.start : block.stop], position)
        return {
            "label": "glasslog/bundle/v1",
            "genesis": self.place(0)[1:],
            "members": [],
            "author": self.place(self.leaves.index(member)),
            "entry": [index, position, self.leaves[index], in_block, merkle_path(self.leaves, index)],
            "header": self.place(block.stop)[1:],
            "opening": None,
            "checkpoint": self.checkpoint(),
        }

    def mirror(self):
        """Return the files of a mirror by their paths."""
        files = {"checkpoint": self.checkpoint()}
        files |= {f"tile/entries/{name}": join_leaves(tile) for name, tile in _split_tiles(self.leaves)}
        hashes, level = hash_leaves(self.leaves), 0
        while hashes:
            tiles = list(_split_tiles(hashes))
            files |= {f"tile/{level}/{name}": b"".join(tile) for name, tile in tiles}
            hashes, level = [root_of_hashes(tile) for _, tile in tiles if len(tile) == 256], level + 1
        return files


def _split_tiles(items):
    for start in range(0, len(items), 256):
        tile = items[start : start + 256]
        yield f"{start // 256:03}" + (f".p/{len(tile)}" if len(tile) < 256 else ""), tile


def write_bundle(parts, *, date=None, **changes):
    values = override(parts, changes)
    return cbor(values if date is None else ["glasslog/bundle/v2", *values[1:-2], date, *values[-2:]])
