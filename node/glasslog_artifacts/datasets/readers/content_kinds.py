"""Classify records as text, media and so on, so that absence is claimed only where a match was possible (D29).

Only ``text`` and ``media`` are positively identified. Anything unrecognised is ``binary``.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Literal

from glasslog_artifacts.datasets.readers.magic_bytes import HEAD_BYTES, is_text
from glasslog_artifacts.datasets.record_digests import TEXT_BYTES_MAX, Meaning

type ContentKind = Literal["text", "media", "document", "structured", "tokens", "collection", "binary", "float32"]

SAMPLE_RECORDS = 64  # per file, whose lines or column values are assumed to be similar

_MEDIA = re.compile(
    rb"\x89PNG|\xff\xd8\xff|GIF8[79]a|RIFF....(?:WEBP|WAVE|AVI )|II\*\0|MM\0\*|BM....\0\0\0\0"
    rb"|\0\0\0\x0c(?:JXL|jP )|fLaC[\0\x80]|OggS\0|ID3[\x02-\x04]|\0...ftyp|\x1a\x45\xdf\xa3|.{128}DICM",
    re.DOTALL,
)
# PDF, RTF, Office, OpenDocument and EPUB, and text in UTF-16 or UTF-32, which has no normal form.
_DOCUMENT = re.compile(
    rb"%PDF-|\{\\rtf|PK\x03\x04.{26}(?:\[Content_Types\]|mimetype)|\xff\xfe(?!\xff)|\xfe\xff|\0\0\xfe\xff", re.DOTALL
)
_ENCODED = re.compile(
    r"""[\ufeff\s]*+(?:
      (?P<tokens>[\[(\s]*+(?:-?\d++[\s,;\[\]()]++){3,}+(?:-?\d*+)[\s\])]*+\Z)
    | (?P<structured>(?:\[\s*+)*+\{\s*+["'}] | \[\s*+["'] | [\[\]{},\s]++\Z | WARC/\d
        | [\[(]\d++,\ ?["'] | \(' | b["'] | \S{1,40}+\s\{" | __label__ | INSERT\ INTO\s
        | "(?:[^"\\\n]|\\.)*+"\s*+(?::|,?\s*+\Z|(?<=\n)"|,"))
    | (?P<document><(?:[?!]|/?[A-Za-z][\w:-]*+(?:\s[^<>]*+)?/?>))
    | (?P<binary>(?:data:[^\s,]++,)?(?=[^\sA-Za-z]*+[A-Za-z])(?:[A-Za-z0-9+/=_-]{40,}+\s*+)++\Z)
    )""",
    re.VERBOSE,
)
# Tokenised text: subword markers among the first words, or one line whose full stop is set apart.
_TOKENISED = re.compile(
    r"""[\ufeff\s]*+(?:
      (?:\S{1,40}+\ ){0,3}?[▁Ġ]\w | (?:\S{1,40}+\ ){0,20}?(?:\S{3,42}+(?<=@@)\ |\#\#(?<=\w\ \#\#)\w)
    | [^\n]++(?:(?<=\w\ \.)|(?<=\w\ \.\s))\s*+\Z)""",
    re.VERBOSE,
)
_TABLE_NAME = re.compile(r"\.(?:csv|tsv|psv|jsonl?|ndjson|ya?ml)(?:\.[a-z0-9]{2,5})?\Z", re.IGNORECASE)
_DOCUMENT_SEPARATOR = "<|endoftext|>"
_SPLIT_NAME = re.compile(r"(?:^|[/_.-])(?:train|valid|validation|val|dev|test|corpus)(?:[_.-][^/]*)?\Z", re.IGNORECASE)
_SPECIAL_TOKEN = re.compile(r"<(?:[|\uff5c][\w\u2581]{1,40}[|\uff5c]|/s|eos|unk|end_of_turn)>|\[(?:/INST|SEP)\]")
# A column of ids before a comma, or any column before a tab or a bar.
_TABLE_ROW = re.compile(r"[^\t\n]++\t\s*+\S|[^\s|]++\|\S|[\w-]++,[^\s\d]")
_TOKEN_ROW = re.compile(r"(?:\d++|(?:\S++\s++)+?(?:O|[BI]-\w++))\s*+\Z")  # an id alone, or a word with CoNLL's tags


def classify_file(name: str, head: bytes, size: int) -> set[ContentKind]:
    """Return the content kind of a file or archive member that is one record; no kind if it is empty."""
    if not (head := head[:HEAD_BYTES]):
        return set()
    if _MEDIA.match(head):
        return {"media"}
    if _DOCUMENT.match(head):
        return {"document"}
    if not is_text(head):
        return {"binary"}
    text = head.decode(errors="ignore")
    if _TABLE_NAME.search(name) or ("\t" in text and _is_mostly(_TABLE_ROW, text.split("\n", 9)[:9])):
        return {"structured"}
    if (kind := _classify_text(text)) != "text":
        return {kind}
    is_split = "\n" in text and "\n" in text.strip() and _SPLIT_NAME.search(name) is not None
    is_joined = "|" in text and _DOCUMENT_SEPARATOR in text  # one character is found much faster than several
    return {"collection" if is_split or is_joined or size > TEXT_BYTES_MAX else "text"}


def classify_lines(name: str, lines: Sequence[Meaning]) -> set[ContentKind]:
    """Return the content kinds of a file's first lines. Table rows are structured even if they begin like prose."""
    if lines and (_TABLE_NAME.search(name) or _is_mostly(_TABLE_ROW, lines)):
        return {"structured"}
    kinds = classify_values(lines)
    return {"tokens"} if kinds == {"text"} and _is_mostly(_TOKEN_ROW, lines) else kinds


def _is_mostly(pattern: re.Pattern[str], lines: Sequence[Meaning]) -> bool:
    """Return whether a pattern matches at least two lines and two thirds of all; the rest may be headers."""
    count = sum(isinstance(line, str) and pattern.match(line, 0, HEAD_BYTES) is not None for line in lines)
    return count > 1 and 3 * count >= 2 * len(lines)


def classify_later_lines(data: bytes) -> set[ContentKind]:
    """Scan the lines after the sample quickly for JSON objects and binary data."""
    kinds: set[ContentKind] = {"binary"} if b"\0" in data else set()
    if b"{" in data and (data.startswith(b'{"') or b'\n{"' in data):
        kinds.add("structured")
    return kinds


def choose_field(value: Meaning, fields: Sequence[str]) -> Meaning:
    """Return the part of a record that a text is compared with: the single chosen field, or the whole record."""
    return value.get(fields[0]) if len(fields) == 1 and isinstance(value, dict) else value


def classify_values(values: Iterable[Meaning]) -> set[ContentKind]:
    """Return the content kinds of sampled lines or field values. A few strings that resemble markup count as text."""
    kinds, strings = set[ContentKind](), Counter[ContentKind]()
    for value in values:
        if isinstance(value, str):
            kind = _classify_text(value[:HEAD_BYTES])
            strings.update(["tokens" if kind == "text" and _SPECIAL_TOKEN.search(value) else kind] if value else [])
        elif isinstance(value, bytes) or (isinstance(value, dict) and "$sha256" in value):
            kinds.add("binary")
        elif isinstance(value, list) and value and all(isinstance(item, int) for item in value):
            kinds.add("tokens")
        elif isinstance(value, list | dict) and value:
            kinds.add("structured")
    for kind, count in strings.items():
        kinds.add(kind if 4 * count >= strings.total() else "text")
    return kinds


def _classify_text(text: str) -> ContentKind:
    # The pattern is slow on prose, so first look for the characters without which it cannot match.
    may_be_tokenised = "@" in text or "#" in text or "▁" in text or "Ġ" in text or text.rstrip().endswith(" .")
    if may_be_tokenised and _TOKENISED.match(text):
        return "tokens"
    if (found := _ENCODED.match(text)) is None:
        return "text"
    kinds: tuple[ContentKind, ...] = ("tokens", "structured", "document", "binary")
    return next(kind for kind in kinds if found[kind] is not None)
