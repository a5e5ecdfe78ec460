"""What records contain, so that absence is claimed only where presence was possible (specs/datasets.md, D29).

Only ``text`` and ``media`` are positive findings. Whatever is not recognised is ``binary``.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Literal, TypeAlias

from glasslog_lab.datasets.record import TEXT_BYTES_MAX, Meaning
from glasslog_lab.datasets.signatures import HEAD_BYTES, is_text

ContentKind: TypeAlias = Literal["text", "media", "document", "structured", "tokens", "collection", "binary", "float32"]

SAMPLE_RECORDS = 64  # of each file: its lines, or the values of a column, are alike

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
      (?P<tokens>[\[(\s]*+(?:-?\d++[\s,;\[\]()]++){3,}+(?:-?\d*+)[\s\])]*+\Z
        | (?:\S{1,40}+\ ){0,3}?[▁Ġ]\w | (?:\S{1,40}+\ ){0,20}?\S{1,40}@@\ )
    | (?P<structured>(?:\[\s*+)*+\{\s*+["'}] | \[\s*+["'] | [\[\]{},\s]++\Z | WARC/\d
        | "(?:[^"\\\n]|\\.)*+"\s*+(?::|,?\s*+\Z|(?<=\n)"|,"))
    | (?P<document><(?:[?!]|/?[A-Za-z][\w:-]*+(?:\s[^<>]*+)?/?>))
    | (?P<binary>(?:data:[^\s,]++,)?(?=[^\sA-Za-z]*+[A-Za-z])(?:[A-Za-z0-9+/=_-]{40,}+\s*+)++\Z)
    )""",
    re.VERBOSE,
)
_TABLE_NAME = re.compile(r"\.(?:csv|tsv|psv|jsonl?|ndjson|ya?ml)(?:\.[a-z0-9]{2,5})?\Z", re.IGNORECASE)
_DOCUMENT_SEPARATOR = "<|endoftext|>"


def classify_file(name: str, head: bytes, size: int) -> set[ContentKind]:
    """Return what a file or archive member is that makes one record; nothing for an empty one."""
    if not (head := head[:HEAD_BYTES]):
        return set()
    if _MEDIA.match(head):
        return {"media"}
    if _DOCUMENT.match(head):
        return {"document"}
    if not is_text(head):
        return {"binary"}
    text = head.decode(errors="ignore")
    kind = "structured" if _TABLE_NAME.search(name) else _classify_text(text)
    return {"collection" if kind == "text" and (size > TEXT_BYTES_MAX or _DOCUMENT_SEPARATOR in text) else kind}


def classify_lines(name: str, lines: Sequence[Meaning]) -> set[ContentKind]:
    """Return what a file's first lines are. Rows of a table are structured, even if they begin like prose."""
    is_table = len(lines) > 1 and all(isinstance(line, str) and "\t" in line.strip() for line in lines)
    return {"structured"} if lines and (is_table or _TABLE_NAME.search(name)) else classify_values(lines)


def classify_later_lines(data: bytes) -> set[ContentKind]:
    """Return what a quick search finds in lines beyond the sample: JSON objects, or binary data."""
    kinds: set[ContentKind] = {"binary"} if b"\0" in data else set()
    if b"{" in data and (data.startswith(b'{"') or b'\n{"' in data):
        kinds.add("structured")
    return kinds


def choose_field(value: Meaning, fields: Sequence[str]) -> Meaning:
    """Return the part of a record that a text is compared with: its one chosen field, or all of it."""
    return value.get(fields[0]) if len(fields) == 1 and isinstance(value, dict) else value


def classify_values(values: Iterable[Meaning]) -> set[ContentKind]:
    """Return what a sample of lines or field values is. A few strings that only resemble markup or numbers are text."""
    kinds, strings = set[ContentKind](), Counter[ContentKind]()
    for value in values:
        if isinstance(value, str):
            strings.update([_classify_text(value[:HEAD_BYTES])] if value else [])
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
    found = _ENCODED.match(text)
    kinds: tuple[ContentKind, ...] = ("tokens", "structured", "document", "binary")
    return "text" if found is None else next(kind for kind in kinds if found[kind] is not None)
