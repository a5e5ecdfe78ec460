"""Read the licences and base models in model cards, for ``publish``, ``attest`` and ``pin`` (pins.md, PN5)."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import replace

from glasslog.predicates._source_names import add_former_sources, list_base_sources, read_spelling
from glasslog.predicates.field_types import Resource
from glasslog.predicates.hub_licence_ids import name_custom_licence
from glasslog.predicates.model import CardClaims, pin_base, read_pin
from glasslog.predicates.pin import HUB_PREFIX, is_on_hub, refer_to_source
from glasslog_api.parts.declared_parents import (
    ADAPTER_CONFIGURATION,
    CARD_BYTES_MAX,
    CARD_NAME,
    read_declarations,
    read_optional_file,
)
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.hub.hub_addresses import HubPin
from glasslog_artifacts.hub.hub_errors import GONE, Failure, Foreign, HubError
from glasslog_artifacts.hub.hub_requests import asking_hub
from glasslog_artifacts.hub.hub_transfers import read_past_cache
from glasslog_artifacts.hub.repository_names import find_repository
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.huggingface import UNREADABLE_BASE
from glasslog_lab.formats.safe_yaml import load_yaml

BASES_MAX = 64
_NAME_CHARACTERS_MAX = 200
_LOCATION = re.compile(r"[/\\]")
_OPTIONAL = (Failure.NO_ANSWER,)  # a release can cite its base without the Hub
_FRONT_MATTER = re.compile(rb"\s*---[ \t]*\r?\n(.*?)\r?\n---", re.DOTALL)


def list_stated_licences(card: bytes) -> list[str]:
    """Return the licences in a model card's YAML metadata, as the card spells them; none if it cannot be parsed.

    The licence ``other`` is replaced by the ``LicenseRef-`` for its name.
    """
    header = _FRONT_MATTER.match(card.removeprefix(BOM_UTF8))
    try:
        metadata = None if header is None else load_yaml(header[1], CARD_NAME)
    except ImportError, OperatingError:
        return []
    if not isinstance(metadata, dict):
        return []
    stated, name = metadata.get("license"), metadata.get("license_name")
    values = stated if isinstance(stated, list) else [stated]
    values = [name_custom_licence(name) if value == "other" and isinstance(name, str) else value for value in values]
    return [value for value in values if isinstance(value, str) and value not in ("", "other", "unknown")]


def refer_to_bases(names: Iterable[str], rename: Callable[[str], str | None], source: str) -> tuple[Resource, ...]:
    """Return references to the base models in the card of ``source``.

    ``rename`` gives a repository's present name, or None if unknown. A base that cannot be quoted gets a description in
    its place, because an allowlist would otherwise take the list for complete.
    """

    def describe(what: str) -> Resource:
        return Resource(name=f"({what} of {source[:_NAME_CHARACTERS_MAX]})")

    references, listed = dict[str | None, Resource](), list(names)
    for name in listed[:BASES_MAX]:
        shown = "".join(each if each.isprintable() else "?" for each in name[:_NAME_CHARACTERS_MAX])
        written = repository = find_repository(name)
        if written is not None and len(written) > _NAME_CHARACTERS_MAX:
            written = repository = None
        if written is not None:  # a single word is a repository only if the Hub says so
            repository = rename(written) or (written if "/" in written else None)
        if written is not None and repository is not None:
            # Readers know only the plain spellings, and a longer address may hold a token.
            spelling = shown if read_spelling(shown) == HUB_PREFIX + written else written
            reference = refer_to_source(HUB_PREFIX + repository, spelling)
        elif name == UNREADABLE_BASE:
            reference = describe("an unreadable base")
        else:  # trainers write their local paths into cards, and an address may hold a password
            reference = describe("a base at a path or address") if _LOCATION.search(name) else Resource(name=shown)
        key = reference.name if reference.uri is None else reference.uri.lower()
        references[key] = add_former_sources(references.get(key, reference), list_base_sources(reference))
    return (*references.values(), *([describe("further bases")] if listed[BASES_MAX:] else []))


class _NoAnswerError(OperatingError):
    """The Hub was not reached, because of offline mode or the network."""


def find_present_name(repository: str, tolerated: Collection[Failure] = ()) -> str | None:
    """Ask the Hub for a repository's name, such as ``openai-community/gpt2`` for ``gpt2``.

    Returns:
        None if the repository does not exist, or is private or gated.

    Raises:
        OperatingError: LOCATION-04 the Hub cannot tell at present; LOCATION-03 it rejects the token; EXTRA-01.
    """
    info = _look_up(repository, tolerated)
    return None if info is None else find_repository(info.id)


def ask_if_public(repository: str) -> bool:
    """Return whether the Hub says that anybody can see a repository. Raises as ``find_present_name``."""
    info = _look_up(repository, _OPTIONAL)
    return info is not None and info.private is False


def is_public_repository(repository: str) -> bool:
    """Do as ``ask_if_public``, but return False if the Hub cannot be asked."""
    try:
        return ask_if_public(repository)
    except OperatingError:
        return False


def fetch_card(source: str, rename: Callable[[str], str | None]) -> CardClaims:
    """Return what the present card of a Hub repository declares; nothing if it is gone, private or not served.

    ``rename`` is as for ``refer_to_bases``. Raises as ``find_present_name``.
    """
    repository = source.removeprefix(HUB_PREFIX)
    info = _look_up(repository)
    if info is None or info.private:  # the user's token may open a private card, but the log is public
        return CardClaims()
    commit = HubPin(repository, str(info.sha))
    # The Hub limits the rate of requests, so the rarer files are asked for only if it lists them.
    names = {CARD_NAME, ADAPTER_CONFIGURATION, *(file.rfilename for file in info.siblings or ())}
    declared = read_declarations(lambda name: _download_card(commit, name) if name in names else None)
    return CardClaims(declared.licence, refer_to_bases(declared.base_models, rename, source))


def _look_up(repository: str, tolerated: Collection[Failure] = ()) -> Foreign:
    """Return the client's ``ModelInfo``; None if the repository is gone."""
    try:
        with asking_hub(HUB_PREFIX + repository, tolerated) as hub:
            return hub.model_info(repository)
    except HubError as error:
        _raise_if_temporary(error)
    return None


def _raise_if_temporary(error: HubError) -> None:
    if error.failure not in {*GONE, Failure.INVALID}:
        kind = _NoAnswerError if error.failure is Failure.NO_ANSWER else OperatingError
        raise kind(error.code, f"a base model could not be looked up: {error.fact}", error.next_step) from error


def cite_hub_base(location: Location, pin: HubPin, root: bytes) -> Resource:
    """Return the reference to a base model from the Hub, with its card's claims if the card can be read.

    The Hub is asked only for an ``hf://`` location: the path of a snapshot never causes a request. Without a connection
    to the Hub, the reference has what the cache shows. ``pin`` may be another commit with the location's weights.

    Raises:
        OperatingError: LOCATION-04 the Hub answers with a temporary error.
    """
    is_url = is_on_hub(location.text)

    def rename(repository: str) -> str | None:
        with suppress(_NoAnswerError):
            return find_present_name(repository, _OPTIONAL) if is_url else None
        return None

    is_here = pin == location.pin

    def download(name: str) -> bytes | None:
        with suppress(_NoAnswerError):
            return _download_card(pin, name, _OPTIONAL) if is_url else None
        return None

    def read(name: str) -> bytes | None:
        if not is_here:
            return download(name)
        data = read_optional_file(location, name)
        if name == CARD_NAME:  # a loader does not cache the card
            return data or download(name)
        return data

    declared = read_declarations(read)
    bases = refer_to_bases(declared.base_models, rename, HUB_PREFIX + pin.repository)
    return pin_base(pin.repository, pin.commit, root, CardClaims(declared.licence, bases))


def drop_card(reference: Resource) -> Resource:
    """Return a reference without a card's claims, which depend on the release and on whether the Hub answered."""
    return reference if read_pin(reference) is None else replace(reference, annotations=None)


def _download_card(pin: HubPin, name: str, tolerated: Collection[Failure] = ()) -> bytes | None:
    """Return the card without adding it to the cached snapshot, where a pin that leaves it out would refuse it."""
    try:
        with asking_hub(pin.url, tolerated) as hub:
            size = hub.get_hf_file_metadata(hub.hf_hub_url(pin.repository, name, revision=pin.commit)).size
        return read_past_cache(pin, name, tolerated) if (size or 0) <= CARD_BYTES_MAX else None
    except HubError as error:
        _raise_if_temporary(error)
    return None
