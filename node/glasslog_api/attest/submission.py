"""The result of ``attest_model`` and ``attest_dataset``, and its submission to a node or a spool."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Any

from glasslog.gate.check_findings import Waive, read_waivers
from glasslog.rule_versions import NEWEST
from glasslog.statement import Statement, encode_statement, to_json
from glasslog_api.attest.attestation_lookup import LookupSources
from glasslog_host.errors import as_operating, refuse
from glasslog_lab.node_address import find_node

if TYPE_CHECKING:
    from glasslog_lab.client import Receipt


@dataclass(frozen=True, slots=True, kw_only=True)
class Attestation:
    """An attestation and its submission state.

    Attributes:
        raw_statement: The in-toto statement with digests as bytes, as ``glasslog_lab.client.Client`` takes it.
        receipt: The response of the node or the spool; None if the attestation was not submitted.
        notes: Remarks for the user, such as which files to keep.
    """

    raw_statement: Statement = field(repr=False)
    receipt: Receipt | None = field(default=None, repr=False)
    notes: tuple[str, ...] = field(default=(), repr=False)

    @property
    def statement(self) -> dict[str, Any]:
        """The in-toto statement as JSON values, with digests in hexadecimal."""
        value: dict[str, Any] = json.loads(to_json(self.raw_statement))
        return value

    @property
    def id(self) -> str:
        """The attestation's id, in hexadecimal."""
        with as_operating():
            return sha256(encode_statement(self.raw_statement, NEWEST)).hexdigest()

    @property
    def state(self) -> str:
        """``unsent``, ``spooled``, ``taken`` (stored durably by the node) or ``published``."""
        return "unsent" if self.receipt is None else self.receipt.state

    @property
    def log_index(self) -> int | None:
        """The index of the log entry; None unless the call waited until it was published."""
        return None if self.receipt is None else self.receipt.index(0)

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values."""
        return {
            "id": self.id,
            "statement": self.statement,
            "state": self.state,
            "log_index": self.log_index,
            "submission": None if self.receipt is None else self.receipt.submission,
            "notes": list(self.notes),
        }


@dataclass(frozen=True, slots=True)
class Submitter:
    """The submission options of an API call. Without a node or a spool, or in a dry run, nothing is submitted."""

    places: LookupSources
    wait: bool
    as_is: bool
    dry_run: bool
    waive: Waive = None

    def check(self, *outputs: Path | None) -> None:
        """Check the destination, and the folders of the files to be written, before any file is read.

        Raises:
            OperatingError: EMIT-02 ``wait`` without a node; CLIENT-03, CLIENT-06 an unusable node address; FILE-08;
                GATE-06 a malformed waiver.
        """
        with as_operating():
            read_waivers(self.waive)
        for path in outputs:
            if path is not None and not path.absolute().parent.is_dir():
                fact = f"cannot write {path}: there is no folder {path.parent}"
                refuse("FILE-08", fact, "create it, or choose another file")
        if self.dry_run:
            return
        if self.places.node is not None:
            find_node(self.places.node, self.places.token_file)
        elif self.wait:
            refuse("EMIT-02", "wait=True needs a node", "pass node=, or leave wait out")

    def submit(self, statement: Statement) -> Receipt | None:
        """Submit the statement and return the receipt; None if there is nowhere to submit it.

        Raises:
            OperatingError: as ``Client.submit``.
        """
        places = self.places
        if self.dry_run or (places.node is None and places.spool is None):
            return None
        from glasslog_api.attest.contradiction_warnings import list_warnings
        from glasslog_lab.client import Client

        for warning in list_warnings([statement], places.node):
            places.on_note(warning)
        with Client(places.node, token_file=places.token_file, spool=places.spool) as client:
            (receipt,) = client.submit([statement], wait=self.wait, as_is=self.as_is, waive=self.waive)
        return receipt
