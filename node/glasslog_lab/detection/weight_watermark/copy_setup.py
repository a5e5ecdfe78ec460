"""Log one watermarked copy's key and delivery, and find them again in the vault (WW7).

A copy's key is never written to a file. Its progress file has the key's public inputs, and the vault has the secret.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Self

from glasslog.detection.watermark.key_commitment_proof import Announcement
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment
from glasslog.predicates.watermark import WatermarkCommitment
from glasslog.predicates.weight_watermark import WeightWatermarkCommitment, WeightWatermarkDelivery
from glasslog.sealing.commitments import Opening
from glasslog_host.errors import refuse
from glasslog_lab.client import Client
from glasslog_lab.detection.watermark.key_setup import KeySetup, pack_sealed
from glasslog_lab.detection.watermark.setup_progress import KeyPurpose
from glasslog_lab.sealing.vault import Vault


class CopySetup(KeySetup):
    """A resumable setup of one recipient's copy."""

    @classmethod
    def list_keyed(cls, vault: Vault) -> list[Self]:
        """Return the vault's copies that have a key, without those whose secret was erased."""
        erased = vault.erased()
        return [copy for copy in cls.list_all(vault, "weights") if copy.announcement and copy.entry not in erased]

    @classmethod
    def find(cls, vault: Vault, announcement: bytes) -> Self:
        """Return the copy whose key an attestation announced; raises COINS-35 if there is none."""
        found = next((copy for copy in cls.list_keyed(vault) if copy.announcement == announcement.hex()), None)
        step = "give an id that `glasslog watermark precheck --vault` printed; a text watermark needs --opening"
        return found or refuse(
            "COINS-35", f"{vault.path} has no watermarked copy with the id {announcement.hex()}", step
        )

    @classmethod
    def find_by_recipient(cls, vault: Vault, recipient: str) -> Self:
        """Return a recipient's only copy; raises COINS-35 if there is none, or if there are several."""
        found = [copy for copy in cls.list_keyed(vault) if copy.purpose.group == recipient]
        if len(found) != 1:
            count = f"{len(found)} watermarked copies" if found else "no watermarked copy"
            ids = ", ".join(str(copy.announcement) for copy in found)
            step = (
                f"give one of their ids: {ids}" if found else "give the recipient as `glasslog watermark copy` named it"
            )
            refuse("COINS-35", f"{vault.path} has {count} for the recipient {recipient!r}", step)
        return found[0]

    @property
    def purpose(self) -> KeyPurpose:
        """The master's content root, the institute, and as ``group`` the recipient."""
        return self._state.wanted

    @property
    def number(self) -> int:
        """The copy's number among the vault's copies of its master; 0 until it is announced."""
        return int(self._state.notes.get("number", 0))

    @property
    def announcement(self) -> str | None:
        """The ID by which others cite the announcement; None until the key exists."""
        return self._state.notes.get("announcement")

    @property
    def content_root(self) -> str | None:
        """The copy's content root; None until it has been made."""
        return self._state.notes.get("content_root")

    @property
    def delivered(self) -> int | None:
        """The log index of the sealed delivery; None until it is published."""
        return self._state.places.get("delivery")

    @property
    def key(self) -> bytes:
        """The watermark key, once ``note_key`` was called."""
        return self.derive(*(bytes.fromhex(self._state.notes[name]) for name in ("log_root", "beacon_value")))

    def note_key(self, announced: Announcement, random: bytes) -> None:
        """Record the key's public inputs, so that the owner can screen a suspect offline."""
        self._note(announcement=announced.cited.hex(), log_root=announced.root.hex(), beacon_value=random.hex())

    def deliver(self, client: Client, announced: Announcement, root: bytes) -> None:
        """Seal the delivery of the copy with this content root, unless that is done, and wait until it is published.

        Raises:
            OperatingError: COINS-35 if the recorded delivery is of other weights; as ``Client.submit_packed``.
        """
        if self.content_root is None:
            named = {STATEMENT: announced.id}
            delivery = WeightWatermarkDelivery(
                announcement=Commitment(digest=named),
                content_root=Commitment(digest={TENSORS: root}),
                recipient=str(self.purpose.group),
            )
            entry, _ = self._vault.keep(delivery.statement(Subject("announcement", named)), whole=True)
            self._note(delivery=entry, content_root=root.hex())
        if self.content_root != root.hex():
            fact = f"copy {self.number} was recorded with content root {self.content_root}, but now has {root.hex()}"
            refuse("COINS-35", fact, "make it on the machine that made it first, or give the recipient another name")
        item = self._vault.read(self._state.notes["delivery"]).content.item
        self._enter("delivery", lambda: client.submit_packed(pack_sealed(item), wait=True))

    def open_secret(self) -> Opening:
        """Return the opening of the sealed secret."""
        return self._vault.read(self.entry).openings(None)[0]

    def open_delivery(self) -> Opening | None:
        """Return the opening of the sealed delivery; None if that is unpublished, or was erased from the vault."""
        if self.delivered is None or self._state.notes["delivery"] in self._vault.erased():
            return None
        return self._vault.read(self._state.notes["delivery"]).openings(None)[0]

    def _make_predicate(self, **fields: Any) -> WatermarkCommitment:  # noqa: ANN401 - the predicate's own fields
        if not self.number:
            others = self.list_all(self._vault, "weights")
            self._note(number=str(1 + max(one.number for one in others if one.purpose.model == self.purpose.model)))
        return WeightWatermarkCommitment(**fields, number=self.number)

    def _note(self, **notes: str) -> None:
        self._keep(replace(self._state, notes=self._state.notes | notes))
