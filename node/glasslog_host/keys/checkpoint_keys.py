"""Create a validator's log key and cosigning keys in a PKCS#11 token (threat-model.md, T6).

No file stands for such a key. The membership has its public half, by which a node finds it in the token.
"""

from __future__ import annotations

import secrets
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog_host.errors import refuse
from glasslog_host.keys.governance_key import open_token
from glasslog_host.keys.key_files import Purpose
from glasslog_host.keys.pkcs11_uri import TokenUri

if TYPE_CHECKING:
    from glasslog_host.keys.pkcs11_keys import Token, TokenKey

CHECKPOINT_KEYS = (Purpose.LOG, Purpose.COSIGN_ED25519, Purpose.COSIGN_MLDSA44)
MLDSA_FILE_COST = (
    "glasslog needs both cosignatures, so a copy of that file is not enough to cosign as this validator, but its "
    "protection against quantum computers rests on the file"
)


def parse_token_uri(text: str) -> TokenUri:
    """Parse the URI of a token for checkpoint keys. Its paths become absolute, because a node runs elsewhere.

    Raises:
        OperatingError: PKCS11-01.
    """
    uri = TokenUri.parse(text)
    attributes = dict(uri.attributes)
    if named := sorted(attributes.keys() & {"object", "id", "x-approvals"}):
        fact = "the URI for checkpoint keys selects only a token, in which glasslog names the keys"
        refuse("PKCS11-01", fact, f"remove {' and '.join(named)} from the URI")
    if (pin := uri.path("pin-source")) is not None:
        attributes["pin-source"] = bytes(pin.absolute())
    if b"/" in attributes["module-path"]:  # the system searches for a bare name
        attributes["module-path"] = bytes(Path(uri.path("module-path") or "").absolute())
    return TokenUri(attributes, "--checkpoint-keys")


@dataclass(slots=True)
class NewTokenKeys:
    """The token that gets a validator's new checkpoint keys.

    Attributes:
        token: The open token.
        suffix: The end of their labels. It is random by default, so that two logs never share a key.
        announced: The public keys on a newcomer's card, which exist already.
        taken: The purposes for which ``take`` has returned a key.
    """

    token: Token
    suffix: str = field(default_factory=lambda: secrets.token_hex(4))
    announced: Mapping[Purpose, bytes | None] = field(default_factory=dict[Purpose, bytes | None])
    taken: list[Purpose] = field(default_factory=list[Purpose])

    def take(self, purpose: Purpose, owner: str) -> TokenKey | None:
        """Return the new key, creating it if necessary; None if it belongs in a file. Raises PKCS11-nn."""
        if purpose not in CHECKPOINT_KEYS:
            return None
        is_mldsa = purpose is Purpose.COSIGN_MLDSA44
        if is_mldsa and not self.token.has_mldsa():
            return None
        if (public := self.announced.get(purpose)) is None:
            key = self.token.take_labelled(owner, f"{owner} {purpose.value} {self.suffix}", is_mldsa=is_mldsa)
        else:
            key = self.token.require_key(owner, public)
        self.taken.append(purpose)
        return key

    def describe(self) -> list[str]:
        """Return the lines that say which keys are in the token, and what it costs if one cannot be."""
        if not self.taken:
            return []
        lines = [f"{self.token.uri}: the keys {', '.join(purpose.value for purpose in self.taken)}, in {self.token}"]
        if not self.token.has_mldsa():
            lines.append(f"  It has no ML-DSA, so the key cosign-mldsa44 is a file: {MLDSA_FILE_COST}.")
        return lines


@contextmanager
def open_for_new_keys(uri: TokenUri | None) -> Generator[NewTokenKeys | None]:
    """Yield the token for new checkpoint keys, or None if they go into files. Raises as ``open_token``."""
    if uri is None:
        yield None
        return
    with open_token(uri) as token:
        yield NewTokenKeys(token)
