"""Seeded inputs for the vectors in ``vectors/indexes.json``, and the digests that the code under test gives for them.

Release 0.8.0 computed the vectors, so they must never be regenerated from newer code. To add a case, import
``update_index`` from ``glasslog_explorer.search_index``, and run this in 0.8.0's environment. Its Python must be 3.11.5
or a later 3.11: earlier ones match possessive regular expressions wrongly, and so decode some texts differently.

    PYTHONPATH=tests python -m support.frozen_indexes > tests/vectors/indexes.json
"""

import io
import json
import sys
import tempfile
from functools import partial
from hashlib import sha256
from pathlib import Path
from random import Random

from glasslog.encoding import codec
from glasslog.encoding.statement import ENVELOPE_TYPE, STATEMENT_TYPE
from glasslog.records import Blinding
from glasslog_artifacts.datasets.index.record_key_storage import KeysWriter
from glasslog_artifacts.datasets.ngrams.record_texts import SequenceKeying
from glasslog_artifacts.datasets.record_digests import Record
from glasslog_lab.recorder._subtrees import summarize
from glasslog_store.site.search_index import update_index

VECTORS = Path(__file__).parents[1] / "vectors/indexes.json"

# --- record keys ----------------------------------------------------------------------------------

KEY_KINDS = ("spread", "repeated", "one", "alike", "chain")


def make_keys(kind, count):
    """Return record keys. Those of the kinds ``alike`` and ``chain`` share long prefixes, as if somebody chose them."""
    draw = Random(count)
    if kind == "spread":
        return [draw.randbytes(32) for _ in range(count)]
    if kind == "repeated":
        return [sha256(b"%d" % draw.getrandbits(draw.randint(1, 16))).digest() for _ in range(count)]
    if kind == "one":
        return [b"\xff" * 32] * count
    if kind == "alike":
        return [draw.randbytes(draw.choice([1, 2, 9, 24, 25, 31])).rjust(32, b"\x00") for _ in range(count)]
    return [(draw.getrandbits(2) << draw.randrange(255)).to_bytes(32, "big") for _ in range(count)]


def write_key_section(kind, count):
    file = io.BytesIO()
    KeysWriter(keys_root=None).write(file, io.BytesIO(b"".join(make_keys(kind, count))), order=True)
    return file.getvalue()


# --- n-grams --------------------------------------------------------------------------------------

TEXT_PARTS = [
    *" \n\r\t\0\x1f\x7f_?<=>\xdf\u0130\u03a3\u0301\u0338\xa0\xad\u200d\ufe0f\u20dd\xa8\ufb01\u2028\x85",
    *"\u1100\u1161\u6771\u30fb\ufdfa\u0e48\U00020000\U0001f600\u0378\U00011f04",
    *[" ", " ", " a ", "@[`{/:", "Zz09", "a b c d e f g h", "x" * 23, "Z" * 128, "it\u2019s", "\\u00e9", '"'],
    *["\u6771\u4eac\u90fd\u306e\u4eba", "\uff76\uff9e", "\u0e01\u0e33" * 6, "\u043c\u0438\u0440" * 4],
]


def make_text(draw):
    text = "".join(draw.choices(TEXT_PARTS, k=draw.choice([0, 3, 40, 200])))
    return draw.choice([text] * 6 + [json.dumps({"text": text}), f"https://www.example.org/{len(text)}/?utm_source=a"])


def key_texts(texts, *, one_in, secret=None, reading=3):
    keying = SequenceKeying(bytes(range(32)), one_in, secret and Blinding(secret), reading, answerable=True)
    found = keying.key_records([Record(bytes(32), "json", text) for text in texts])
    return found.keys + b"%d %d %d" % (found.seen, found.without_text, found.urls)


def key_generated_texts(**options):
    draw = Random(1)
    return key_texts([None, *(make_text(draw) for _ in range(200))], **options)


def key_characters(step):
    characters = map(chr, range(0, sys.maxunicode + 1, step))
    return key_texts([" ".join(f"a{one}\u0301 <{one}.{one * 7}" for one in characters)], one_in=16)


# --- the search index -----------------------------------------------------------------------------

TYPES = [f"urn:glasslog:predicate:{name}:v1" for name in ("model", "release", "dataset", "author", "publisher", "pin")]
NAME_PARTS = [
    *[
        "tiny",
        "Llama",
        "GPT",
        "7b",
        "-",
        "_",
        ".",
        "/",
        "@",
        "pkg:hf/",
        "É",
        "ά",
        "Й",
        "模型",
        "한글",
        "ไทย",
        "fdigest",
    ],
    *"  \u00ad\u00d7\uff41\uff22\uff13\U00020000",
]
COLLIDING_DIGESTS = b"10709950", b"19249554"  # their truncated search keys are equal
DIGESTS = [b"a", b"", bytes(32), "AbCd", b"\xab\xcd", "abc", "é", "", 1, *COLLIDING_DIGESTS]
OTHER_LEAVES = [b"\xd2\x84", b"\x82\x03\x40", b"\x87\x02", b"\x82\x06\x40", b"", b"\x84\x00"]


def make_name(draw):
    return "".join(draw.choices(NAME_PARTS, k=draw.choice([1, 3, 6] * 10 + [0, 150])))


def make_digests(draw):
    return {name: draw.choice([*DIGESTS, draw.randbytes(32)]) for name in "abc"[: draw.randint(0, 3)]}


def make_predicate(draw):
    fields = {
        "name": make_name(draw),
        "purl": make_name(draw),
        "organisation": {"name": make_name(draw), "domain": draw.choice([make_name(draw), 1])},
        "format": draw.choice(["restated", "gguf"]),
        "digest": draw.choice([1, make_digests(draw) | {"digest": make_digests(draw)}]),
        "base": [[{"digest": make_digests(draw)}], "digest"],
        "values": [None, True, 0.5, {"step": 1}],
    }
    return {name: value for name, value in fields.items() if draw.random() < 0.4}


def make_leaf(draw):
    """Return a leaf of any kind. Many would be rejected by a validator, but a mirror indexes what it is given."""
    author = draw.choice(["lab", "other.example"])
    if draw.random() < 0.05:
        return draw.choice([*OTHER_LEAVES, codec.encode([1, author, 7, draw.choice([bytes(32), draw.randbytes(32)])])])
    subjects = [{"name": make_name(draw), "digest": make_digests(draw)} for _ in range(draw.randint(0, 2))]
    subjects += draw.choice([[], [], [1], [{"name": 1, "more": {"digest": make_digests(draw)}}]])
    fields = {"predicateType": draw.choice([*TYPES, 1]), "predicate": make_predicate(draw)}
    if draw.random() < 0.3:
        fields = {"predicateType": ENVELOPE_TYPE, "predicate": fields}
    fields |= draw.choice([{}] * 8 + [{"digest": make_digests(draw)}, {"predicate": []}])
    leaf = codec.encode([0, author, 7, {"_type": STATEMENT_TYPE, "subject": subjects, **fields}])
    if draw.random() < 0.1:
        at = draw.randrange(2, len(leaf))
        return leaf[:at] + draw.randbytes(1) + leaf[at + 1 :]
    return leaf


def write_search_index(size):
    """Return the paths and contents of the index of a log that repeats four entry bundles."""
    draw = Random(2)
    bundles = [[make_leaf(draw) for _ in range(256)] for _ in range(3)]
    bundles.append([max(bundles[0], key=len)] * 256)
    with tempfile.TemporaryDirectory() as folder:
        update_index(Path(folder), size, lambda number: bundles[number % 7 % 4], with_tail=True)
        files = {path.relative_to(folder).as_posix(): path for path in Path(folder).rglob("*") if path.is_file()}
        return b"".join(name.encode() + sha256(files[name].read_bytes()).digest() for name in sorted(files))


# --- BLAKE3 subtrees ------------------------------------------------------------------------------


def summarize_range(size, offset):
    return summarize(Random(size).randbytes(size), offset, 1 << 43)


CASES = {
    **{
        f"keys-{kind}-{count}": partial(write_key_section, kind, count)
        for kind in KEY_KINDS
        for count in (0, 1, 2, 4_097, 300_000)
    },
    "ngrams-all": partial(key_generated_texts, one_in=1),
    "ngrams-blinded": partial(key_generated_texts, one_in=2, secret=b"s" * 32),
    "ngrams-reading-2": partial(key_generated_texts, one_in=3, reading=2),
    "ngrams-some-characters": partial(key_characters, 251),
    "ngrams-every-character": partial(key_characters, 1),
    "search-small-and-tail": partial(write_search_index, 4_096 + 600),
    "search-large": partial(write_search_index, 65_536 + 4_096),
    "subtrees-unaligned": partial(summarize_range, 13_000, 3_073),
    "subtrees-counter-passes-32-bits": partial(summarize_range, 70 * 1024, (1 << 42) - 35 * 1024),
    "subtrees-long": partial(summarize_range, 9 << 20, 5 << 10),
}


def digest_case(name):
    return sha256(CASES[name]()).hexdigest()


if __name__ == "__main__":
    sys.stdout.write(json.dumps({name: digest_case(name) for name in CASES}, indent=2) + "\n")
