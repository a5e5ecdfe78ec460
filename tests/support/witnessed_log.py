"""A log of releases, a trust policy that requires witnesses, and those witnesses' cosignatures."""

import time

from glasslog.crypto.checkpoint import cosignature_v1_message
from glasslog.crypto.identity import TYPE_COSIGNATURE_V1, Ed25519Key, VerifierKey
from glasslog.crypto.signed_note import Note, NoteLine
from glasslog.trust.witness_protocol import add_cosignatures, demand_witnesses
from support.audit_ledger import LAB, World, seed
from support.command_line import run_cli
from support.released_log import ReleasedLog, change_proof, read_proof


def require_witnesses(policy):
    """Return a trust policy that also requires two of the witnesses `a`, `b` and `c`."""
    return demand_witnesses(policy, {name: [make_key(name)] for name in "abc"}, 2)


def make_key(name):
    return VerifierKey.build(f"{name}.example/w", TYPE_COSIGNATURE_V1, Ed25519Key(seed(name)).public)


def cosign(data, **times):
    """Return a signed checkpoint with these witnesses' cosignatures; by default those of `a` and `b`, made now."""
    note, lines = Note.parse(data), []
    for name, at in (times or dict.fromkeys("ab", int(time.time()))).items():
        key, signature = make_key(name), Ed25519Key(seed(name)).sign(cosignature_v1_message(at, note.text))
        lines.append(NoteLine(key.name, key.key_id, at.to_bytes(8, "big") + signature))
    return add_cosignatures(note, [lines])


class WitnessedReleases(ReleasedLog):
    """`required` is the first epoch's policy, which requires two of the witnesses `a`, `b` and `c`."""

    def __init__(self, top):
        super().__init__(World(governs=True), top)
        self.rules = require_witnesses(self.world.policy)
        self.required = self.policy(self.rules)

    def serve(self, witnessed):
        """Return a mirror with this witnessed checkpoint."""
        (folder := self.mirror() / "witnessed").mkdir()
        (folder / "checkpoint").write_bytes(witnessed.format())
        return folder.parent

    def witness_proof(self, model, **times):
        note = cosign(read_proof(model).bundles[0].checkpoint, **times)
        change_proof(model, cosignatures="".join(line.format() for line in note.lines[-len(times or "ab") :]).encode())

    def monitor(self, mirror, policy=None):
        options = ("--state", self.top / "monitor", "--me", LAB, "--once", "--json", "--max-age", 86_400)
        return run_cli("monitor", "--log", mirror, "--policy", policy or self.required, *options)
