"""Name each model and dataset of an answer so that it differs from every other one in that answer (AN3)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from glasslog.claims.assessment.answer.rows import choose_limit
from glasslog.claims.assessment.source_names import CITED, find_pin, list_names
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.claims.lineage.lineage import Derivation, Lineage
from glasslog.text.quoting import quote_name, truncate
from glasslog.text.sentences import say

_NAMES_MAX = 3  # in one list; the rest are counted
_DIGEST_SHOWN = 16  # hexadecimal digits


class WorkNames:
    """The names of a model and of the other works that its answer may mention."""

    def __init__(self, model: LoggedWork, others: Iterable[LoggedWork], *, verbose: bool) -> None:
        self._most = choose_limit(_NAMES_MAX, verbose=verbose)
        # The heading names the model's author, so the rows need not.
        self._names = {_identify(model): format_title(model.name, model.version)}
        for work in others:
            self._names.setdefault(_identify(work), _name_with_author(work))
        self._uses = Counter(self._names.values())

    def name(self, work: LoggedWork) -> str:
        """Return a work's name, version and author, and the start of its digest if another work has the same."""
        name = self._names.get(_identify(work)) or _name_with_author(work)
        if self._uses[name] > 1 and work.digest:
            return say("answer.name.digest", name=name, digest=work.digest.hex()[:_DIGEST_SHOWN])
        return name

    def join(self, works: Sequence[LoggedWork]) -> str:
        """Return the names of the first works, and count the others."""
        return list_names([self.name(work) for work in works], self._most)

    def join_distinct(self, names: Iterable[str]) -> str:
        """Return the first different ones of these names, and count the others."""
        return list_names(list(dict.fromkeys(names)), self._most)


def format_title(name: str, version: str | None = None) -> str:
    """Return ``NAME@VERSION``. A part that is not one plain word is quoted, so that it cannot pass for our words."""
    if version is None:
        return _quote(name)
    return say("answer.name.version", name=_quote(name), version=_quote(version))


def find_source_work(lineage: Lineage, edge: Derivation) -> LoggedWork:
    """Return the source of a lineage edge. It has an author only if the edge cites that author's attestation."""
    pin = find_pin(lineage, edge)
    if pin is not None:
        return LoggedWork(edge.source, truncate(pin.repository))
    if edge.basis in CITED and edge.attestation is not None:
        node = lineage.find_source(edge)
        return LoggedWork(edge.source, truncate(node.name), author=node.author, version=node.version)
    return LoggedWork.of(edge.source, None, edge.called)


def _identify(work: LoggedWork) -> tuple[bytes | str, str | None]:
    return work.digest or work.name, work.author


def _name_with_author(work: LoggedWork) -> str:
    title = format_title(work.name, work.version)
    if work.author is None:
        return title
    return say("answer.name.author", name=title, author=work.author)


def _quote(text: str) -> str:
    text = truncate(text)
    if quote_name(text) == text:
        return text
    return say("site.claims.quoted", name=text)
