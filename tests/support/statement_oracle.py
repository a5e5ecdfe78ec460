"""A plain validator of statements, written from log.md (L2, L4) without cbor2, to compare the real one with."""

import re

from glasslog.encoding import codec
from glasslog.errors import DecodeError


def read_plainly(data, rules):
    """Return the statement that the bytes encode, or None if they are invalid under the rules."""
    try:
        value = codec.decode(data, size_max=60_000, text_keys_only=True, depth_max=15)
    except DecodeError:
        return None
    return value if _is_statement(value, rules) and _has_right_strings(value, None) else None


def _is_statement(value, rules):
    if not isinstance(value, dict) or value.get("_type") != "https://in-toto.io/Statement/v1":
        return False
    if rules.version == 1 and set(value) - {"_type", "subject", "predicateType", "predicate"}:
        return False
    uri, subjects = value.get("predicateType"), value.get("subject")
    return (
        isinstance(uri, str)
        and re.fullmatch(r"[A-Za-z][A-Za-z0-9+.-]*:[!-~]+", uri) is not None
        and isinstance(value.get("predicate", {}), dict)
        and isinstance(subjects, list)
        and 1 <= len(subjects) <= 64
        and all(_is_subject(subject, rules) for subject in subjects)
    )


def _is_subject(subject, rules):
    if not isinstance(subject, dict):
        return False
    name, digests = subject.get("name", ""), subject.get("digest")
    if not isinstance(name, str) or (rules.version == 1 and not name):
        return False
    if not isinstance(digests, dict) or not digests or "" in digests:
        return False
    return all(isinstance(digest, str | bytes) and len(digest) > 0 for digest in digests.values())


def _has_right_strings(value, field):
    """Return whether a value, which is in a field of this name, has bytes exactly where digests are hexadecimal."""
    if isinstance(value, list):
        return all(_has_right_strings(item, None) for item in value)
    if isinstance(value, dict):
        return all(
            _is_right_digest(item)
            if field == "digest" and isinstance(item, str | bytes)
            else _has_right_strings(item, name)
            for name, item in value.items()
        )
    return not isinstance(value, bytes)


def _is_right_digest(digest):
    if isinstance(digest, bytes):
        return len(digest) > 0
    is_hexadecimal = len(digest) > 0 and len(digest) % 2 == 0 and set(digest) <= set("0123456789abcdef")
    return not is_hexadecimal
