"""Create a watermark key: commit a plan and a secret in the log, then derive the key (B2 to B5).

``VAULT/coins/NAME.json`` records the progress, so that repeating the command resumes without logging anything twice.
The secret is stored only in its vault entry.
"""

from __future__ import annotations

import base64
import json
import secrets
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, Self

from glasslog.bundle.disclosure import check_openings
from glasslog.bundle.encoding import entry_bundle
from glasslog.detection.watermark.g_value_scoring import derive_key
from glasslog.detection.watermark.key_commitment_proof import Announcement, read_announcement, read_beacon_value
from glasslog.errors import ProtocolError
from glasslog.policy import Policy
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import SEALED, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.watermark import WatermarkCommitment, WatermarkPlan, WatermarkSecret
from glasslog.sealing.publisher_commitments import read_sealed_leaf
from glasslog.statement import from_json, to_json
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.file_io import make_private_folder, write_private
from glasslog_lab._detection.watermark.key_file import ServingKey, Use
from glasslog_lab._detection.watermark.measurement_plan import Plan, attest_plan, list_differences
from glasslog_lab._detection.watermark.randomness_beacon_publisher import BeaconSearch
from glasslog_lab._sealing.vault import Vault, read_private
from glasslog_lab.client import Client, Receipt
from glasslog_lab.spool import MEDIA_TYPES, Waiting

_ANNOUNCEMENT = "coins"  # the name of that step in the progress file
_STATE_BYTES_MAX = 1 << 20
_FIRST_PAUSE, _LONGEST_PAUSE = 0.5, 15.0  # seconds between polls of the log


@dataclass(frozen=True, slots=True)
class KeyPurpose:
    """The options that a watermark secret was created with, which identify its setup when the command is repeated."""

    model: str
    use: Use
    institute: str | None
    group: str | None


@dataclass(frozen=True, slots=True)
class _State:
    """Saved setup progress: the plan's attestation, the secret's vault ID and the log indexes of published entries."""

    wanted: KeyPurpose
    plan: str
    entry: str
    places: dict[str, int] = field(default_factory=dict[str, int])
    finished: bool = False


class KeySetup:
    """A resumable setup of one watermark key."""

    def __init__(self, vault: Vault, path: Path, state: _State) -> None:
        self._vault, self._path, self._state = vault, path, state

    @classmethod
    def begin(cls, vault: Vault, purpose: KeyPurpose, plan: Plan, *, start_again: bool = False) -> Self:
        """Resume the setup for this purpose, or start one with a new secret (specs/protocol/watermark.md, B3).

        ``start_again`` starts another setup if the last one has finished or used another plan.

        Raises:
            OperatingError: COINS-20 if it was started with another plan; COINS-10 if the plan cannot be attested;
                SEAL-nn.
        """
        folder = vault.path / "coins"
        make_private_folder(folder)
        name, number = sha256(json.dumps(asdict(purpose)).encode()).hexdigest()[:16], 1
        found = None
        while (read := _read_state(folder / f"{name}-{number}.json")) is not None:
            found, number = read, number + 1
        if found is not None:
            differences = list_differences(plan, WatermarkPlan.read(from_json(found.plan)))
            if not differences and not (start_again and found.finished):
                return cls(vault, folder / f"{name}-{number - 1}.json", found)
            if not start_again:
                refuse(
                    "COINS-20",
                    f"the secret for these options was created with a different plan: {', '.join(differences)}",
                )
        try:
            attestation = to_json(attest_plan(plan, bytes.fromhex(purpose.model)))
        except ProtocolError as error:
            raise OperatingError("COINS-10", f"{plan.folder} cannot be attested: {error.fact}") from error
        secret = WatermarkSecret(secret=base64.b64encode(secrets.token_bytes(32)).decode(), group=purpose.group)
        entry, _ = vault.keep(secret.statement(Subject("model", {TENSORS: bytes.fromhex(purpose.model)})), whole=True)
        setup = cls(vault, folder / f"{name}-{number}.json", _State(purpose, attestation, entry))
        setup._keep(setup._state)
        return setup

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

    def announce(
        self,
        client: Client,
        policy: Policy,
        waive: list[str] | None = None,
        prove: Callable[[int], bytes] | None = None,
    ) -> Announcement:
        """Submit the plan, the commitment to the secret and the announcement, skipping those already logged.

        A publisher must give ``prove``, which returns the dated publisher bundle of its own entry at a log index.

        Raises:
            OperatingError: if the node rejects an entry or is unreachable; SEAL-nn if the vault cannot decrypt the
                secret.
            ProtocolError: if the node's proofs do not verify.
        """
        plan, prove = from_json(self._state.plan), prove or partial(_fetch, client)
        if not self._state.places:  # submit both at once, because publishing each takes seconds
            client.submit([plan], waive=waive)
        kept = self._vault.read(self.entry)
        sealed = Waiting(f"seal-{self.entry}", kept.content.item, MEDIA_TYPES[".sealed"], ())
        index = self._enter("secret", lambda: client.submit_packed(sealed, wait=True))
        self._enter("plan", lambda: client.submit([plan], wait=True, waive=waive)[0])
        bundle = prove(index)
        check_openings(bundle, kept.openings(None))
        commitment = {SEALED: read_sealed_leaf(entry_bundle(bundle).entry).commitment}
        announcement = WatermarkCommitment(
            secret=Commitment(digest=commitment),
            plan=Resource(digest={STATEMENT: statement_id(plan)}),
            institute=self._state.wanted.institute,
            use=self._state.wanted.use,
        ).statement(Subject("secret", commitment))
        index = self._enter(_ANNOUNCEMENT, lambda: client.submit([announcement], wait=True, waive=waive)[0])
        announced = read_announcement(prove(index), policy)
        if announced.id != statement_id(announcement):
            refuse("COINS-14", f"the node reported the announcement at log index {index}, which has another one")
        return announced

    def make_key(
        self, client: Client, policy: Policy, announced: Announcement, drawn: BeaconSearch | None
    ) -> ServingKey:
        """Derive the key, including the institute's beacon value unless ``drawn`` is None.

        Raises:
            ProtocolError: COINS-07 if the value is not the first after the announcement; or if a proof does not verify.
        """
        random = b""
        if drawn is not None:
            assert drawn.first is not None, "the caller must have waited for the beacon value"
            if drawn.before is None:
                raise _unusable_beacon(announced, f"the beacon value in log entry {drawn.first} has no predecessor")
            try:
                bundles = _fetch(client, drawn.first), _fetch(client, drawn.before)
                random = read_beacon_value(announced, *bundles, policy)
            except ProtocolError as error:
                if error.code != "COINS-07":
                    raise
                raise _unusable_beacon(announced, error.fact) from error
        kept = self._vault.read(self.entry).statement
        assert kept is not None, "the vault keeps the secret's complete attestation"
        secret = base64.b64decode(WatermarkSecret.read(kept).secret)
        layers = WatermarkPlan.read(from_json(self._state.plan)).layers
        purpose, key = self._state.wanted, derive_key(secret, announced.root, random)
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

    def _keep(self, state: _State) -> None:
        write_private(self._path, json.dumps(asdict(state), indent=1).encode(), replace=True)
        self._state = state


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


def _fetch(client: Client, index: int) -> bytes:
    return client.fetch(f"/v1/bundles/{index}?version=2")


def _read_state(path: Path) -> _State | None:
    data = read_private(path, _STATE_BYTES_MAX)
    if data is None:
        return None
    try:
        fields: dict[str, Any] = json.loads(data)
        fields |= {"wanted": KeyPurpose(**fields["wanted"])}
        return _State(**fields)
    except (ValueError, TypeError, LookupError) as error:
        step = "restore it from a backup, or move it away: the same command then creates a new secret"
        raise OperatingError("SEAL-23", f"{path} is damaged", step) from error
