"""``glasslog log receipt``: collect validators' SCITT receipts for an entry, and count the signers."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Annotated

import typer

from glasslog.errors import ProofError, ProtocolError
from glasslog.ledger.entry import SIGNED_START
from glasslog.scitt.receipt import CoseReceipt
from glasslog.scitt.receipt_keys import ReceiptKey
from glasslog.scitt.transparent_statement import TRANSPARENT_BYTES_MAX, TransparentStatement
from glasslog_cli.node.client import NodeClient
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_json, print_line, print_lines
from glasslog_cli.verify.scitt_receipts import Trust, describe
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import OperatingError, RequestError
from glasslog_host.files.file_io import read_small
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command

ANSWER_SECONDS = 10.0
SOURCES_MAX = 256

_ENTRY = "The file of a Signed Statement, its SHA-256, or a log index."
_NODE_HELP = "A validator's address: http://HOST:PORT or unix:PATH."
_OUTPUT = "Write the Signed Statement together with its receipts, as a Transparent Statement."


@dataclass(frozen=True, slots=True)
class Candidate:
    """An entry's bytes and log index as claimed by at least one receipt, and those receipts' smallest log size.

    A faulty validator may have invented the entry, and the same attestation may be in the log twice.
    """

    leaf: bytes
    index: int
    size: int


class ReceiptCollector:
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
        """Return the versions of an entry that receipts with trusted keys confirm, the best supported first.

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

    def _ask_all[T](self, question: Callable[[NodeClient], T]) -> dict[str, T]:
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
                raise RequestError("RECEIPT-09", "that validator has not published the entry yet", status=0)
            time.sleep(pause)

    def _leaf(self, address: str, entry: str, index: int) -> bytes:
        with NodeClient(address, None, timeout=ANSWER_SECONDS) as node:
            leaf = node.get(f"/v1/entries/{index}", headers={"accept": "application/cbor"}).body
        if not entry.isdecimal() and sha256(leaf).hexdigest() != entry:
            raise RequestError(
                "RECEIPT-09", f"that validator's entry {index} is not {entry}", "ask another validator", status=0
            )
        return leaf


def _read_pause(text: str) -> float:
    return min(float(text), ANSWER_SECONDS) if text.isascii() and text.isdigit() and len(text) < 6 else 1.0


def command(
    entry: Annotated[str, typer.Argument(metavar="ENTRY", help=_ENTRY)],
    validators: Annotated[list[str], typer.Option("--node", metavar="ADDRESS", help=_NODE_HELP)],
    policy: Annotated[Path, typer.Option(help="The trust policy, which lists the validators and the quorum.")],
    keys: Annotated[
        Path | None,
        typer.Option(help="The validators' receipt keys. Default: the file receipt-keys next to the trust policy."),
    ] = None,
    output: Annotated[Path | None, typer.Option("--output", "-o", help=_OUTPUT)] = None,
    wait: Annotated[float, typer.Option(help="Seconds to wait for an entry that is not published yet.")] = 30.0,
    json: JsonFlag = False,
) -> None:
    """Collect SCITT receipts for an entry, and count the distinct validators that signed them.

    Only keys that you already have are trusted; none is fetched from a validator. `glasslog verify` checks the output
    file offline.
    """
    trust = Trust.load(policy, keys)
    leaf = _read_statement(Path(entry)) if Path(entry).is_file() else None
    collector = ReceiptCollector(validators, trust.keys, seconds=wait)
    entry_id = entry if leaf is None else TransparentStatement(leaf, ()).id.hex()
    refusal: ProofError | None = None
    for candidate in collector.find(entry_id, leaf):
        receipts = collector.collect(candidate.index, candidate.size)
        try:
            signers = trust.count(receipts, candidate.leaf)
            break
        except ProofError as error:
            refusal = refusal or error  # report the best supported candidate's error
    else:
        _report_failures(collector)
        assert refusal is not None, "find() raises if there is no candidate"
        raise RequestError(refusal.code, refusal.fact, "name more validators: --node ADDRESS", status=0)
    if output is not None:
        if not candidate.leaf.startswith(SIGNED_START):
            fact = f"entry {candidate.index} is not a Signed Statement, so it cannot carry receipts"
            step = format_command("log", "prove", candidate.index, "-o", output, node=validators[0])
            raise RequestError(
                "RECEIPT-10", fact, f"get the entry's proof bundle instead, which proves more: {step}", status=0
            )
        write_output(output, TransparentStatement(candidate.leaf, receipts).encode())
    value, lines = describe(candidate.leaf, signers, trust.bft)
    used = describe_policy(policy)
    if json:
        print_json({**value, "output": None if output is None else str(output), "trust_policy": used.to_value()})
        return
    print_lines([*lines, used.line])
    _report_failures(collector)
    if output is not None:
        step = format_command("verify", output, policy=policy, keys=keys)
        print_line(f"{output}: {len(receipts)} receipts. Next: {step}")


def _read_statement(path: Path) -> bytes:
    return TransparentStatement.parse(read_small(path, TRANSPARENT_BYTES_MAX)).leaf


def _report_failures(collector: ReceiptCollector) -> None:
    for address, error in collector.failures.items():
        print_error(f"{address} gave no receipt: {error.code} {error.fact}")
