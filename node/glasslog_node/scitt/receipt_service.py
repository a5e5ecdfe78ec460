"""Look up SCITT Signed Statements and sign Merkle roots for their receipts.

One signature covers every entry under a root (R2), so it is cached per log size. Anyone with the log
can add the inclusion proof, which is why the public process needs no key (see ``relay``).
"""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.scitt.receipt import CONSISTENCY, INCLUSION, CoseReceipt, sign_root, with_proof
from glasslog.scitt.receipt_keys import TYPES, ReceiptKey, ReceiptSigner, read_attestation, read_receipt_keys
from glasslog_host.errors import RequestError
from glasslog_node.store_io import read_entry
from glasslog_node.submission.progress import describe_rejection
from glasslog_node.submission.service import SubmissionService
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.search_index import SearchIndex

ROOTS_KEPT = 64  # clients ask several validators for the same size within seconds
CANDIDATES_MAX = 64
DECLARATIONS_MAX = 1_000


@dataclass(frozen=True, slots=True)
class Registration:
    """A Signed Statement known to this node. ``index`` is None until it is finalized."""

    index: int | None
    rejection: RequestError | None = None  # why the node can no longer log it


class TransparencyService:
    """The operations that the SCITT routes need besides the published log.

    This base class, for a node without a receipt key, rejects every request.
    """

    def __init__(self, name: str) -> None:
        self._name = name

    async def find(self, digest: bytes) -> Registration | None:  # noqa: ARG002 - always rejected
        """Look up the Signed Statement with this SHA-256; return None if it is unknown."""
        raise self._refusal()

    async def sign(self, size: int) -> CoseReceipt:  # noqa: ARG002 - always rejected
        """Return the signed Merkle root of the first ``size`` leaves; ``with_proof`` turns it into a receipt."""
        raise self._refusal()

    async def keys(self) -> Sequence[ReceiptKey]:
        """Return the public keys that verify this service's receipts, including old ones."""
        raise self._refusal()

    def _refusal(self) -> RequestError:
        step = "ask another validator; the operator can create a key with `glasslog node keys receipt --new`"
        return RequestError("SCITT-01", f"{self._name} has no receipt key and cannot issue receipts", step, status=501)


class SigningService(TransparencyService):
    """The transparency service of a node that has a receipt key."""

    def __init__(
        self,
        log: Ledger,
        origin: str,
        issuer: str,
        signers: Sequence[ReceiptSigner],
        submissions: SubmissionService,
        search: SearchIndex | None = None,
    ) -> None:
        self._log = log
        self._origin = origin
        self._issuer = issuer
        self._signers = signers
        self._submissions = submissions
        self._search = search
        self._signed: dict[int, CoseReceipt] = {}
        self._declared: tuple[tuple[int, ...], Sequence[ReceiptKey]] = (
            (),
            (),
        )  # cached by the declarations' log indices

    async def find(self, digest: bytes) -> Registration | None:
        """Look up a statement in this node's own submissions, then in the search index, which may lag (E2)."""
        state = self._submissions.state(submission_key(digest))
        index = None if state is None else state.index(0)
        if index is not None and await self._is_at(digest, index):
            return Registration(index)
        if self._search is not None:
            for found in self._search.by_subject(digest, limit=CANDIDATES_MAX):
                if await self._is_at(digest, found):
                    return Registration(found)
        if state is None or index is not None:
            return None
        return Registration(None, describe_rejection(state) if state.rejected else None)

    async def _is_at(self, digest: bytes, index: int) -> bool:
        leaf = await read_entry(self._log, index)
        return leaf is not None and sha256(leaf).digest() == digest

    async def sign(self, size: int) -> CoseReceipt:
        """Sign the root at a finalized size, and cache the signature."""
        signed = self._signed.get(size)
        if signed is None:
            root = self._log.hash_reader(size).root()
            signed = sign_root(Checkpoint(self._origin, size, root), self._issuer, self._signers[0])
            while len(self._signed) >= ROOTS_KEPT:
                del self._signed[next(iter(self._signed))]
            self._signed[size] = signed
        return signed

    async def keys(self) -> Sequence[ReceiptKey]:
        """Return the keys in the keys folder, then this member's earlier keys as declared in the log (E9)."""
        keys = {signer.public.kid: signer.public for signer in self._signers}
        keys |= {key.kid: key for key in await self._read_declared()}
        return tuple(keys.values())

    async def _read_declared(self) -> Sequence[ReceiptKey]:
        if self._search is None:
            return ()
        found = [self._search.by_predicate(kind, limit=DECLARATIONS_MAX) for kind in TYPES]
        positions = tuple(sorted(index for indices in found for index in indices))
        if positions != self._declared[0]:
            declarations = [read_attestation(await read_entry(self._log, index) or b"") for index in positions]
            own = [
                declaration
                for declaration in declarations
                if declaration is not None and declaration[0] == self._issuer
            ]
            self._declared = positions, read_receipt_keys(own, self._origin).get(self._issuer, ())
        return self._declared[1]


def submission_key(digest: bytes) -> str:
    """Return a Signed Statement's idempotency key, so that sending it twice logs it once (E4)."""
    return "scitt." + urlsafe_b64encode(digest).rstrip(b"=").decode()


def prove_inclusion(log: Ledger, signed: CoseReceipt, index: int) -> bytes:
    """Return the inclusion receipt of entry ``index``, which must be below the signed size."""
    size = signed.checkpoint.size
    path = log.hash_reader(size).inclusion_proof(index)
    return with_proof(signed, INCLUSION, (size, index), path).encode()


def prove_consistency(log: Ledger, signed: CoseReceipt, older: int) -> bytes:
    """Return the consistency receipt from size ``older`` to the signed size."""
    size = signed.checkpoint.size
    path = log.hash_reader(size).consistency_proof(older)
    return with_proof(signed, CONSISTENCY, (older, size), path).encode()
