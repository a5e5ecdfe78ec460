"""Cache what the indexer derives from short texts, because neighbouring leaves repeat most of them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import chain

from glasslog.search_index.search_keys import list_words

_TEXTS_MAX = 1 << 13
_LENGTH_MAX = 64
_ASCII_SEPARATORS = bytes(code for code in range(128) if not chr(code).isalnum())
_TO_SPACES = bytes.maketrans(_ASCII_SEPARATORS, b" " * len(_ASCII_SEPARATORS))


class TextCache[Text: (str, bytes), Result](dict[Text, Result]):
    """A bounded cache of a function's results for short texts."""

    def __init__(self, compute: Callable[[Text], Result]) -> None:
        super().__init__()
        self._compute: Callable[[Text], Result] = compute

    def __missing__(self, text: Text) -> Result:
        """Compute a result, and keep it unless the text is long."""
        result = self._compute(text)
        if len(text) <= _LENGTH_MAX:
            if len(self) >= _TEXTS_MAX:
                self.clear()
            self[text] = result
        return result


class WordCache[Result]:
    """A function's results for the search words of names (J4).

    No word spans an ASCII separator. Most names are new, but the parts between separators recur, so those are cached.
    """

    def __init__(self, convert: Callable[[str], Result]) -> None:
        def convert_part(part: bytes) -> tuple[Result, ...]:
            return tuple(map(convert, list_words(part.decode())))

        self._find = TextCache(convert_part).__getitem__

    def convert_words(self, names: Iterable[str]) -> set[Result]:
        """Return the results for all words of these names."""
        parts = " ".join(names).encode().translate(_TO_SPACES).split()
        return set(chain.from_iterable(map(self._find, parts)))
