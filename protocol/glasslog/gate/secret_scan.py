"""Scan all field names and texts of a value for keys, tokens and passwords (V15).

JSON, base64 and percent-encoding inside a text are decoded and scanned too, to a depth of three.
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
from glasslog.limits import CBOR_DEPTH_MAX

type _Found = tuple[Place, Credential]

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
VALUE_NAMES = frozenset(("value", "Value"))  # the fields that a title names
_JWK_SECRETS = ("d", "k")  # RFC 7518, 6.2.2 to 6.4.1


def search(value: object, place: Place = ()) -> Iterator[tuple[Place, Credential]]:
    """Yield every suspected key, token or password in a value, with its path."""
    return _search(value, place, "", None, _DEPTH_MAX)


def search_text(text: str, role: Role | None = None) -> Credential | None:
    """Return the first suspected key, token or password in a text; ``role`` is the kind that its context suggests."""
    return next(iter(_search_text(text, role, _DEPTH_MAX)), None)


def _search(value: object, place: Place, name: str, role: Role | None, depth: int) -> Iterator[_Found]:
    """Scan the value of the field ``name`` for secrets; ``role`` is the kind of secret that the name suggests.

    Encoded texts are decoded ``depth`` more times.
    """
    if isinstance(value, str):
        yield from _identify(_search_text(value, role, depth), value, place)
    elif len(place) > CBOR_DEPTH_MAX:
        return  # only JSON inside a text is nested deeper, and that was searched as a text
    elif isinstance(value, Mapping):
        yield from _search_fields(cast("Mapping[object, object]", value), place, name, depth)
    elif isinstance(value, list):
        items = cast("list[object]", value)
        for index, item in enumerate(items):
            yield from _search(item, (*place, index), name, role or find_argument_role(items, index), depth)


def find_argument_role(items: list[object], index: int) -> Role | None:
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


def find_title(fields: Mapping[Any, object]) -> str | None:
    """Return the text that names a map's ``value`` field, if the map has such a text."""
    title = next((fields[key] for key in _TITLES if key in fields), None)
    return title if isinstance(title, str) else None


def is_jwk_secret(fields: Mapping[Any, object], name: str) -> bool:
    """Return whether a map is a JSON Web Key, and ``name`` is one of its private fields."""
    return name in _JWK_SECRETS and "kty" in fields


def _search_fields(fields: Mapping[object, object], place: Place, parent: str, depth: int) -> Iterator[_Found]:
    """Scan a map. ``structure_cache`` must give each field the same name and role as this function does."""
    title = find_title(fields)
    for key, value in fields.items():
        name = str(key)
        here = (*place, name)
        yield from _identify(_search_text(name, None, depth), name, here)
        if is_jwk_secret(fields, name) and isinstance(value, str) and value:
            yield from _identify([Credential("a private key")], value, here)
            continue
        name = title if title is not None and name in VALUE_NAMES else name
        yield from _search(value, here, name, names_secret(name, parent), depth)


def _identify(found: list[Credential], text: str, place: Place) -> Iterator[_Found]:
    """Bind each suspected secret to the whole text that contains it, so that its waiver covers no other text."""
    digest = sha256(text.encode(errors="surrogatepass")).hexdigest() if found else ""
    for number, credential in enumerate(found):
        yield place, credential._replace(identity=f"{digest}/{number}")


def _search_text(text: str, role: Role | None, depth: int) -> list[Credential]:
    if role is None and not may_hold_secret(text):
        return []
    rest, found = redact(text, role)
    return [*found, *_search_inside(rest, depth - 1)] if depth else found


def _search_inside(text: str, depth: int) -> list[Credential]:
    if text.lstrip()[:1] in ("{", "[", '"'):
        with suppress(ValueError, RecursionError):
            return [found for _, found in _search(json.loads(text), (), "", None, depth)]
    if "%" in text and (plain := _PERCENT.sub(lambda match: chr(int(match[1], 16)), text)) != text:
        return _search_text(plain, None, depth)
    return [found for match in _BASE64.finditer(text) for found in _search_base64(match[0], depth)]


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
    if len(name) > _NAME_SEARCHED_MAX or search_text(name) is not None:
        return "(a name that is not shown)"
    shown = name if name.isprintable() else ascii(name)[1:-1]
    return shown if len(shown) <= _STEP_CHARACTERS_MAX else f"{shown[:_STEP_CHARACTERS_MAX]}…"
