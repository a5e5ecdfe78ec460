"""What a node alone can say to a SCITT client: where a statement stands, and its signature over a root.

One signature serves every entry under a root (specs/receipts.md, R2), so it is made once for a size and kept; whoever
has the log adds the path. That is why the public's process needs no key: see ``relay``.
"""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256

from glasslog.checkpoint import Checkpoint
from glasslog.scitt.keys import TYPES, ReceiptKey, ReceiptSigner, read_declared, read_stated
from glasslog.scitt.receipt import CONSISTENCY, INCLUSION, CoseReceipt, sign_root, with_proof
from glasslog_host.errors import RequestError
from glasslog_node.aside import read_entry
from glasslog_node.desk import Desk
from glasslog_store.ledger import Ledger
from glasslog_store.search_index import Index

ROOTS_KEPT = 64  # receipts of one statement are asked of several validators at one size, within seconds
CANDIDATES_MAX = 64
DECLARATIONS_MAX = 1_000


@dataclass(frozen=True, slots=True)
class Registration:
    """A statement that this node knows of. ``index`` is None while it has no final place in the log."""

    index: int | None


class TransparencyService:
    """What the paths of specs/scrapi.md need besides the published log.

    This one is of a node without a receipt key: it refuses everything, and all else runs.
    """

    def __init__(self, name: str) -> None:
        self._name = name

    async def find(self, digest: bytes) -> Registration | None:  # noqa: ARG002 - refused whatever is asked
        """Return where the Signed Statement with this SHA-256 stands, or None where it is not known."""
        raise self._refusal()

    async def sign(self, size: int) -> CoseReceipt:  # noqa: ARG002 - refused whatever is asked
        """Return a receipt for the log's first ``size`` leaves, to be given a path (``with_proof``)."""
        raise self._refusal()

    async def keys(self) -> Sequence[ReceiptKey]:
        """Return the public keys that verify its receipts, also of those made long ago."""
        raise self._refusal()

    def _refusal(self) -> RequestError:
        step = "ask another validator; the operator makes a key with `glasslog node receipt-key --new`"
        return RequestError("SCITT-01", f"{self._name} has no receipt key and gives no receipts", step, status=501)


class SigningService(TransparencyService):
    """Of a node with a receipt key."""

    def __init__(
        self,
        log: Ledger,
        origin: str,
        issuer: str,
        signers: Sequence[ReceiptSigner],
        desk: Desk,
        search: Index | None = None,
    ) -> None:
        self._log = log
        self._origin = origin
        self._issuer = issuer
        self._signers = signers
        self._desk = desk
        self._search = search
        self._signed: dict[int, CoseReceipt] = {}
        self._declared: tuple[tuple[int, ...], Sequence[ReceiptKey]] = ((), ())  # by the places of what was read

    async def find(self, digest: bytes) -> Registration | None:
        """Look among this node's own submissions, which are there at once, then in the search index (E2)."""
        state = self._desk.state(submission_key(digest))
        index = None if state is None else state.index(0)
        if index is not None and await self._is_at(digest, index):
            return Registration(index)
        if self._search is not None:
            for found in self._search.by_subject(digest, limit=CANDIDATES_MAX):
                if await self._is_at(digest, found):
                    return Registration(found)
        return Registration(None) if state is not None and index is None else None

    async def _is_at(self, digest: bytes, index: int) -> bool:
        leaf = await read_entry(self._log, index)
        return leaf is not None and sha256(leaf).digest() == digest

    async def sign(self, size: int) -> CoseReceipt:
        """Sign the root at this size, which is final and so true for good; once."""
        signed = self._signed.get(size)
        if signed is None:
            root = self._log.hash_reader(size).root()
            signed = sign_root(Checkpoint(self._origin, size, root), self._issuer, self._signers[0])
            while len(self._signed) >= ROOTS_KEPT:
                del self._signed[next(iter(self._signed))]
            self._signed[size] = signed
        return signed

    async def keys(self) -> Sequence[ReceiptKey]:
        """Return the keys in the keys folder, then those that this member declared in the log before them (E9)."""
        keys = {signer.public.kid: signer.public for signer in self._signers}
        keys |= {key.kid: key for key in await self._read_declared()}
        return tuple(keys.values())

    async def _read_declared(self) -> Sequence[ReceiptKey]:
        if self._search is None:
            return ()
        found = [self._search.by_predicate(kind, limit=DECLARATIONS_MAX) for kind in TYPES]
        places = tuple(sorted(index for indices in found for index in indices))
        if places != self._declared[0]:
            stated = [read_stated(await read_entry(self._log, index) or b"") for index in places]
            own = [each for each in stated if each is not None and each[0] == self._issuer]
            self._declared = places, read_declared(own, self._origin).get(self._issuer, ())
        return self._declared[1]


def submission_key(digest: bytes) -> str:
    """Return the idempotency key of a Signed Statement: sent twice, it is entered once (E4)."""
    return "scitt." + urlsafe_b64encode(digest).rstrip(b"=").decode()


def prove_inclusion(log: Ledger, signed: CoseReceipt, index: int) -> bytes:
    """Return the receipt of the entry at ``index``, below the size that was signed."""
    size = signed.checkpoint.size
    path = log.hash_reader(size).inclusion_proof(index)
    return with_proof(signed, INCLUSION, (size, index), path).encode()


def prove_consistency(log: Ledger, signed: CoseReceipt, older: int) -> bytes:
    """Return the receipt that the log's first ``older`` leaves begin the log that was signed."""
    size = signed.checkpoint.size
    path = log.hash_reader(size).consistency_proof(older)
    return with_proof(signed, CONSISTENCY, (older, size), path).encode()
