"""Create a watermark key: commit a plan and a secret in the log, then derive the key (B2 to B5).

The vault records the progress, so that repeating the command resumes without logging anything twice.
The secret is stored only in its vault entry.
"""

from __future__ import annotations

import base64
import secrets
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, Self, cast

from glasslog.bundle.disclosure import check_openings
from glasslog.bundle.encoding import entry_bundle
from glasslog.detection.watermark.g_value_scoring import derive_key
from glasslog.detection.watermark.key_commitment_proof import Announcement, read_announcement, read_beacon_value
from glasslog.encoding.statement import Statement, from_json, to_json
from glasslog.errors import ProtocolError
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import SEALED, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.watermark import WatermarkCommitment, WatermarkPlan, WatermarkSecret
from glasslog.predicates.weight_watermark import WeightWatermarkPlan
from glasslog.sealing.publisher_commitments import read_sealed_leaf
from glasslog.trust.policy import Policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_lab.client import Client, Receipt
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.measurement_plan import Plan, attest_plan, list_differences
from glasslog_lab.detection.watermark.randomness_beacon_publisher import BeaconSearch
from glasslog_lab.detection.watermark.setup_progress import (
    KeyPurpose,
    Progress,
    encrypt_clear_progress,
    list_progress,
    save_progress,
)
from glasslog_lab.sealing.vault import Vault, name_item
from glasslog_lab.spool import MEDIA_TYPES, Waiting

_ANNOUNCEMENT = "coins"  # the name of that step in the progress file
_FIRST_PAUSE, _LONGEST_PAUSE = 0.5, 15.0  # seconds between polls of the log


class KeySetup:
    """A resumable setup of one watermark key."""

    def __init__(self, vault: Vault, state: Progress) -> None:
        self._vault, self._state = vault, state

    @classmethod
    def begin(
        cls, vault: Vault, purpose: KeyPurpose, plan: Plan | WeightWatermarkPlan, *, start_again: bool = False
    ) -> Self:
        """Resume the setup for this purpose, or start one with a new secret (specs/protocol/watermark.md, B3).

        ``start_again`` starts another setup if the last one has finished or used another plan.

        Raises:
            OperatingError: COINS-20 if it was started with another plan; COINS-10 if the plan cannot be attested;
                SEAL-nn.
        """
        encrypt_clear_progress(vault)
        found, attempt = cls.find_last(vault, purpose), 1
        if found is not None:
            attempt = found._state.attempt + 1  # noqa: SLF001 - of this class
            differences = _list_differences(plan, from_json(found._state.plan))  # noqa: SLF001 - of this class
            if not differences and not (start_again and found.finished):
                return found
            if not start_again:
                refuse(
                    "COINS-20",
                    f"the secret for these options was created with a different plan: {', '.join(differences)}",
                )
        model = Subject("model", {TENSORS: bytes.fromhex(purpose.model)})
        attestation = to_json(_attest_plan(plan, model))
        group = None if purpose.use == "weights" else purpose.group  # a recipient has its own sealed entry (WW7)
        secret = WatermarkSecret(secret=base64.b64encode(secrets.token_bytes(32)).decode(), group=group)
        entry, _ = vault.keep(secret.statement(model), whole=True)
        setup = cls(vault, Progress(attempt, purpose, attestation, entry))
        setup._keep(setup._state)
        return setup

    @classmethod
    def find_last(cls, vault: Vault, purpose: KeyPurpose) -> Self | None:
        """Return the newest setup for this purpose; raises SEAL-nn if one is unreadable."""
        states = [state for state in list_progress(vault) if state.wanted == purpose]
        return cls(vault, max(states, key=lambda state: state.attempt)) if states else None

    @classmethod
    def list_all(cls, vault: Vault, use: str) -> list[Self]:
        """Return the vault's setups for one use; raises SEAL-nn if one is unreadable."""
        return [cls(vault, state) for state in list_progress(vault) if state.wanted.use == use]

    def has_plan(self, plan: Plan) -> bool:
        """Return whether this setup commits to the plan, as its folder is now."""
        return not _list_differences(plan, from_json(self._state.plan))

    @property
    def entry(self) -> str:
        """The secret's ID in the vault."""
        return self._state.entry

    @property
    def finished(self) -> bool:
        """Whether the key has already been written."""
        return self._state.finished

    @property
    def announced(self) -> bool:
        """Whether the attestation that announces the watermark secret is in the log."""
        return _ANNOUNCEMENT in self._state.places

    @staticmethod
    def announce(
        setups: Sequence[KeySetup],
        client: Client,
        policy: Policy,
        waive: list[str] | None,
        prove: Callable[[int], bytes],
    ) -> list[Announcement]:
        """Submit each plan, commitment to a secret and announcement, skipping those already logged.

        The setups take each step together, because publishing takes seconds and one beacon value should serve all.
        ``prove`` returns the dated bundle of the author's entry at a log index.

        Raises:
            OperatingError: if the node rejects an entry or is unreachable; SEAL-nn if the vault cannot decrypt the
                secret.
            ProtocolError: if the node's proofs do not verify.
        """
        for setup in setups:
            setup.send_secret(client, waive)
        statements = [setup.build_announcement(client, waive, prove) for setup in setups]
        for setup, statement in zip(setups, statements, strict=True):
            if not setup.announced:
                client.submit([statement], waive=waive)
        pairs = zip(setups, statements, strict=True)
        return [setup.await_announcement(statement, client, policy, waive, prove) for setup, statement in pairs]

    def send_secret(self, client: Client, waive: list[str] | None) -> None:
        """Submit the plan and the commitment to the secret without waiting."""
        if not self._state.places:
            client.submit([from_json(self._state.plan)], waive=waive)
            client.submit_packed(pack_sealed(self._vault.read(self.entry).content.item))

    def build_announcement(self, client: Client, waive: list[str] | None, prove: Callable[[int], bytes]) -> Statement:
        """Wait until the plan and the secret are published, and return the announcement that names them."""
        plan, kept = from_json(self._state.plan), self._vault.read(self.entry)
        index = self._enter("secret", lambda: client.submit_packed(pack_sealed(kept.content.item), wait=True))
        self._enter("plan", lambda: client.submit([plan], wait=True, waive=waive)[0])
        bundle = prove(index)
        check_openings(bundle, kept.openings(None))
        commitment = {SEALED: read_sealed_leaf(entry_bundle(bundle).entry).commitment}
        return self._make_predicate(
            secret=Commitment(digest=commitment),
            plan=Resource(digest={STATEMENT: statement_id(plan)}),
            institute=self._state.wanted.institute,
            use=self._state.wanted.use,
        ).statement(Subject("secret", commitment))

    def _make_predicate(self, **fields: Any) -> WatermarkCommitment:  # noqa: ANN401 - the predicate's own fields
        return WatermarkCommitment(**fields)

    def await_announcement(
        self,
        announcement: Statement,
        client: Client,
        policy: Policy,
        waive: list[str] | None,
        prove: Callable[[int], bytes],
    ) -> Announcement:
        """Wait until the announcement is published, and verify its bundle."""
        index = self._enter(_ANNOUNCEMENT, lambda: client.submit([announcement], wait=True, waive=waive)[0])
        announced = read_announcement(prove(index), policy)
        if announced.id != statement_id(announcement):
            refuse("COINS-14", f"the node reported the announcement at log index {index}, which has another one")
        return announced

    def derive(self, root: bytes, random: bytes) -> bytes:
        """Derive the key from the vault's secret, the log's root after the announcement and the beacon value."""
        kept = self._vault.read(self.entry).statement
        assert kept is not None, "the vault keeps the secret's complete attestation"
        return derive_key(base64.b64decode(WatermarkSecret.read(kept).secret), root, random)

    def make_key(self, announced: Announcement, random: bytes) -> ServingKey:
        """Return a text watermark's key with its settings."""
        layers = WatermarkPlan.read(from_json(self._state.plan)).layers
        purpose, key = self._state.wanted, self.derive(announced.root, random)
        assert purpose.use != "weights", "a copy's key is never written to a file"
        publisher = None if announced.verified.credit is None else announced.verified.credit.publisher.hex()
        return ServingKey(key, announced.cited, purpose.use, layers, purpose.group, purpose.institute, None, publisher)

    def finish(self) -> None:
        """Record that the key file was written."""
        self._keep(replace(self._state, finished=True))

    def _enter(self, name: str, submit: Callable[[], Receipt]) -> int:
        """Submit an entry unless it is already published, and return its log index."""
        if name not in self._state.places:
            index = submit().index(0)
            assert index is not None, "a published entry has a log index"
            self._keep(replace(self._state, places={**self._state.places, name: index}))
        return self._state.places[name]

    def _keep(self, state: Progress) -> None:
        save_progress(self._vault, state)
        self._state = state


def _attest_plan(plan: Plan | WeightWatermarkPlan, model: Subject) -> Statement:
    if isinstance(plan, WeightWatermarkPlan):
        return plan.statement(replace(model, name=plan.master.name or model.name))
    try:
        return attest_plan(plan, cast("bytes", model.digest[TENSORS]))
    except ProtocolError as error:
        raise OperatingError("COINS-10", f"{plan.folder} cannot be attested: {error.fact}") from error


def _list_differences(plan: Plan | WeightWatermarkPlan, attested: Statement) -> Sequence[str]:
    if not isinstance(plan, WeightWatermarkPlan):
        return list_differences(plan, WatermarkPlan.read(attested))
    old, compared = WeightWatermarkPlan.read(attested), ("vocabulary", "token_table", "method", "strength", "suspects")
    return [f"another {name.replace('_', ' ')}" for name in compared if getattr(old, name) != getattr(plan, name)]


def pack_sealed(item: bytes) -> Waiting:
    """Return the submission of a commitment, under an idempotency key that follows from it."""
    return Waiting(f"seal-{name_item(item)}", item, MEDIA_TYPES[".sealed"], ())


def fetch_beacon_value(client: Client, policy: Policy, announced: Announcement, drawn: BeaconSearch | None) -> bytes:
    """Return the verified beacon value for a key, which is empty if ``drawn`` is None.

    Raises:
        ProtocolError: COINS-07 if the value is not the first after the announcement; or if a proof does not verify.
    """
    if drawn is None:
        return b""
    assert drawn.first is not None, "the caller must have waited for the beacon value"
    if drawn.before is None:
        raise _unusable_beacon(announced, f"the beacon value in log entry {drawn.first} has no predecessor")
    try:
        return read_beacon_value(
            announced, fetch_bundle(client, drawn.first), fetch_bundle(client, drawn.before), policy
        )
    except ProtocolError as error:
        if error.code != "COINS-07":
            raise
        raise _unusable_beacon(announced, error.fact) from error


def wait_for_beacon(
    look: Callable[[], BeaconSearch],
    tell: Callable[[BeaconSearch], None],
    *,
    sleep: Callable[[float], None] = time.sleep,
) -> BeaconSearch:
    """Poll with ``look`` until the first valid beacon value appears, reporting each new state while waiting.

    A temporarily unreadable log is retried.
    """
    pause = _FIRST_PAUSE
    reported: BeaconSearch | None = None
    while True:
        try:
            found = look()
        except OperatingError as error:
            if reported is None or not error.code.startswith("SOURCE-"):
                raise
        else:
            if found.first is not None:
                return found
            if found != reported:
                tell(found)
            reported = found
        sleep(pause)
        pause = min(2 * pause, _LONGEST_PAUSE)


def _unusable_beacon(announced: Announcement, fact: str) -> OperatingError:
    """Return the error for a beacon value that cannot be used for a key."""
    step = f"start again with another institute's randomness beacon, and inform {announced.predicate.institute}"
    return OperatingError("COINS-07", f"{fact}, so the key could not be verified", step)


def fetch_bundle(client: Client, index: int) -> bytes:
    """Return the dated bundle of a member's entry."""
    return client.fetch(f"/v1/bundles/{index}?version=2")
