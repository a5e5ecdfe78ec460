"""A publisher with deterministic keys, which makes admissions, key sets and envelopes for tests."""

from collections import Counter
from hashlib import sha256

from glasslog.crypto.identity import Ed25519Key
from glasslog.predicates.publishers import Admission, Quota
from glasslog.publishers.statements import make_admission, publisher_id, sign_envelope, sign_key_set


class FakePublisher:
    """Its methods return statements, which the test logs as whichever member it likes. Keys go by number."""

    def __init__(self, name, genesis_hash, *, seed=None):
        self.name, self.genesis_hash, self._seed = name, genesis_hash, seed or name
        self.root = self.key("root")
        self.id = publisher_id(self.root.public)
        self.serial, self.seq = -1, Counter()

    def key(self, number=0):
        return Ed25519Key(sha256(f"{self._seed}/{number}".encode()).digest())

    def admission(self, name=None, *, status="active"):
        quota = Quota(entries_per_day=1000, bytes_per_day=4 << 20)
        return make_admission(name or self.name, self.id, Admission(status=status, quota=quota))

    def key_set(self, keys=(0,), *, names=None, disowned=(), serial=None):
        """Sign the next key set. `disowned` has pairs of a key's number and a log index."""
        self.serial = self.serial + 1 if serial is None else serial
        listed = [self.key(number).public for number in keys]
        denied = [(self.key(number).public, index) for number, index in disowned]
        return sign_key_set(self.genesis_hash, self.root, self.serial, names or [self.name], listed, denied)

    def envelope(self, statement, *, key=0, name=None, seq=None):
        """Sign a key's next envelope, or one with the number `seq`, which leaves the counter alone."""
        if seq is None:
            seq, self.seq[key] = self.seq[key], self.seq[key] + 1
        return sign_envelope(self.genesis_hash, name or self.name, self.id, self.key(key), seq, statement)
