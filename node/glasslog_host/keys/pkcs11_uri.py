"""Parse and format the URI of a key in a PKCS#11 token, such as a smart card or an HSM (RFC 7512).

    pkcs11:token=safe;object=governance?module-path=/usr/lib/softhsm/libsofthsm2.so

The part before the question mark selects the token and key; the part after it says how to access them.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote, unquote_to_bytes

from glasslog_host.errors import refuse
from glasslog_host.shell_commands import join_words

OF_TOKEN = ("token", "manufacturer", "model", "serial")
_PATH = (*OF_TOKEN, "object", "id", "type")  # `type` is ignored, because both halves of a key are needed
_QUERY = ("module-path", "pin-source", "x-approvals")
_SCHEME = "pkcs11:"
_MEANT = re.compile(r"^\W*pkcs#?11:|\b(?:token|object|module-path|pin-value)=", re.IGNORECASE)
_FILE = re.compile(r"^file:(?://(?=/))?")


def is_uri(text: str) -> bool:
    """Return whether text looks like a PKCS#11 URI, even a mistyped one, which must not become a key folder."""
    return _MEANT.search(text) is not None


@dataclass(frozen=True, slots=True)
class TokenUri:
    """A PKCS#11 URI's attributes by name. It never contains a PIN, so it is safe to print.

    ``flag`` is the option that takes it.
    """

    attributes: Mapping[str, bytes]
    flag: str = "--governance"

    @classmethod
    def parse(cls, text: str) -> TokenUri:
        """Parse a URI. Errors never quote its values, since any of them might be a PIN.

        Raises:
            OperatingError: PKCS11-01.
        """
        if "pin-value" in text.lower():
            step = "remove pin-value, and type the PIN or use pin-source=FILE; change the PIN if it was exposed"
            refuse(
                "PKCS11-01", "pin-value exposes the PIN to all users of this machine and to the shell's history", step
            )
        if not text.lower().startswith(_SCHEME):
            refuse("PKCS11-01", f"the URI does not begin with {_SCHEME}")
        path, _, query = text[len(_SCHEME) :].partition("?")
        uri = cls(_read_part(path, ";", _PATH, "before") | _read_part(query, "&", _QUERY, "after"))
        if "module-path" not in uri.attributes:
            refuse("PKCS11-01", "the URI names no module-path, or the shell cut it off at a semicolon")
        return uri

    def __str__(self) -> str:
        parts = [
            sign.join(
                f"{name}={_percent_encode(name, self.attributes[name])}" for name in names if name in self.attributes
            )
            for sign, names in ((";", _PATH), ("&", _QUERY))
        ]
        return _SCHEME + "?".join(parts)

    def text(self, name: str) -> str | None:
        """Return an attribute as text, or None if it is absent."""
        return self.attributes[name].decode() if name in self.attributes else None

    def path(self, name: str) -> Path | None:
        """Return an attribute that names a file or folder, with or without ``file:``."""
        text = self.text(name)
        return None if text is None else Path(_FILE.sub("", text))

    def option(self, changes: Mapping[str, str | bytes | None]) -> str:
        """Return the shell-quoted option with these attributes changed; None removes one."""
        changed = {**self.attributes, **changes}
        kept = {name: value.encode() if isinstance(value, str) else value for name, value in changed.items() if value}
        return join_words([self.flag, str(TokenUri(kept))])


def _read_part(text: str, sign: str, known: Collection[str], where: str) -> dict[str, bytes]:
    found = dict[str, bytes]()
    for name, _, spelled in (part.partition("=") for part in text.split(sign) if part):
        if name not in known:
            what = name if spelled and re.fullmatch(r"[a-z-]{1,24}", name) else "something"
            refuse("PKCS11-01", f"{what} is not allowed {where} the URI's question mark, only {', '.join(known)}")
        if name in found or not spelled:
            refuse("PKCS11-01", f"{name} is repeated or empty in the URI")
        if "=" in spelled:  # the symptom of a wrong separator between attributes
            refuse(
                "PKCS11-01",
                f"{name} runs into the next attribute: separate them with ; before the question mark and & after it",
            )
        found[name] = value = unquote_to_bytes(spelled.encode(errors="surrogateescape"))
        if name != "id" and (b"\0" in value or value.decode(errors="ignore").encode() != value):
            refuse("PKCS11-01", f"{name} in the URI is not valid UTF-8 text")
    return found


def _percent_encode(name: str, value: bytes) -> str:
    return "".join(f"%{byte:02X}" for byte in value) if name == "id" else quote(value, safe="/:")
