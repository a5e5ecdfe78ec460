"""Scan all field names and texts of a value for keys, tokens, passwords and telephone numbers (V15).

JSON, base64 and percent-encoding inside a text are decoded and scanned for credentials too, to a depth of three.
"""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Iterator, Mapping
from contextlib import suppress
from hashlib import sha256
from typing import Any, cast

from glasslog.gate.credential_patterns import Credential, Role, may_hold_secret, names_secret, redact
from glasslog.gate.rejections_and_waivers import Place
from glasslog.gate.telephone_numbers import is_telephone_number, list_candidates, names_telephone
from glasslog.limits import CBOR_DEPTH_MAX

_DEPTH_MAX = 3
_NAME_SEARCHED_MAX = 300  # a longer name is not shown: searching it for each finding below it would take quadratic time
_STEP_CHARACTERS_MAX = 60
_BASE64 = re.compile(r"[A-Za-z0-9+/_-]{24,}={0,2}")
_URL_SAFE = str.maketrans("-_", "+/")
_PERCENT = re.compile("%([0-9A-Fa-f]{2})")
_TEXT = re.compile(rb"[\t\n\r\x20-\x7e\x80-\xff]+")
# PKCS #8, RFC 5915 and RFC 8017: a sequence that begins with a version is a private key, without one a public one.
_DER_KEY = re.compile(
    rb"\x30(?:[\x00-\x7f]|\x81.|\x82..)\x02\x01(?:[\x00\x01]\x30[\x03-\x20]\x06|\x01\x04[\x10-\x50]|\x00\x02\x82)",
    re.DOTALL,
)
_TITLES = ("name", "key", "Name", "Key")  # {"name": "HF_TOKEN", "value": "..."}
_VALUE_NAMES = frozenset(("value", "Value"))  # the fields that a title names
_JWK_SECRETS = ("d", "k")  # RFC 7518, 6.2.2 to 6.4.1
_TEXTLESS = frozenset((int, float, bool, bytes, type(None)))
_NO_ROLES: Mapping[object, Role | None] = {}
_HARMLESS_SIZE_MAX, _ENTRY_SIZE = 2 << 20, 100  # a size counts characters, and a fixed amount for each object


class _Harmless:
    """The field names and texts in which the scan has recently found no secret, so that it need not search them again.

    ``roles`` has the kind of secret that each name suggests, by its parent's name. ``texts`` has each text, in a pair
    with its role if it has one. Both are emptied when they get too large. Any thread may use them.
    """

    def __init__(self) -> None:
        self.roles: dict[str, dict[object, Role | None]] = {}
        self.texts: set[str | tuple[str, Role]] = set()
        self._size = 0

    def add_name(self, name: str, parent: str, role: Role | None) -> None:
        self._make_room(len(name) + len(parent) + _ENTRY_SIZE)
        self.roles.setdefault(parent, {})[name] = role

    def add_text(self, text: str, role: Role | None) -> None:
        self._make_room(len(text))
        self.texts.add(text if role is None else (text, role))

    def _make_room(self, size: int) -> None:
        if self._size > _HARMLESS_SIZE_MAX:
            self.roles.clear()
            self.texts.clear()
            self._size = 0
        self._size += size + _ENTRY_SIZE


_HARMLESS = _Harmless()


def search(value: object, place: Place = (), *, is_public: bool = False) -> Iterator[tuple[Place, Credential]]:
    """Return every suspected key, token or password in a value, with its path.

    If the value ``is_public``, as an attestation is and a replay kit is not, telephone numbers are reported too.
    """
    scan = _Scan(place, _DEPTH_MAX, is_public=is_public)
    scan.search(value, "", None)
    return iter(scan.found)


def search_text(text: str, role: Role | None = None) -> Credential | None:
    """Return the first suspected key, token or password in a text; ``role`` is the kind that its context suggests."""
    return next(iter(_search_text(text, role, _DEPTH_MAX)), None)


class _Scan:
    """A scan of one value, which adds its secrets to ``found``. Encoded texts are decoded ``depth`` more times."""

    __slots__ = ("_depth", "_is_public", "_path", "found")

    def __init__(self, place: Place, depth: int, *, is_public: bool = False) -> None:
        self.found: list[tuple[Place, Credential]] = []
        self._path = [*place]  # of the current value; a tuple for each value would double the time
        self._depth = depth
        self._is_public = is_public

    def search(self, value: object, name: str, role: Role | None) -> None:
        """Scan the value of the field ``name``; ``role`` is the kind of secret that the name suggests."""
        if isinstance(value, str):
            self._search_text(value, role)
        elif isinstance(value, list):
            self._search_items(cast("list[object]", value), name, role)
        elif isinstance(value, dict | Mapping):  # the abstract class alone is slow
            self._search_fields(cast("Mapping[object, object]", value), name)

    def _search_text(self, text: str, role: Role | None) -> None:
        if (text if role is None else (text, role)) in _HARMLESS.texts:
            return
        candidates = list_candidates(text, is_labelled=role == "telephone")
        if role is None and not candidates and not may_hold_secret(text):
            return  # these tests cost less than remembering the text
        if self._judge(text, role, candidates):
            _HARMLESS.add_text(text, role)

    def _judge(self, text: str, role: Role | None, candidates: list[str]) -> bool:
        """Add the findings in a text, and return whether every other scan would find it harmless too."""
        credentials = _search_text(text, role, self._depth)
        if candidates and self._is_public and any(map(is_telephone_number, candidates)):
            credentials.append(Credential("a telephone number"))  # last, so that the others keep their waivers
        if credentials:
            self._add(credentials, text)
            return False
        return self._depth == _DEPTH_MAX and (self._is_public or not candidates)

    def _search_items(self, items: list[Any], name: str, role: Role | None) -> None:
        path = self._path
        if len(path) > CBOR_DEPTH_MAX:
            return  # only JSON inside a text is nested deeper, and that was searched as a text
        path.append(0)
        for index, item in enumerate(items):
            path[-1] = index
            if type(item) is dict:  # its own names decide the roles
                self._search_fields(item, name)
            elif type(item) not in _TEXTLESS:
                self.search(item, name, role or _find_argument_role(items, index))
        path.pop()

    def _search_fields(self, fields: Mapping[Any, Any], parent: str) -> None:
        path = self._path
        if len(path) > CBOR_DEPTH_MAX:
            return
        path.append("")
        roles = _HARMLESS.roles.get(parent, _NO_ROLES)  # this table only grows, whatever other threads do
        for name in fields:  # faster than ``items`` for the small maps that most are
            value = fields[name]
            if name in roles:
                role = roles[name]
                path[-1] = title = name
            else:
                title, role = self._read_name(fields, str(name), parent)
                if name in _JWK_SECRETS and "kty" in fields and isinstance(value, str) and value:
                    self._add([Credential("a private key")], value)
                    continue

            # The commonest kinds are handled here, because a call for each would double the time.
            kind = type(value)
            if kind is str:
                if role is not None or value not in _HARMLESS.texts:
                    self._search_text(value, role)
            elif kind is dict:
                self._search_fields(value, title)
            elif kind not in _TEXTLESS:
                self.search(value, title, role)
        path.pop()

    def _read_name(self, fields: Mapping[Any, Any], name: str, parent: str) -> tuple[str, Role | None]:
        """Move to a field and scan its name. Return what names its value, and the role that this suggests."""
        self._path[-1] = name
        is_harmless = self._judge(name, None, list_candidates(name))
        if name in _VALUE_NAMES:
            stated = next((fields[key] for key in _TITLES if key in fields), None)
            title = stated if isinstance(stated, str) else name
            return title, _find_field_role(title, parent)
        role = _find_field_role(name, parent)
        if is_harmless and name not in _JWK_SECRETS:  # those depend on their map
            _HARMLESS.add_name(name, parent, role)
        return name, role

    def _add(self, credentials: list[Credential], text: str) -> None:
        """Bind each suspected secret to the whole text that contains it, so that its waiver covers no other text."""
        place, digest = tuple(self._path), sha256(text.encode(errors="surrogatepass")).hexdigest()
        for number, credential in enumerate(credentials):
            self.found.append((place, credential._replace(identity=f"{digest}/{number}")))


def _find_field_role(name: str, parent: str) -> Role | None:
    role = names_secret(name, parent)
    if role is None and names_telephone(name):
        return "telephone"
    return role


def _find_argument_role(items: list[object], index: int) -> Role | None:
    """Return the kind of secret that preceding items suggest for a list item: ``--token X``, ``wandb login X``."""
    before, item = items[index - 1] if index else None, items[index]
    if not isinstance(before, str) or "=" in before or (isinstance(item, str) and item.startswith("--")):
        return None
    if items[:2] == ["wandb", "login"]:
        return "token"
    if before.startswith("--"):
        return names_secret(before)
    if before == "login" and index > 1 and isinstance(program := items[index - 2], str):
        return names_secret(f"{program} login")
    role = None if " " in before else names_secret(before)
    return "token" if role in ("password", "secret") else role  # it may as well be a list of words


def _search_text(text: str, role: Role | None, depth: int) -> list[Credential]:
    if role is None and not may_hold_secret(text):
        return []
    rest, found = redact(text, role)
    return [*found, *_search_inside(rest, depth - 1)] if depth else found


def _search_inside(text: str, depth: int) -> list[Credential]:
    if text.lstrip()[:1] in ("{", "[", '"'):
        with suppress(ValueError, RecursionError):
            scan = _Scan((), depth)
            scan.search(json.loads(text), "", None)
            return [credential for _, credential in scan.found]
    if "%" in text and (plain := _PERCENT.sub(lambda match: chr(int(match[1], 16)), text)) != text:
        return _search_text(plain, None, depth)
    return [found for encoded in _BASE64.findall(text) for found in _search_base64(encoded, depth)]


def _search_base64(text: str, depth: int) -> list[Credential]:
    plain = text.rstrip("=").translate(_URL_SAFE)
    try:
        data = b64decode(plain + "=" * (-len(plain) % 4))
    except ValueError:
        return []
    if _DER_KEY.match(data):
        return [Credential("a private key")]
    return _search_text(data.decode(), None, depth) if is_text(data) else []


def is_text(data: bytes) -> bool:
    """Return whether bytes are UTF-8 without control characters other than tabs and line breaks."""
    if _TEXT.fullmatch(data) is None:
        return False
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return True


def format_path(place: Place) -> str:
    """Format a path like ``predicate.files[2].name``, hiding any field name that looks like a secret."""
    return "".join(f"[{step}]" if isinstance(step, int) else f".{format_field_name(step)}" for step in place).lstrip(
        "."
    )


def format_field_name(name: str) -> str:
    """Format a field name for one line: truncated if it is long, hidden if it looks like a secret."""
    if len(name) > _NAME_SEARCHED_MAX or any(search(name, is_public=True)):
        return "(a name that is not shown)"
    shown = name if name.isprintable() else ascii(name)[1:-1]
    return shown if len(shown) <= _STEP_CHARACTERS_MAX else f"{shown[:_STEP_CHARACTERS_MAX]}…"
