"""The URI of a key in a PKCS#11 token, such as a smart card or an HSM (RFC 7512).

    pkcs11:token=safe;object=governance?module-path=/usr/lib/softhsm/libsofthsm2.so

Before the question mark stands which token and which key, behind it how they are reached.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from glasslog_host.errors import refuse

OF_TOKEN = ("token", "manufacturer", "model", "serial")
_PATH = (*OF_TOKEN, "object", "id", "type")  # a key's two halves are both needed, whichever `type` names
_QUERY = ("module-path", "pin-source", "x-approvals")
_SCHEME = "pkcs11:"
_MEANT = re.compile(r"^\W*pkcs#?11:|\b(?:token|object|module-path|pin-value)=", re.IGNORECASE)
_FILE = re.compile(r"^file:(?://(?=/))?")


def is_uri(text: str) -> bool:
    """Say whether a text is meant as such a URI. One with a slip must not become the name of a folder with a key."""
    return _MEANT.search(text) is not None


@dataclass(frozen=True, slots=True)
class TokenUri:
    """A URI's attributes by their names. None of them is a PIN, so it can be printed."""

    attributes: Mapping[str, bytes]

    @classmethod
    def parse(cls, text: str) -> TokenUri:
        """Read a URI. A refusal repeats no value of it: any may be a PIN.

        Raises:
            OperatingError: PKCS11-01.
        """
        if "pin-value" in text.lower():
            step = "leave it out, and type the PIN or name its file with pin-source=FILE; change a PIN that stood here"
            refuse(
                "PKCS11-01", "pin-value shows the PIN to everybody on this machine, and to the shell's history", step
            )
        if not text.lower().startswith(_SCHEME):
            refuse("PKCS11-01", f"the URI does not begin with {_SCHEME}")
        path, _, query = text[len(_SCHEME) :].partition("?")
        uri = cls(_read_part(path, ";", _PATH, "before") | _read_part(query, "&", _QUERY, "behind"))
        if "module-path" not in uri.attributes:
            refuse("PKCS11-01", "the URI names no module-path, or the shell cut it off at a semicolon")
        return uri

    def __str__(self) -> str:
        parts = [
            sign.join(f"{name}={_spell(name, self.attributes[name])}" for name in names if name in self.attributes)
            for sign, names in ((";", _PATH), ("&", _QUERY))
        ]
        return _SCHEME + "?".join(parts)

    def text(self, name: str) -> str | None:
        """Return an attribute that is a text."""
        return self.attributes[name].decode() if name in self.attributes else None

    def path(self, name: str) -> Path | None:
        """Return an attribute that names a file or folder, with or without ``file:``."""
        text = self.text(name)
        return None if text is None else Path(_FILE.sub("", text))

    def option(self, changes: Mapping[str, str | bytes | None]) -> str:
        """Return ``--governance`` as it is typed, with these attributes for its own; None leaves one out."""
        changed = {**self.attributes, **changes}
        kept = {name: value.encode() if isinstance(value, str) else value for name, value in changed.items() if value}
        return shlex.join(["--governance", str(TokenUri(kept))])


def _read_part(text: str, sign: str, known: Collection[str], where: str) -> dict[str, bytes]:
    found = dict[str, bytes]()
    for name, _, spelled in (part.partition("=") for part in text.split(sign) if part):
        if name not in known:
            what = name if spelled and re.fullmatch(r"[a-z-]{1,24}", name) else "something"
            refuse("PKCS11-01", f"{what} stands {where} the URI's question mark, where only {', '.join(known)} can")
        if name in found or not spelled:
            refuse("PKCS11-01", f"{name} stands twice in the URI, or is empty")
        if "=" in spelled:  # which is how a wrong sign between two attributes shows
            refuse(
                "PKCS11-01", f"{name} runs into the next attribute: ; parts them before the question mark, & behind it"
            )
        found[name] = value = unquote_to_bytes(spelled.encode(errors="surrogateescape"))
        if name != "id" and (b"\0" in value or value.decode(errors="ignore").encode() != value):
            refuse("PKCS11-01", f"{name} in the URI is no text in UTF-8")
    return found


def _spell(name: str, value: bytes) -> str:
    return "".join(f"%{byte:02X}" for byte in value) if name == "id" else quote(value, safe="/:")
