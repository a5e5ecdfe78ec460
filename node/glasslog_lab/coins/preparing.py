"""Preparing: a plan and a secret fixed in the log, and the key that comes of them (specs/coins.md, B2 to B5).

``VAULT/coins/NAME.json`` says how far it came, so that the same words go on from there and enter nothing twice. What
is secret stands in the vault's own entry alone.
"""

from __future__ import annotations

import base64
import json
import secrets
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass, field, replace
from hashlib import sha256
from pathlib import Path
from typing import Any, Self

from glasslog.bundle.disclosure import check_openings
from glasslog.bundle.form import Bundle
from glasslog.detection.announced import Announced, read_announced, read_drawn
from glasslog.detection.coins import derive_key
from glasslog.entry import SealedEntry, decode_leaf
from glasslog.errors import ProtocolError
from glasslog.policy import Policy
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.coins import Coins, CoinsPlan, CoinsSecret
from glasslog.predicates.values import SEALED, STATEMENT, TENSORS, Commitment, Resource
from glasslog.statement import from_json, to_json
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import make_private_folder, write_private
from glasslog_lab.client import Client, Receipt
from glasslog_lab.coins.beacons import Drawn
from glasslog_lab.coins.key import ServingKey, Use
from glasslog_lab.coins.plan import Plan
from glasslog_lab.coins.stating import list_differences, state_plan
from glasslog_lab.sealing.vault import Vault, read_private
from glasslog_lab.spool import MEDIA_TYPES, Waiting

_STATE_BYTES_MAX = 1 << 20
_FIRST_PAUSE, _LONGEST_PAUSE = 0.5, 15.0  # seconds between two looks at the log


@dataclass(frozen=True, slots=True)
class Wanted:
    """What a secret is for: the words that say which one is meant when a command is given again."""

    model: str
    use: Use
    institute: str | None
    group: str | None


@dataclass(frozen=True, slots=True)
class _State:
    """How far it came: the plan's statement, the vault's ID of the secret, log indices of what is published."""

    wanted: Wanted
    plan: str
    entry: str
    places: dict[str, int] = field(default_factory=dict[str, int])
    finished: bool = False


class Preparation:
    """One secret on its way into the log, and then to its key."""

    def __init__(self, vault: Vault, path: Path, state: _State) -> None:
        self._vault, self._path, self._state = vault, path, state

    @classmethod
    def begin(cls, vault: Vault, wanted: Wanted, plan: Plan, *, anew: bool = False) -> Self:
        """Return the secret that these words began before, or seal a new one where there is none (specs/coins.md, B3).

        ``anew`` begins another where the last one has its key already.

        Raises:
            OperatingError: COINS-20, it was begun with another plan; COINS-10, the plan cannot be stated; SEAL-nn.
        """
        folder = vault.path / "coins"
        make_private_folder(folder)
        name, number = sha256(json.dumps(asdict(wanted)).encode()).hexdigest()[:16], 1
        found = None
        while (read := _read_state(folder / f"{name}-{number}.json")) is not None:
            found, number = read, number + 1
        if found is not None:
            differences = list_differences(plan, CoinsPlan.read(from_json(found.plan)))
            if not differences and not (anew and found.finished):
                return cls(vault, folder / f"{name}-{number - 1}.json", found)
            if not anew:
                refuse("COINS-20", f"the secret for these words was begun with another plan: {', '.join(differences)}")
        try:
            stated = to_json(state_plan(plan, bytes.fromhex(wanted.model)))
        except ProtocolError as error:
            raise OperatingError("COINS-10", f"{plan.folder} cannot be stated: {error.fact}") from error
        said = CoinsSecret(secret=base64.b64encode(secrets.token_bytes(32)).decode(), group=wanted.group)
        entry, _ = vault.keep(said.statement(Subject("model", {TENSORS: bytes.fromhex(wanted.model)})), whole=True)
        made = cls(vault, folder / f"{name}-{number}.json", _State(wanted, stated, entry))
        made._keep(made._state)
        return made

    @property
    def entry(self) -> str:
        """The secret's ID in the vault."""
        return self._state.entry

    @property
    def finished(self) -> bool:
        """Whether its key was made before."""
        return self._state.finished

    @property
    def announced(self) -> bool:
        """Whether the log has its ``coins`` statement."""
        return "coins" in self._state.places

    def announce(self, client: Client, policy: Policy, waive: list[str] | None = None) -> Announced:
        """Enter the plan, the sealed secret and the ``coins`` statement, as far as the log lacks them.

        Raises:
            OperatingError: the node refuses one or does not answer; SEAL-nn, the vault cannot open the secret.
            ProtocolError: what the node proves does not verify.
        """
        plan = from_json(self._state.plan)
        if not self._state.places:  # both on their way at once: each takes seconds to be published
            client.submit([plan], waive=waive)
        kept = self._vault.read(self.entry)
        sealed = Waiting(f"seal-{self.entry}", kept.content.item, MEDIA_TYPES[".sealed"], ())
        index = self._enter("secret", lambda: client.submit_packed(sealed, wait=True))
        self._enter("plan", lambda: client.submit([plan], wait=True, waive=waive)[0])
        bundle = _fetch(client, index)
        check_openings(bundle, kept.openings(None))
        leaf = decode_leaf(Bundle.decode(bundle).entry)
        assert isinstance(leaf, SealedEntry), "or nothing would open it"
        commitment = {SEALED: leaf.commitment}
        said = Coins(
            secret=Commitment(digest=commitment),
            plan=Resource(digest={STATEMENT: statement_id(plan)}),
            institute=self._state.wanted.institute,
            use=self._state.wanted.use,
        ).statement(Subject("secret", commitment))
        index = self._enter("coins", lambda: client.submit([said], wait=True, waive=waive)[0])
        return read_announced(_fetch(client, index), policy)

    def make_key(self, client: Client, policy: Policy, announced: Announced, drawn: Drawn | None) -> ServingKey:
        """Return the key, with what an institute drew, or without.

        Raises:
            ProtocolError: COINS-07, these are not its first bytes after the secret; what is proved does not verify.
        """
        random = b""
        if drawn is not None:
            assert drawn.first is not None, "waited for"
            if drawn.before is None:
                raise _break_off(announced, f"leaf {drawn.first} follows no other random bytes")
            try:
                bundles = _fetch(client, drawn.first), _fetch(client, drawn.before)
                random = read_drawn(announced, *bundles, policy)
            except ProtocolError as error:
                if error.code != "COINS-07":
                    raise
                raise _break_off(announced, error.fact) from error
        kept = self._vault.read(self.entry).statement
        assert kept is not None, "a secret is sealed whole, from its statement"
        secret = base64.b64decode(CoinsSecret.read(kept).secret)
        layers = CoinsPlan.read(from_json(self._state.plan)).layers
        wanted, key = self._state.wanted, derive_key(secret, announced.root, random)
        return ServingKey(key, announced.id, wanted.use, layers, wanted.group, wanted.institute)

    def finish(self) -> None:
        """Keep that the key was written."""
        self._keep(replace(self._state, finished=True))

    def _enter(self, name: str, submit: Callable[[], Receipt]) -> int:
        """Return the log index of what was entered, now or before."""
        if name not in self._state.places:
            index = submit().index(0)
            assert index is not None, "what is published has a place"
            self._keep(replace(self._state, places={**self._state.places, name: index}))
        return self._state.places[name]

    def _keep(self, state: _State) -> None:
        write_private(self._path, json.dumps(asdict(state), indent=1).encode(), replace=True)
        self._state = state


def await_drawn(
    look: Callable[[], Drawn],
    tell: Callable[[Drawn], None],
    *,
    sleep: Callable[[float], None] = time.sleep,
) -> Drawn:
    """Return an institute's random bytes once the first are there that count; say that they are waited for.

    That is said again after bytes that do not count. A log that cannot be read for a while is asked again.
    """
    pause = _FIRST_PAUSE
    told: Drawn | None = None
    while True:
        try:
            found = look()
        except OperatingError as error:
            if told is None or not error.code.startswith("SOURCE-"):
                raise
        else:
            if found.first is not None:
                return found
            if found != told:
                tell(found)
            told = found
        sleep(pause)
        pause = min(2 * pause, _LONGEST_PAUSE)


def _break_off(announced: Announced, fact: str) -> OperatingError:
    """Return the error for an institute whose bytes make no key."""
    step = f"begin another secret with another institute, and tell {announced.coins.institute}"
    return OperatingError("COINS-07", f"{fact}, so nobody could verify the key", step)


def _fetch(client: Client, index: int) -> bytes:
    return client.fetch(f"/v1/bundles/{index}?version=2")


def _read_state(path: Path) -> _State | None:
    data = read_private(path, _STATE_BYTES_MAX)
    if data is None:
        return None
    try:
        said: dict[str, Any] = json.loads(data)
        said |= {"wanted": Wanted(**said["wanted"])}
        return _State(**said)
    except (ValueError, TypeError, LookupError) as error:
        step = "restore it from a copy, or move it away: the same words then begin another secret"
        raise OperatingError("SEAL-23", f"{path} is damaged", step) from error
