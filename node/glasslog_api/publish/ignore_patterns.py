"""Match file names against ``--exclude`` patterns and ``.gitignore`` files, which share their syntax."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress

from glasslog_artifacts.files.locations import Location
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote

GITIGNORE = ".gitignore"
_GITIGNORE_BYTES_MAX = 1 << 20


class Patterns:
    """Patterns in gitignore syntax. The last one that matches a name decides.

    Raises:
        OperatingError: PUBLISH-01 a pattern is malformed.
    """

    def __init__(self, patterns: Iterable[str]) -> None:
        self.patterns = tuple(patterns)
        self._spec = None
        if self.patterns:
            from pathspec import GitIgnoreSpec

            try:
                self._spec = GitIgnoreSpec.from_lines(self.patterns)
            except ValueError as error:
                malformed = self.patterns[0] if len(self.patterns) == 1 else _find_malformed(self.patterns)
                fact = f"{quote(malformed)} is not a pattern in gitignore syntax"
                raise OperatingError("PUBLISH-01", fact, "write it as in --exclude 'checkpoint-*/'") from error

    @classmethod
    def from_gitignore(cls, data: bytes) -> Patterns:
        """Parse a ``.gitignore``. A malformed line matches nothing, as in Git."""
        lines = data.decode("utf-8-sig", "surrogateescape").splitlines()
        return cls(line for line in lines if _is_pattern(line))

    def decide(self, name: str) -> bool | None:
        """Return True if a pattern excludes a file, False if a ``!`` pattern keeps it, and None if none matches."""
        return None if self._spec is None else self._spec.check_file(name).include

    def list_unused(self, names: Iterable[str]) -> list[str]:
        """Return the patterns that match none of the names."""
        listed, unused = list(names), list[str]()
        for pattern in self.patterns:
            alone = Patterns([pattern.removeprefix("!")])
            if not any(map(alone.decide, listed)):
                unused.append(pattern)
        return unused


def format_drop_pattern(name: str) -> str:
    """Return the pattern that leaves out exactly one file, or one folder if the name ends with a slash."""
    return "/" + re.sub(r"[][*?\\ ]", r"\\\g<0>", name)


def format_keep_pattern(name: str) -> str:
    """Return the pattern that keeps exactly that file or folder."""
    return "!" + format_drop_pattern(name)


def _is_pattern(line: str) -> bool:
    try:
        Patterns([line])
    except OperatingError:
        return False
    return True


def _find_malformed(patterns: Iterable[str]) -> str:
    return next(pattern for pattern in patterns if not _is_pattern(pattern))


class IgnoreFiles:
    """The ``.gitignore`` files of a folder and its subfolders."""

    def __init__(self, by_folder: Mapping[str, Patterns]) -> None:
        self._deepest_first = sorted(by_folder.items(), key=lambda item: -len(item[0]))

    @classmethod
    def read(cls, location: Location, names: Iterable[str]) -> IgnoreFiles:
        """Read the folder's own ``.gitignore``, and those among ``names``. Like Git, skip one that is unreadable."""
        found = dict[str, Patterns]()
        for name in (GITIGNORE, *(name for name in names if name.endswith(f"/{GITIGNORE}"))):
            try:
                data = location.read_file(name, _GITIGNORE_BYTES_MAX)
            except OperatingError:
                continue
            if data is not None:
                with suppress(ImportError):  # without the extra `lab`, a folder can still be published as it is
                    found[name.removesuffix(GITIGNORE)] = Patterns.from_gitignore(data)
        return cls(found)

    def ignores(self, name: str) -> bool:
        """Return whether a file is ignored. The nearest ``.gitignore`` with a matching pattern decides."""
        for folder, patterns in self._deepest_first:
            if name.startswith(folder) and (decision := patterns.decide(name.removeprefix(folder))) is not None:
                return decision
        return False
