"""Count what an import shortens or leaves out to fit its attestations, so that the user is told (M19)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence

_UNUSABLE = "malformed, or of an unknown algorithm"
_REPEATED = "another value follows for the same algorithm"


class Omissions:
    """The losses of one import. Each kind gives one note, however large the document is."""

    def __init__(self) -> None:
        self._omitted = Counter[tuple[str, str]]()
        self._seen = Counter[tuple[str, str]]()
        self._shortened = dict[tuple[str, int], set[str]]()
        self._digests = dict[tuple[str, str], str | None]()  # each distinct one, and why it is omitted

    def shorten(self, text: str, what: str, size: int = 255) -> str:
        """Return at most ``size`` characters of a text. ``what`` names such texts in the plural."""
        if len(text) > size:
            self._shortened.setdefault((what, size), set()).add(text)
        return text[:size]

    def limit[T](self, items: Sequence[T], what: str, count: int) -> Sequence[T]:
        """Return the first ``count`` items."""
        self.add(len(items[count:]), len(items), what, f"an attestation lists only the first {count}")
        return items[:count]

    def select[T](self, items: Sequence[T], is_kept: Callable[[T], object], what: str, why: str) -> list[T]:
        """Return the items that pass a test; ``why`` describes the others."""
        kept = [item for item in items if is_kept(item)]
        self.add(len(items) - len(kept), len(items), what, why)
        return kept

    def select_digests(
        self, pairs: Iterable[tuple[str, object]], is_kept: Callable[[str, str], bool], why: str = _UNUSABLE
    ) -> dict[str, str]:
        """Return one item's digests that pass a test, by algorithm. A digest that is read twice counts once."""
        kept = dict[str, str]()
        for algorithm, value in pairs:
            if isinstance(value, str) and is_kept(algorithm, value):
                if (earlier := kept.get(algorithm, value)) != value:
                    self._digests[algorithm, earlier] = _REPEATED
                self._digests.setdefault((algorithm, value), None)
                kept[algorithm] = value
            else:
                self._digests[algorithm, str(value)] = why
        return kept

    def add(self, omitted: int, total: int, what: str, why: str) -> None:
        """Count items that are left out."""
        self._omitted[what, why] += omitted
        self._seen[what, why] += total

    def list_notes(self) -> tuple[str, ...]:
        """Describe each kind of loss."""
        omitted = (
            f"omitted {count:,} of {self._seen[what, why]:,} {what}: {why}"
            for (what, why), count in self._omitted.items()
            if count
        )
        shortened = (
            f"shortened {len(texts):,} of the {what} to {size:,} characters"
            for (what, size), texts in self._shortened.items()
        )
        digests = (
            f"omitted {count:,} of {len(self._digests):,} digests: {why}"
            for why, count in Counter(filter(None, self._digests.values())).items()
        )
        return (*omitted, *digests, *shortened)
