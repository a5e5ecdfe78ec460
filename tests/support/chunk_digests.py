"""For tests that hold one way of keying pieces against another."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from hypothesis import strategies as st

from glasslog.records import Blinding
from glasslog_artifacts.datasets.chunks import Chunk, DigestOptions, join_digests
from glasslog_artifacts.datasets.ngrams.record_texts import SequenceKeying
from glasslog_host.errors import OperatingError

PLAIN = DigestOptions(blinding=None, normal=True, normal_fields=())
_BLINDING = Blinding(bytes(range(32)))
_WORDS = (
    "the", "Quick", "FOX", " ", " ", " ", "\n", "\t", "\xa0", "\u3000", "\ufeff", "\x1f", "\x85", '"', "\\", "\x7f",
    ",", "-0", "1.50", "1e21", "007", "1e999", "TRUE", "gr\xf6\xdfer", "e\u0301", "\u212b", "\u1100\u1161",
    "\u6771\u4eac", "\ufb01", "\U0001f600", "\U000e0041", "one two three four five six seven eight ",
)  # fmt: skip

TEXTS = st.one_of(
    st.lists(st.sampled_from(_WORDS), max_size=6).map("".join), st.text(st.characters(codec="utf-8", min_codepoint=1))
)
KEYINGS = st.builds(
    DigestOptions,
    blinding=st.sampled_from([None, _BLINDING]),
    normal=st.sampled_from([True, True, False]),
    normal_fields=st.sampled_from([(), (), (), (), ("text",), ("text", "id", "year"), ("year",)]),
    sequences=st.sampled_from([None, SequenceKeying(b"e" * 32, 1, None), SequenceKeying(b"e" * 32, 2, _BLINDING)]),
)


def key_all(pieces: Iterable[Chunk], keying: DigestOptions) -> object:
    """Return all that an index gets of some pieces, or the first refusal."""
    try:
        keyed = join_digests([piece.keys(keying) for piece in pieces])
    except OperatingError as error:
        return str(error)
    if (sequences := keyed.sequences) is not None:  # an index sorts them
        keys = sorted(sequences.keys[at : at + 32] for at in range(0, len(sequences.keys), 32))
        sequences = replace(sequences, keys=b"".join(keys))
    return f"{len(keyed.exact) // 32} records", keyed.exact, keyed.normal, keyed.shapes.result(), sequences
