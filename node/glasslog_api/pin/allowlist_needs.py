"""Find the further pins that an allowlist needs before it allows a pinned model (specs/reference/allowlist.md)."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from functools import cache
from typing import Literal, NamedTuple

from glasslog.claims.verdict.ancestor_licences import Ancestor
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source
from glasslog.text.quoting import quote_source
from glasslog_api.parts.declared_parents import CARD_BYTES_MAX, CARD_NAME
from glasslog_api.pin.history import PinHistory
from glasslog_api.pin.hub_commit import HubCommit, read_commit
from glasslog_api.pin.source_files import SourceFiles
from glasslog_api.pin.targets import Target
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_artifacts.hub.hub_addresses import find_hub_repository, parse_hub_url
from glasslog_artifacts.hub.hub_errors import is_gone
from glasslog_artifacts.weights.loader_references import LoaderReference
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.huggingface import read_declared

_REFERENCES_MAX = 64  # for one model, because the Hub limits the rate of requests
_EXCUSE = 'its rule has accept_warnings = ["outside-reference"]'


class _Repository(NamedTuple):
    """What the log and the Hub know of an address. ``head`` and ``problem`` are None if the Hub did not say.

    The ``state`` is ``pending`` if the present command pins it. A ``problem`` is a lasting reason why nobody can.
    """

    key: tuple[bytes, str | None]
    state: Literal["pinned", "pending", "withdrawn", "unpinned"]
    head: HubCommit | None
    problem: OperatingError | None


class AllowlistNeeds:
    """Collects the ``addresses`` that are still to be pinned, for all models of one command.

    The Hub is asked only about what a model on the Hub names. Otherwise it would learn what a private model is made of.
    """

    def __init__(self, own: OwnEntries, targets: Iterable[Target]) -> None:
        self._own, self._read_commit = own, cache(read_commit)
        self._pending = {(digest_source(target.source), target.revision) for target in targets}
        self._needed = dict[tuple[bytes, str | None], str]()  # by present name and revision

    @property
    def addresses(self) -> list[str]:
        """The addresses to pin. One without a revision is left out if another names a revision of its repository."""
        specific = {key for key, revision in self._needed if revision is not None}
        return [each for (key, revision), each in self._needed.items() if revision is not None or key not in specific]

    def describe(self, pin: Pin, references: Iterable[LoaderReference], ancestors: Iterable[Ancestor]) -> Iterator[str]:
        """Yield a note for each reference and ancestor for which an allowlist would refuse a pin's model.

        Raises:
            OperatingError: the log or a configuration file cannot be read.
        """
        self._pending.add((digest_source(pin.source), pin.revision or pin.commit))  # under its present name
        asks_hub = pin.commit is not None
        waiting, seen = [("", reference) for reference in references], set[str]()
        for owner, reference in waiting:  # grows during the loop
            if (key := reference.address or reference.value) in seen:
                continue
            if len(seen) == _REFERENCES_MAX:
                yield f"The model has more than {_REFERENCES_MAX} references, and the others were not examined."
                break
            seen.add(key)
            found = self._look_up(reference.address, asks_hub=asks_hub)
            if (need := self._explain_reference(reference, found)) is not None:
                yield f"{owner}{reference.sentence}. {need}."
            if found is not None and found.head is not None and found.state != "pending":
                files = SourceFiles.on_hub(found.head)
                waiting += ((f"In {key}, ", each) for each in files.read_pointers(files.names).references)
        for ancestor in ancestors:
            if not any(each.vouches for each in ancestor.declarations):
                yield from self._explain_ancestor(ancestor.names[0], asks_hub=asks_hub)

    def _explain_reference(self, reference: LoaderReference, found: _Repository | None) -> str | None:
        if reference.address is None:
            return f"An allowlist refuses the model unless it also allows the files there, or {_EXCUSE}"
        if found is None:
            return f"Only models can be pinned, so an allowlist refuses this one unless {_EXCUSE}"
        if found.state in ("pinned", "pending"):
            return None
        if found.state == "withdrawn":
            return f"You withdrew your pin of {reference.address}, which an allowlist needs too"
        if found.problem is not None:
            return f"An allowlist needs a pin of that too, but {found.problem.fact}"
        self._needed.setdefault(found.key, reference.address)
        return f"An allowlist needs a pin of {reference.address} too, and you have none"

    def _explain_ancestor(self, name: str, *, asks_hub: bool) -> Iterator[str]:
        found = self._look_up(name, asks_hub=asks_hub)
        if found is not None and found.state == "pending":
            return
        fact = f"The licence of its ancestor {quote_source(name)} is unknown, so a rule with licenses refuses the model"
        if found is not None and found.state == "unpinned" and found.problem is None and _may_have_licence(found.head):
            self._needed.setdefault(found.key, name)
            yield f"{fact} while that ancestor is not pinned."
        else:  # a pin would record no licence either
            yield f"{fact}. If you have checked it, add {json.dumps(name)} to accept_ancestors in the rule."

    def _look_up(self, address: str | None, *, asks_hub: bool) -> _Repository | None:
        """Return None unless the address names a model on the Hub."""
        if address is None or (repository := find_hub_repository(address)) is None:
            return None
        sources, revision, head, problem = [HUB_PREFIX + repository], parse_hub_url(address).revision, None, None
        if asks_hub and not self._is_pending(sources, revision):
            try:
                head = self._read_commit(sources[0], revision or "main")
                sources.append(head.source)
            except OperatingError as error:
                problem = error if is_gone(error) else None
        key = (digest_source(sources[-1]), revision)
        if self._is_pending(sources, revision):
            return _Repository(key, "pending", head, problem)
        history = PinHistory.read(self._own, *sources)
        pins = [each for each in history.pins if each.disowned_at is None and _is_at(each.predicate, revision, head)]
        if any(each in pins for each in history.standing):
            return _Repository(key, "pinned", head, problem)
        return _Repository(key, "withdrawn" if pins else "unpinned", head, problem)

    def _is_pending(self, sources: Iterable[str], revision: str | None) -> bool:
        keys = set(map(digest_source, sources))
        return any(key in keys and revision in (None, pinned) for key, pinned in self._pending)


def _is_at(pin: Pin, revision: str | None, head: HubCommit | None) -> bool:
    """Return whether a pin is of a revision. An address without one stands for any approved commit."""
    return revision in (None, pin.revision, pin.commit) or (head is not None and head.commit == pin.commit)


def _may_have_licence(head: HubCommit | None) -> bool:
    if head is None:
        return True
    card = head.files.get(CARD_NAME)
    return (
        card is not None
        and card.size <= CARD_BYTES_MAX
        and read_declared(head.read(CARD_NAME) or b"").licence is not None
    )
