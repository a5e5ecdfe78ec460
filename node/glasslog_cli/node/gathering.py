"""Collect receipts for one entry from several validators."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from hashlib import sha256
from typing import TypeVar

from glasslog.errors import ProtocolError
from glasslog.scitt.keys import ReceiptKey
from glasslog.scitt.receipt import CoseReceipt
from glasslog_cli.node.connection import NodeClient
from glasslog_host.errors import OperatingError, RequestError

ANSWER_SECONDS = 10.0
SOURCES_MAX = 256

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Candidate:
    """An entry's bytes and log index according to at least one receipt, and the smallest log size of those.

    A faulty validator may have invented the entry, and the same attestation may be in the log twice.
    """

    leaf: bytes
    index: int
    size: int


class Gathering:
    """A parallel query of several validators for receipts of the same checkpoint, so that they can be counted (E10).

    Each validator first answers for its own latest checkpoint. All validators have reached, or soon reach, the smallest
    size that a trusted key signed, so each is then asked again for that size. ``failures`` holds the error of each
    address that gave no receipt.
    """

    def __init__(self, addresses: Sequence[str], keys: Mapping[str, Sequence[ReceiptKey]], *, seconds: float) -> None:
        self.failures: dict[str, OperatingError | ProtocolError] = {}
        self._addresses = tuple(dict.fromkeys(addresses))[:SOURCES_MAX]
        self._keys = {key.kid: key for own_keys in keys.values() for key in own_keys}
        self._deadline = time.monotonic() + seconds

    def find(self, entry: str, leaf: bytes | None) -> list[Candidate]:
        """Return the candidates for an entry that trusted keys vouch for, the best supported first.

        ``entry`` is an entry id (E2); ``leaf`` is the entry's bytes, if they are already known.

        Raises:
            RequestError: RECEIPT-09 if no validator with a trusted key gave a receipt.
        """
        supporters: dict[tuple[bytes, int], list[int]] = {}
        for address, receipt in self._ask_all(lambda node: self._receipt(node, entry)).items():
            size, index = receipt.numbers
            try:
                key = self._key(receipt)
                found = leaf or self._leaf(address, entry, index)
                receipt.verify_inclusion(found, key)
            except (OperatingError, ProtocolError) as error:
                self.failures[address] = error
                continue
            supporters.setdefault((found, index), []).append(size)
        if not supporters:
            reasons = dict.fromkeys(f"{error.code} {error.fact}" for error in self.failures.values())
            fact = f"no validator with a trusted key gave a receipt for {entry}: {'; '.join(reasons)}"
            raise RequestError("RECEIPT-09", fact, "check the id, the addresses and the keys file", status=0)
        ranked = sorted(supporters.items(), key=lambda item: (-len(item[1]), item[0][1]))
        return [Candidate(leaf, index, min(sizes)) for (leaf, index), sizes in ranked]

    def collect(self, index: int, size: int) -> tuple[bytes, ...]:
        """Return every validator's receipt for an entry at this log size, without verifying them."""
        receipts = self._ask_all(lambda node: self._receipt(node, f"{index}?size={size}"))
        return tuple(receipt.encode() for receipt in receipts.values())

    def _key(self, receipt: CoseReceipt) -> ReceiptKey:
        key = self._keys.get(receipt.kid)
        if key is None:
            fact = (
                f"a receipt of {receipt.issuer} is signed by a key that is not in the keys file: "
                f"{receipt.kid.hex()[:16]}"
            )
            step = "write the keys file again with `glasslog log policy receipt-keys`"
            raise RequestError("RECEIPT-05", fact, step, status=0)
        return key

    def _ask_all(self, question: Callable[[NodeClient], T]) -> dict[str, T]:
        def ask(address: str) -> T | None:
            try:
                with NodeClient(address, None, timeout=ANSWER_SECONDS) as node:
                    answer = question(node)
            except (OperatingError, ProtocolError) as error:
                self.failures[address] = error
                return None
            self.failures.pop(address, None)
            return answer

        with ThreadPoolExecutor(len(self._addresses)) as pool:
            answers = zip(self._addresses, pool.map(ask, self._addresses), strict=True)
            return {address: answer for address, answer in answers if answer is not None}

    def _receipt(self, node: NodeClient, entry: str) -> CoseReceipt:
        """Poll until the node has published the entry or the deadline passes."""
        while True:
            answer = node.get(f"/entries/{entry}")
            if answer.status == 200:
                return CoseReceipt.parse(answer.body)
            pause = _read_pause(answer.headers.get("retry-after", ""))
            if time.monotonic() + pause > self._deadline:
                raise RequestError("RECEIPT-09", "the entry is not published there yet", status=0)
            time.sleep(pause)

    def _leaf(self, address: str, entry: str, index: int) -> bytes:
        with NodeClient(address, None, timeout=ANSWER_SECONDS) as node:
            leaf = node.get(f"/v1/entries/{index}", headers={"accept": "application/cbor"}).body
        if not entry.isdecimal() and sha256(leaf).hexdigest() != entry:
            raise RequestError("RECEIPT-09", f"leaf {index} there is not {entry}", "ask another validator", status=0)
        return leaf


def _read_pause(text: str) -> float:
    return min(float(text), ANSWER_SECONDS) if text.isascii() and text.isdigit() and len(text) < 6 else 1.0
