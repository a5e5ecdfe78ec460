"""Keep the name of a private Hub repository out of the log, if that repository is a model's base."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model, read_pin
from glasslog.predicates.pin import HUB_PREFIX, Pin
from glasslog.predicates.training import TrainingRun
from glasslog_api.arguments import OnNote
from glasslog_api.parts.model_cards import ask_if_public
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.verify.result import Reason
from glasslog_host.errors import OperatingError
from glasslog_reader.searching.log_entry import select


class BasePrivacy:
    """Decides once for each repository whether a base's reference may name it.

    ``logged`` are references that are already public. ``warnings`` are about repositories that may be public, and are
    not named because the Hub could not be asked.
    """

    def __init__(self, own: OwnEntries, on_note: OnNote, logged: Iterable[Resource] = ()) -> None:
        self._own = own
        self._on_note = on_note
        self._may_name = {pin.repository: True for pin in map(read_pin, logged) if pin is not None}
        self.warnings = list[Reason]()

    def hide(self, reference: Resource) -> Resource:
        """Return a reference as it may be logged: that to a private repository keeps only its digests."""
        pin = read_pin(reference)
        if pin is None:
            return reference
        if pin.repository not in self._may_name:
            self._may_name[pin.repository] = self._decide(pin.repository, pin.root)
        if self._may_name[pin.repository]:
            return reference
        author = (reference.annotations or {}).get("author")
        digest = {name: value for name, value in (reference.digest or {}).items() if name in (TENSORS, STATEMENT)}
        return Resource(digest=digest, annotations=None if author is None else {"author": author})

    def _decide(self, repository: str, root: bytes) -> bool:
        # Having no token proves nothing: another job or user may have put a private repository into the cache.
        if self._is_logged(repository, root):
            return True
        source = HUB_PREFIX + repository
        try:
            is_public = ask_if_public(repository)
        except OperatingError as error:
            fact = (
                f"the base {source} is cited by its content root alone, because it may be private and the Hub cannot "
                f"be asked: {error.fact}"
            )
            self.warnings.append(Reason("base-not-cited", fact, "run the command where the Hub can be reached"))
            return False
        if not is_public:
            self._on_note(f"The base {source} is not public, so it is cited by its content root alone.")
        return is_public

    def _is_logged(self, repository: str, root: bytes) -> bool:
        """Return whether a pin, or one of the author's models or runs, already names these weights' repository."""
        lookup = self._own.lookup
        if lookup is None:
            return False
        own = self._own.find([root], [Model, Pin, TrainingRun])
        pins = own
        with suppress(OperatingError):  # too many attestations of others must not stop a publication
            pins = lookup.find([root], types=[Pin], subjects_only=True)
        cited = [base for _, model in select(own, Model) for base in model.base_model]
        cited += (run.parent for _, run in select(own, TrainingRun) if run.parent is not None)
        sources = {HUB_PREFIX + pin.repository for pin in map(read_pin, cited) if pin is not None}
        sources |= {pin.source for _, pin in select(pins, Pin)}
        return (HUB_PREFIX + repository).lower() in map(str.lower, sources)
