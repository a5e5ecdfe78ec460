"""Say what a pin would put into the log although it may be private."""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.predicates.pin import Pin, is_on_hub
from glasslog.quoting import quote_source
from glasslog_api.pin.hub_commit import HubCommit, read_commit
from glasslog_host.errors import OperatingError

_PERMANENT = "Everybody who can read the log sees that, and it cannot be removed."


def list_hub_disclosures(head: HubCommit, pin: Pin) -> Iterator[str]:
    """Yield a warning if the repository of a pin from the Hub is private, and one for each private base.

    Raises:
        OperatingError: LOCATION-04 the Hub cannot tell at present.
    """
    if head.is_private:
        what = "its name, its files' names and digests, and the licence and base models of its model card"
        yield f"{head.source} is a private repository, and its pin has {what}. {_PERMANENT}"
    for base in pin.card_base_models:
        if base.uri is not None and is_on_hub(base.uri) and _is_private(base.uri):
            yield f"The base model {base.uri} is a private repository, and the pin names it. {_PERMANENT}"


def list_local_disclosures(pin: Pin) -> Iterator[str]:
    """Yield a warning if a pin of a folder names base models. The Hub is not asked whether they are private."""
    if bases := ", ".join(quote_source(base.uri or base.name or "") for base in pin.card_base_models):
        yield f"The pin names the base models in the model card, even private ones: {bases}. {_PERMANENT}"


def _is_private(source: str) -> bool:
    try:
        return read_commit(source, "main").is_private
    except OperatingError as error:
        if error.code == "LOCATION-04":
            raise
        return False  # the pin has only what the model's own card says about it
