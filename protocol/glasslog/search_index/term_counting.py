"""Count the index terms of an entry bundle's leaves (specs/protocol/search.md, J2).

A *term* is a truncated search key, its role, and the truncated key of the leaf's type. Neighbouring leaves repeat most
digests and words, so keys are cached, and a term is assembled only once for all leaves that have it.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable
from hashlib import sha256

from glasslog.encoding import codec
from glasslog.encoding.codec import Map
from glasslog.ledger.entry import ENDING_START, HEADER_START, SEALED_START, STATEMENT_START, DecodedEntry
from glasslog.search_index.search_keys import TYPE_BYTES, Role, find_searchable, list_words, make_key
from glasslog.search_index.shards import POSTING_ENDS

_NO_TYPE = bytes(TYPE_BYTES)
_CLOSING = {HEADER_START: make_key(Role.CLOSING, b"header"), ENDING_START: make_key(Role.CLOSING, b"ending")}
_DIGEST_FIELD = codec.encode("digest")
_RUN_KEYS = 1 << 17  # far more than an ordinary entry bundle has
_CACHED_TEXTS_MAX = 1 << 13
_CACHED_LENGTH_MAX = 64


class _TextCache[Result](dict[str, Result]):
    """A bounded cache of a function's results for short texts."""

    def __init__(self, compute: Callable[[str], Result]) -> None:
        super().__init__()
        self._compute = compute

    def __missing__(self, text: str) -> Result:
        result = self._compute(text)
        if len(text) <= _CACHED_LENGTH_MAX:
            if len(self) >= _CACHED_TEXTS_MAX:
                self.clear()
            self[text] = result
        return result


_AUTHOR_KEYS = _TextCache(lambda author: make_key(Role.AUTHOR, author.encode()))
_TYPE_KEYS = _TextCache(lambda kind: make_key(Role.TYPE, kind.encode()))
_WORD_KEYS = _TextCache(lambda word: make_key(Role.WORD, word.encode()))
_NAME_KEYS = _TextCache(lambda name: [_WORD_KEYS[word] for word in list_words(name)])


class _DigestKeys(dict[bytes, bytes]):
    """A cache of digests' search keys, which are the same for a subject, a mention and an id."""

    def __missing__(self, digest: bytes) -> bytes:
        key = make_key(Role.SUBJECT, digest)
        self[digest] = key
        return key


class TermCounter:
    """A counter of the leaves that have each term, for the leaves of one entry bundle."""

    def __init__(self) -> None:
        self._digest_keys = _DigestKeys()
        # By type and then by role: each key, once for every leaf that has it.
        self._keys = defaultdict[bytes, list[list[bytes]]](lambda: [[] for _ in Role])
        self._size = 0
        self._runs: list[bytes] = []

    def add(self, leaf: bytes, entry: DecodedEntry | None) -> None:
        """Count a leaf, given the result of ``read_entry``."""
        start = leaf[:2]
        if start in _CLOSING:
            self._keys[_NO_TYPE][Role.CLOSING].append(_CLOSING[start])
        elif entry is not None:
            author, content, at = entry
            if start == STATEMENT_START and isinstance(content, dict):
                self._add_statement(author, content, leaf[at:])
            elif start == SEALED_START and isinstance(content, bytes):
                self._keys[_NO_TYPE][Role.SEALER].append(_AUTHOR_KEYS[author])
                self._keys[_NO_TYPE][Role.ID].append(self._digest_keys[content])

    def finish(self) -> list[bytes]:
        """Return the postings, as sorted runs. They are the same in a small and a large range."""
        self._pack_run()
        return self._runs

    def _add_statement(self, author: str, statement: Map, encoded: bytes) -> None:
        kind = statement.get("predicateType")
        if not isinstance(kind, str):
            return
        # A decoded leaf is canonical CBOR, so each field named `digest` has these bytes.
        names, subjects, mentions = find_searchable(statement, encoded.count(_DIGEST_FIELD))
        # A space separates words, and the parts between spaces recur more often than complete names.
        name_parts = " ".join(names).split(" ")
        word_keys = set[bytes]().union(*map(_NAME_KEYS.__getitem__, name_parts))
        key_of_digest = self._digest_keys.__getitem__
        type_key = _TYPE_KEYS[kind]

        # Keys are truncated, so different values can share one. The sets make a leaf count once for it.
        by_role = self._keys[type_key[:TYPE_BYTES]]
        by_role[Role.SUBJECT] += set(map(key_of_digest, subjects))
        by_role[Role.MENTION] += set(map(key_of_digest, mentions))
        by_role[Role.ID].append(key_of_digest(sha256(encoded).digest()))
        by_role[Role.WORD] += word_keys
        by_role[Role.AUTHOR].append(_AUTHOR_KEYS[author])
        by_role[Role.TYPE].append(type_key)

        # A member can put millions of keys into one bundle, and packed they take a tenth of the memory.
        self._size += len(word_keys) + len(subjects) + len(mentions)
        if self._size > _RUN_KEYS:
            self._pack_run()

    def _pack_run(self) -> None:
        postings: list[bytes] = []
        for type_tag, by_role in self._keys.items():
            for role, keys in enumerate(by_role):
                term_end = bytes([role]) + type_tag
                postings += [key + term_end + POSTING_ENDS[leaves - 1] for key, leaves in Counter(keys).items()]
        postings.sort()
        self._runs.append(b"".join(postings))
        self._keys.clear()
        self._digest_keys.clear()
        self._size = 0
