"""Count the index terms of an entry bundle's leaves (specs/protocol/search.md, J2).

A *term* is a truncated search key, its role, and the truncated key of the leaf's type. Neighbouring leaves repeat most
digests and words, so keys are cached, and a term is assembled only once for all leaves that have it.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from hashlib import sha256

from glasslog.encoding import codec
from glasslog.encoding.codec import Map
from glasslog.errors import MissingError
from glasslog.ledger.entry import ENDING_START, HEADER_START, SEALED_START, STATEMENT_START, DecodedEntry
from glasslog.ledger.stub import Stub, read_stub
from glasslog.search_index.search_keys import KEY_BYTES, TYPE_BYTES, Role, find_searchable, make_key
from glasslog.search_index.shards import POSTING_ENDS
from glasslog.search_index.text_cache import TextCache, WordCache

_ID, _SUBJECT = Role.ID, Role.SUBJECT  # looking up an enumeration's member is slow
_NO_TYPE = bytes(TYPE_BYTES)
_CLOSING = {HEADER_START: make_key(Role.CLOSING, b"header"), ENDING_START: make_key(Role.CLOSING, b"ending")}
_DIGEST_FIELD = codec.encode("digest")
_RUN_KEYS = 1 << 17  # far more than an ordinary entry bundle has
_AUTHOR_KEYS = TextCache[str, bytes](lambda author: make_key(Role.AUTHOR, author.encode()))
_TYPE_KEYS = TextCache[str, bytes](lambda kind: make_key(Role.TYPE, kind.encode()))
_WORD_KEYS = WordCache(lambda word: make_key(Role.WORD, word.encode()))


class TermCounter:
    """A counter of the leaves that have each term, for the leaves of one entry bundle."""

    def __init__(self) -> None:
        self._digest_keys: dict[bytes, bytes] = {}  # the same for a subject and a mention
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
                self._keys[_NO_TYPE][Role.ID].append(make_key(Role.ID, content))
        elif (stub := read_stub(leaf)) is not None:
            self._add_stub(stub)

    def _add_stub(self, stub: Stub) -> None:
        """Count the terms that a withheld entry had, so that the index stays the one that validators attested."""
        keys = [(term[:KEY_BYTES], term[KEY_BYTES]) for term in stub.list_terms()]
        type_key = next((key for key, role in keys if role == Role.TYPE), None)
        if type_key is None:
            raise MissingError(
                "SITE-04", "a withheld entry has too many search terms to keep, so no index can be built"
            )
        for key, role in keys:
            if role <= Role.TYPE:
                self._keys[type_key[:TYPE_BYTES]][role].append(key)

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
        word_keys = _WORD_KEYS.convert_words(names)
        type_key = _TYPE_KEYS[kind]

        # Keys are truncated, so different values can share one. The sets make a leaf count once for it.
        all_subjects, all_mentions, ids, words, authors, _, types, _ = self._keys[type_key[:TYPE_BYTES]]
        all_subjects += self._find_keys(subjects)
        all_mentions += self._find_keys(mentions)
        ids.append(make_key(_ID, sha256(encoded).digest()))
        words += word_keys
        authors.append(_AUTHOR_KEYS[author])
        types.append(type_key)

        # A member can put millions of keys into one bundle, and packed they take a tenth of the memory.
        self._size += len(word_keys) + len(subjects) + len(mentions)
        if self._size > _RUN_KEYS:
            self._pack_run()

    def _find_keys(self, digests: list[bytes]) -> set[bytes]:
        known = self._digest_keys
        keys: set[bytes] = set()
        for digest in digests:
            key = known.get(digest)
            if key is None:
                key = known[digest] = make_key(_SUBJECT, digest)
            keys.add(key)
        return keys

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
