from __future__ import annotations

import re

# The folded forms of U+00C0 to U+017F.
_LATIN = (
    "aaaaaaæceeeeiiiiðnooooo ouuuuyþßaaaaaaæceeeeiiiiðnooooo ouuuuyþyaaaaaaccccccccddddeeeeeeeeeegggg"
    "gggghhhhiiiiiiiiiiĳĳjjkkĸllllllllllnnnnnnŉŋŋooooooœœrrrrrrssssssssttttttuuuuuuuuuuuuwwyyyzzzzzzs"
)
_SHIFTED = ((0x41, 0x5A, 0x20), (0x391, 0x3A9, 0x20), (0x400, 0x40F, 0x50), (0x410, 0x42F, 0x20))
_PLAIN = {
    0x3B1: (0x386, 0x3AC), 0x3B5: (0x388, 0x3AD), 0x3B7: (0x389, 0x3AE), 0x3B9: (0x38A, 0x3AF), 0x3BF: (0x38C, 0x3CC),
    0x3C5: (0x38E, 0x3CD), 0x3C9: (0x38F, 0x3CE), 0x3C3: (0x3C2,), 0x435: (0x401, 0x451), 0x438: (0x419, 0x439),
}  # fmt: skip
_FOLDED = {
    **dict(enumerate(map(ord, _LATIN), 0xC0)),
    **{code: code + shift for first, last, shift in _SHIFTED for code in range(first, last + 1)},
    **{code: plain for plain, codes in _PLAIN.items() for code in codes},
}
_NARROWED = {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)}

_DROPPED = re.compile(
    r"[\u00ad\u0300-\u036f\u061c\u0640\u064b-\u0652\u200c-\u200f\u202a-\u202e\u2060-\u2069\ufe00-\ufe0f\ufeff]"
)
_SEPARATORS = (
    r"\u0000-\u002f\u003a-\u0040\u005b-\u0060\u007b-\u00bf\u060c\u061b\u061f\u06d4\u0964\u0965\u2000-\u2bff"
    r"\u3000-\u3004\u3008-\u303f\u30fb\uff5f-\uff65\U0001f000-\U0001faff"
)
_UNSPACED = (
    r"\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\u3005-\u3007\u3040-\u30fa\u30fc-\u30ff\u3400-\u9fff\uac00-\ud7af"
    r"\uf900-\ufaff\uff66-\uff9f\U00020000-\U0003ffff"
)
_RUN = re.compile(f"([{_UNSPACED}]+)|[0-9]+|[^0-9{_SEPARATORS}{_UNSPACED}]+")
_HUMP = re.compile(r"(?<=[a-z])(?=[A-Z])")


def list_words(name: str) -> set[str]:
    """Split a name into its normalised search words (J4)."""
    plain = _DROPPED.sub("", name).translate(_NARROWED)
    words: set[str] = set()
    for run in _RUN.finditer(f"{plain} {_HUMP.sub(' ', plain)}".translate(_FOLDED)):
        if unspaced := run[1]:
            words.update(unspaced, (unspaced[at : at + 2] for at in range(len(unspaced) - 1)))
        else:
            words.add(run[0])
    return words
