"""Subset the user's fonts for PDF reports, and suggest installed fonts for missing characters (G9)."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple

from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import join_words

# fontTools publishes no types.
subset: Any = import_module("fontTools.subset")
unicodedata: Any = import_module("fontTools.unicodedata")
instancer: Any = import_module("fontTools.varLib.instancer")
TTFont: Any = import_module("fontTools.ttLib").TTFont

SUFFIXES = (".ttf", ".otf", ".ttc", ".otc")
_TABLES = frozenset((
    "cmap", "head", "hhea", "hmtx", "maxp", "name", "OS/2", "post", "glyf", "loca", "CFF ", "CFF2", "GDEF", "GSUB",
    "GPOS", "fvar", "avar", "gvar", "HVAR", "MVAR", "STAT",
))  # fmt: skip
_FONTS_MAX = 8  # the most fonts that an error message suggests
_WEIGHT = 400  # the weight at which a variable font is instantiated
_BOLD = 600  # the lowest weight that counts as bold
_FOLDERS = (
    "~/.local/share/fonts",
    "~/.fonts",
    "/usr/local/share/fonts",
    "/usr/share/fonts",
    "~/Library/Fonts",
    "/Library/Fonts",
    "/System/Library/Fonts",
)

# Free fonts for the scripts whose font is not simply "Noto Sans <script>".
_FREE = {
    "Hani": "Noto Sans CJK SC",
    "Hira": "Noto Sans CJK JP",
    "Kana": "Noto Sans CJK JP",
    "Hang": "Noto Sans CJK KR",
    "Bopo": "Noto Sans CJK TC",
    "Arab": "Noto Naskh Arabic",
    "Tibt": "Noto Serif Tibetan",
    "Zyyy": "Noto Sans Symbols 2",
    **dict.fromkeys(("Zinh", "Zzzz", "Latn", "Grek", "Cyrl"), "Noto Sans"),
}
_SPOKEN = {"Hani": "Chinese", "Hira": "Japanese", "Zyyy": "signs", "Zinh": "marks", "Zzzz": "of no known script"}
_SHARED = {"Zyyy", "Zinh", "Zzzz"}  # scripts of shared symbols and marks, which other scripts' fonts include


class Face(NamedTuple):
    """An embeddable font file, with the code points that it covers and whether it is bold."""

    path: Path
    letters: frozenset[int]
    bold: bool


def subset_font(path: Path, letters: Iterable[int], target: Path) -> Face:
    """Write a subset of a font with only these code points. For a font collection, use its first font.

    Raises:
        OSError: the file cannot be read.
        OperatingError: REPORT-10, the file is not a font, or cannot be embedded.
    """
    with path.open("rb") as file:
        beginning = file.read(4)
    if beginning not in (b"\x00\x01\x00\x00", b"OTTO", b"ttcf", b"true"):
        raise _unusable(path, "it is not a TrueType or OpenType font")
    try:
        with TTFont(path, fontNumber=0, lazy=True, recalcTimestamp=False) as font:
            cause = _find_embedding_problem(font)
            if cause is None:
                weight = int(font["OS/2"].usWeightClass)
                _cut(font, letters)
                font.save(target)
                return Face(target, frozenset(font.getBestCmap()), weight >= _BOLD and "fvar" not in font)
    except Exception as e:  # a damaged table can make fontTools raise anything
        raise _unusable(path, f"it cannot be read ({type(e).__name__}: {str(e)[:80]})") from e
    raise _unusable(path, cause)


def _unusable(path: Path, cause: str) -> OperatingError:
    return OperatingError("REPORT-10", f"{path} cannot be used as a font: {cause}")


def _find_embedding_problem(font: Any) -> str | None:  # noqa: ANN401 - fontTools publishes no types
    """Return why a font cannot be embedded, if so. Bits 1, 8 and 9 of its fsType are the vendor's restrictions."""
    allowed = int(font["OS/2"].fsType)
    if allowed & 0xF == 2:
        return "its maker does not allow embedding (OS/2 fsType)"
    if allowed & 0x100:
        return "its maker allows embedding as a whole only (OS/2 fsType)"
    if allowed & 0x200 or not {"glyf", "CFF ", "CFF2"} & set(font.keys()):
        return "it has only bitmaps, and no outlines that can be embedded"
    return None if font.getBestCmap() else "it has no Unicode character map"


def _cut(font: Any, letters: Iterable[int]) -> None:  # noqa: ANN401 - fontTools publishes no types
    options = subset.Options(notdef_outline=True, name_IDs=["*"], hinting=False, layout_scripts=["*"])
    options.drop_tables = [table for table in font.keys() if table not in _TABLES]  # noqa: SIM118 - not a dictionary
    cutter = subset.Subsetter(options)
    cutter.populate(unicodes=letters)
    cutter.subset(font)
    if "fvar" in font:
        axes = {axis.axisTag: _WEIGHT if axis.axisTag == "wght" else None for axis in font["fvar"].axes}
        instancer.instantiateVariableFont(font, axes, inplace=True, static=True, downgradeCFF2="CFF2" in font)
        font["OS/2"].usWeightClass = _WEIGHT


# --- missing characters ---


def describe_missing(missing: Iterable[str]) -> OperatingError:
    """Return the error REPORT-09, which counts the unprintable characters by script and suggests fonts."""
    letters = {letter: unicodedata.script(letter) for letter in missing}
    if {"Hira", "Kana"} & set(letters.values()):
        letters = {letter: "Hira" if script in ("Hani", "Kana") else script for letter, script in letters.items()}
    counts = Counter(_SPOKEN.get(script) or unicodedata.script_name(script) for script in letters.values())
    kinds = ", ".join(f"{count} {name}" for name, count in sorted(counts.items(), key=lambda pair: (-pair[1], pair[0])))
    many = (
        ("letters appear in the PDF as code points", "them")
        if len(letters) > 1
        else ("letter appears in the PDF as a code point", "it")
    )
    fact = f"{len(letters)} {many[0]}, as none of its fonts has {many[1]}: {kinds}"
    return OperatingError("REPORT-09", fact, _find_step(letters))


def _find_step(letters: Mapping[str, str]) -> str:
    """Return advice on printing characters that no font has; they are given as a map from character to script."""
    found, left = find_fonts(letters, {_name_font(script) for script in letters.values()})
    steps = list[str]()
    if found:
        options = join_words(word for path in found for word in ("--font", path))
        steps.append(f"repeat the command with {options}")
    if left:
        scripts = {letters[letter] for letter in left}
        names = sorted({_name_font(script) for script in scripts - _SHARED or scripts})
        files = "a free font, and name its file" if len(names) == 1 else "free fonts, and name their files"
        steps.append(f"install {' and '.join(names)}, {files} with --font")
    return "; ".join(steps)


def find_fonts(letters: Iterable[str], preferred: Iterable[str]) -> tuple[list[str], set[str]]:
    """Return a few installed fonts that cover the most of these characters, and the characters still uncovered."""
    left, found = {ord(letter) for letter in letters}, list[str]()
    having = {path: has for path in _list_installed() if (has := left.intersection(_read_letters(path)))}
    names = [name.replace(" ", "").lower() for name in preferred]

    def rate(path: Path) -> tuple[int, bool, bool, str]:
        family, _, style = path.stem.partition("-")
        known = any(name.startswith(family.lower()) for name in names)
        return -len(having[path] & left), not known, style not in ("", "Regular"), str(path)

    while left and having and len(found) < _FONTS_MAX:
        path = min(having, key=rate)
        has = having.pop(path) & left
        if has and _can_be_embedded(path):
            found.append(str(path))
            left -= has
    return found, set(map(chr, left))


def _read_letters(path: Path) -> Iterable[int]:
    """Return a font's code points, using HarfBuzz, which is hundreds of times faster here than fontTools."""
    uharfbuzz: Any = import_module("uharfbuzz")  # publishes no types

    try:
        return set[int](uharfbuzz.Face(uharfbuzz.Blob.from_file_path(path)).unicodes)
    except uharfbuzz.HarfBuzzError:
        return ()


def _list_installed() -> Iterator[Path]:
    for folder in _FOLDERS:
        for place, _, names in os.walk(Path(folder).expanduser()):
            yield from (Path(place, name) for name in names if name.lower().endswith(SUFFIXES))


def _can_be_embedded(path: Path) -> bool:
    try:
        with TTFont(path, fontNumber=0, lazy=True) as font:
            return _find_embedding_problem(font) is None
    except Exception:  # noqa: BLE001 - a damaged table can make fontTools raise anything
        return False


def _name_font(script: str) -> str:
    """Return the name of a good free font for a script, by its ISO 15924 code."""
    return _FREE.get(script) or f"Noto Sans {unicodedata.script_name(script)}"
