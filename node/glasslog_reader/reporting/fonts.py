"""Load the fonts of a PDF report, find the characters that they lack, and suggest installed fonts for those (G9)."""

from __future__ import annotations

import json
import shutil
import unicodedata
from collections import Counter
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import NamedTuple

import typst

from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import join_words

_HERE = Path(__file__).parent
_BUILT_IN_FOLDER = _HERE / "fonts"
_BUILT_IN_FAMILY = "DejaVu Sans"
_SIGNATURES = (b"\x00\x01\x00\x00", b"OTTO", b"ttcf", b"true")  # how TrueType and OpenType files begin
_REGULAR = 400  # the weight of a regular face
_SUGGESTED_MAX = 8  # the most fonts that a warning suggests


class FontSet(NamedTuple):
    """The only fonts that Typst may use, and their families in order of preference."""

    fonts: typst.Fonts
    families: list[str]


def load_fonts(paths: Sequence[Path], scratch: Path) -> FontSet:
    """Return the built-in font and the given ones. Installed fonts are excluded, since they differ between machines.

    Raises:
        OSError: a file cannot be read.
        OperatingError: REPORT-10, a file is not a font.
    """
    folders = [_BUILT_IN_FOLDER]
    families = [_BUILT_IN_FAMILY]
    for place, path in enumerate(paths):
        with path.open("rb") as file:
            if file.read(4) not in _SIGNATURES:
                raise OperatingError("REPORT-10", f"{path} is not a TrueType or OpenType font")

        # Typst loads whole folders, so each font gets its own.
        folder = scratch / str(place)
        folder.mkdir()
        shutil.copyfile(path, folder / "font.ttf")
        faces = _load_folders([folder]).fonts()
        if not faces:
            raise OperatingError("REPORT-10", f"{path} is a damaged font, or has no name or character map")
        folders.append(folder)
        families.append(faces[0].family)
    return FontSet(_load_folders(folders), families)


def _load_folders(folders: list[Path]) -> typst.Fonts:
    return typst.Fonts(include_system_fonts=False, include_embedded_fonts=False, font_paths=folders)


def find_missing(characters: Collection[str], font_set: FontSet) -> set[str]:
    """Return the visible characters that none of the fonts prints."""
    (printed,) = _find_printed(characters, font_set.fonts, [font_set.families], may_fall_back=True)
    return set(characters) - printed


def _find_printed(
    characters: Collection[str], fonts: typst.Fonts, choices: list[list[str]], *, may_fall_back: bool
) -> list[set[str]]:
    """Return, for each choice of families, those of the characters that it prints."""
    request = {"characters": sorted(characters), "choices": choices, "may_fall_back": may_fall_back}
    probe = (_HERE / "printed_characters.typ").read_bytes()
    inputs = {"request": json.dumps(request)}
    answer = typst.query(probe, "<printed>", field="value", one=True, font_paths=fonts, sys_inputs=inputs)
    return [set(printed) for printed in json.loads(answer)]


def describe_missing(missing: Collection[str]) -> OperatingError:
    """Return the warning REPORT-09, which counts the unprintable characters by script and suggests fonts."""
    scripts = Counter(_name_script(character) for character in sorted(missing))
    counts = ", ".join(f"{count} {script}" for script, count in scripts.most_common())
    fact = f"the PDF shows code points for characters that none of its fonts has: {counts}"

    paths, left = find_installed(missing)
    steps = list[str]()
    if paths:
        options = join_words(word for path in paths for word in ("--font", str(path)))
        steps.append(f"repeat the command with {options}")
    if left:
        names = " and ".join(sorted({_name_script(character) for character in left}))
        steps.append(f"install a font for {names}, such as one of the free Noto fonts, and name its file with --font")
    return OperatingError("REPORT-09", fact, "; ".join(steps))


def find_installed(characters: Collection[str]) -> tuple[list[Path], set[str]]:
    """Return a few installed fonts that print these characters, and the characters that are still missing."""
    fonts = typst.Fonts(include_embedded_fonts=False)
    faces = [face for face in fonts.fonts() if face.index == 0]  # `--font` takes the first font of a collection
    faces.sort(key=lambda face: (face.style != "normal", abs(face.weight - _REGULAR), face.path))
    files = dict[str, Path]()
    for face in faces:
        if face.path is not None:
            files.setdefault(face.family, Path(face.path))

    # A machine may have thousands of families, so one character of each script selects the candidates.
    samples = {_name_script(character): character for character in sorted(characters)}
    sampled = _find_printed(samples.values(), fonts, [[family] for family in files], may_fall_back=False)
    candidates = [family for family, printed in zip(files, sampled, strict=True) if printed]
    coverages = _find_printed(characters, fonts, [[family] for family in candidates], may_fall_back=False)
    ranked = sorted(zip(candidates, coverages, strict=True), key=lambda pair: -len(pair[1]))

    paths = list[Path]()
    left = set(characters)
    for family, printed in ranked:
        if printed & left and len(paths) < _SUGGESTED_MAX:
            paths.append(files[family])
            left -= printed
    return paths, left


def _name_script(character: str) -> str:
    """Return a letter's script, as the first word of its Unicode name."""
    if unicodedata.category(character)[0] not in "LM":
        return "symbols"
    word = unicodedata.name(character, "other").split()[0].partition("-")[0]
    if word == "CJK":
        return word
    return word.title()
