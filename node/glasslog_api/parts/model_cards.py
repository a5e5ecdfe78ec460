"""Read the licence and base models in a model card, for ``publish``, ``attest`` and ``pin`` (pins.md, PN5)."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from glasslog.predicates.field_types import Resource
from glasslog.predicates.model import CardClaims, pin_base, read_pin
from glasslog.predicates.pin import HUB_PREFIX, is_on_hub, refer_to_source
from glasslog_host.errors import OperatingError
from glasslog_lab._formats.huggingface import UNREADABLE_BASE, DeclaredFacts, add_adapter_base, read_declared
from glasslog_lab._formats.safe_yaml import load_yaml
from glasslog_lab._hub_addresses import HubPin, find_repository
from glasslog_lab._hub_downloads import import_hub
from glasslog_lab._locations import Location

CARD_NAME = "README.md"
ADAPTER_CONFIGURATION = "adapter_config.json"
CARD_BYTES_MAX = 16 << 20
BASES_MAX = 64
_NAME_CHARACTERS_MAX = 200
_LOCATION = re.compile(r"[/\\]")
_TIMEOUT_SECONDS = 5.0
_FRONT_MATTER = re.compile(rb"\s*---[ \t]*\r?\n(.*?)\r?\n---", re.DOTALL)


def read_card(card: bytes | None, adapter_configuration: bytes | None) -> DeclaredFacts:
    """Return what a model card declares, with the base that an adapter's configuration names. Either may be absent."""
    return add_adapter_base(read_declared(card or b""), adapter_configuration)


def list_stated_licences(card: bytes) -> list[str]:
    """Return the licences in a model card's YAML metadata, as the card spells them; none if it cannot be parsed."""
    header = _FRONT_MATTER.match(card.removeprefix(BOM_UTF8))
    try:
        metadata = None if header is None else load_yaml(header[1], CARD_NAME)
    except (ImportError, OperatingError):
        return []
    if not isinstance(metadata, dict):
        return []
    stated = metadata.get("license_name" if metadata.get("license") == "other" else "license")
    values = stated if isinstance(stated, list) else [stated]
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
        repository = find_repository(shown) if shown == name else None
        if repository is not None:  # a single word is a repository only if the Hub says so
            repository = rename(repository) or (repository if "/" in repository else None)
        if repository is not None:
            reference = refer_to_source(HUB_PREFIX + repository, shown)
        elif name == UNREADABLE_BASE:
            reference = describe("an unreadable base")
        else:  # trainers write their local paths into cards, and an address may hold a password
            reference = describe("a base at a path or address") if _LOCATION.search(name) else Resource(name=shown)
        references.setdefault(reference.uri or reference.name, reference)
    return (*references.values(), *([describe("further bases")] if listed[BASES_MAX:] else []))


def find_present_name(repository: str) -> str | None:
    """Ask the Hub for a repository's name, such as ``openai-community/gpt2`` for ``gpt2``; None without an answer."""
    with suppress(Exception):  # whatever the client raises, the card's own spelling is kept
        return find_repository(import_hub(repository).model_info(repository, timeout=_TIMEOUT_SECONDS).id)
    return None


def cite_hub_base(location: Location, pin: HubPin, root: bytes) -> Resource:
    """Return the reference to a base model from the Hub, with its card's claims if the card can be read.

    The Hub is asked only for an ``hf://`` location: the path of a snapshot never causes a request.
    """
    is_url = is_on_hub(location.text)
    data = _read_file(location, CARD_NAME) or (_download_card(pin) if is_url else None)
    declared = read_card(data, _read_file(location, ADAPTER_CONFIGURATION))
    bases = refer_to_bases(
        declared.base_models, lambda name: find_present_name(name) if is_url else None, HUB_PREFIX + pin.repository
    )
    return pin_base(pin.repository, pin.commit, root, CardClaims(declared.licence, bases))


def drop_card(reference: Resource) -> Resource:
    """Return a reference without a card's claims, which depend on the release and on whether the Hub answered."""
    return reference if read_pin(reference) is None else replace(reference, annotations=None)


def _read_file(location: Location, name: str) -> bytes | None:
    with suppress(OperatingError):
        return location.read_file(name, CARD_BYTES_MAX)
    return None


def _download_card(pin: HubPin) -> bytes | None:
    """Return the card without adding it to the cached snapshot, where a pin that leaves it out would refuse it."""
    with suppress(Exception):  # whatever the client raises, a base is cited without its card
        hub: Any = import_hub(pin.url)
        # Unlike a download, this request is not retried, so an unreachable Hub costs seconds at most.
        url = hub.hf_hub_url(pin.repository, CARD_NAME, revision=pin.commit)
        if (hub.get_hf_file_metadata(url, timeout=_TIMEOUT_SECONDS).size or 0) <= CARD_BYTES_MAX:
            with hub.utils.disable_progress_bars(), TemporaryDirectory() as cache:
                return Path(
                    hub.hf_hub_download(pin.repository, CARD_NAME, revision=pin.commit, cache_dir=cache)
                ).read_bytes()
    return None
