"""Say what a pin would put into the log although it may be private."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from glasslog.predicates.model import list_with_ancestors, read_card
from glasslog.predicates.pin import HUB_PREFIX, Pin, is_on_hub
from glasslog.text.quoting import quote_source
from glasslog_api.pin.hub_commit import HubCommit
from glasslog_api.verify.search.pinned_references import list_pinned_references
from glasslog_artifacts.hub.hub_addresses import find_hub_repository
from glasslog_artifacts.hub.hub_errors import GONE, Failure, HubError
from glasslog_artifacts.hub.hub_requests import asking_hub

_PERMANENT = "Everybody who can read the log sees that, and it cannot be removed."


class Disclosure(NamedTuple):
    """A name that may be private, and the sentence that says how a pin would make it public."""

    name: str
    sentence: str


def list_hub_disclosures(head: HubCommit, pin: Pin) -> Iterator[Disclosure]:
    """Yield the repository of a pin from the Hub if it is private, and each other private one that the pin names.

    Raises:
        OperatingError: LOCATION-04 the Hub cannot tell at present.
    """
    if head.is_private:
        what = "its name, its files' names and digests, and the licence and base models of its model card"
        yield Disclosure(head.source, f"{head.source} is a private repository, and its pin has {what}. {_PERMANENT}")
    # The card of a private repository is never quoted, so an ancestor with a licence is public.
    unquoted = (base.uri for base in list_with_ancestors(pin.card_base_models) if read_card(base).licence is None)
    for source in dict.fromkeys(unquoted):
        if source is not None and is_on_hub(source) and _is_private(source):
            fact = f"The base model {source} is a private repository, and the pin names it."
            yield Disclosure(source, f"{fact} {_PERMANENT}")
    bases = {(base.uri or "").lower() for base in list_with_ancestors(pin.card_base_models)}
    for source in _list_referenced(pin):
        if source.lower() not in {*bases, head.source.lower()} and _is_private(source):
            fact = f"The model loads the private repository {source}, and the pin names it."
            yield Disclosure(source, f"{fact} {_PERMANENT}")


def list_local_disclosures(pin: Pin) -> Iterator[Disclosure]:
    """Yield the repositories that a pin of a folder names as bases. The Hub is not asked whether they are private."""
    for source in filter(None, (base.uri for base in pin.card_base_models)):
        fact = f"The pin names the base model {quote_source(source)} of the model card, even if that is private."
        yield Disclosure(source, f"{fact} {_PERMANENT}")


def list_names(pin: Pin) -> set[str]:
    """Return the sources that a pin has made public, in lower case."""
    bases = filter(None, (base.uri for base in list_with_ancestors(pin.card_base_models)))
    return {source.lower() for source in (pin.source, *bases, *_list_referenced(pin))}


def _list_referenced(pin: Pin) -> list[str]:
    referenced = (find_hub_repository(each.reference.address) for each in list_pinned_references(pin))
    return list(dict.fromkeys(HUB_PREFIX + name for name in referenced if name is not None))


def _is_private(source: str) -> bool:
    try:
        with asking_hub(source) as hub:
            return bool(hub.model_info(source.removeprefix(HUB_PREFIX)).private)
    except HubError as error:
        if error.failure not in {*GONE, Failure.INVALID}:
            raise
        return False  # the pin has only what a card says about it
