"""Turn a mirror into an explorer site by adding the page, trust policy and search index (P12)."""

from __future__ import annotations

from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from glasslog.crypto.tiles import WITHHELD_FOLDER
from glasslog.search_index.attested_index_lists import HEAD_PATH, IndexAttestation, list_path
from glasslog.search_index.shards import SMALL
from glasslog.trust.policy import POLICY_BYTES_MAX, Policy
from glasslog_host.errors import StoreError
from glasslog_host.files.page_settings import PAGE_BYTES_MAX, Copy, find_network
from glasslog_host.files.static_log_files import LogFolder
from glasslog_reader.mirror.verified_copy import VerifiedCopy
from glasslog_reader.sources.static_tiles import TilesFolder
from glasslog_reader.trust_files import read_policy_file
from glasslog_store.site.mirror_site_builder import (
    PAGE,
    POLICY,
    choose_epoch,
    format_policy,
    make_site_files,
    read_page_policy,
)
from glasslog_store.site.search_index import Progress, update_index


@dataclass(frozen=True, slots=True)
class SiteOptions:
    """The options for a mirror's site: whether to create one, the log ``copies`` to list, and the user's policy file.

    If ``copies`` is None, an existing site keeps its list.
    """

    is_asked: bool = False
    copies: tuple[Copy, ...] | None = None
    trusted: Path | None = None


@dataclass(frozen=True, slots=True)
class Site:
    """The state of a site: its page's SHA-256, listed copies, indexed leaves, and validators' index attestations.

    ``has_own_policy`` is true if the file ``policy`` is the user's own and was not overwritten.
    """

    page: bytes
    copies: tuple[Copy, ...]
    has_own_policy: bool
    indexed: int = 0
    true_statements: tuple[IndexAttestation, ...] = ()
    false_statements: tuple[IndexAttestation, ...] = ()

    def to_value(self) -> dict[str, object]:
        """Return the site's state as a JSON object."""
        return {
            "page_sha256": self.page.hex(),
            "copies": [copy._asdict() for copy in self.copies],
            "own_policy": self.has_own_policy,
            "indexed": self.indexed,
            "stated": describe_index_attestations(self.true_statements),
            "stated_falsely": describe_index_attestations(self.false_statements),
        }


def describe_index_attestations(statements: tuple[IndexAttestation, ...]) -> list[dict[str, object]]:
    """Return validators' search index attestations as JSON objects."""
    return [
        {"author": attested.author, "index": attested.index, "size": attested.size, "sha256": attested.digest.hex()}
        for attested in statements
    ]


def choose_copies(folder: LogFolder, site_options: SiteOptions) -> tuple[Copy, ...] | None:
    """Return the log copies that the mirror's site should list; None if the mirror has and needs no site.

    Raises:
        StoreError: SITE-02, the folder has a different page; MIRROR-06.
    """
    page = folder.read(PAGE, PAGE_BYTES_MAX)
    network = None if page is None else find_network(page)
    has_lost_page = page is None and folder.measure(HEAD_PATH) > 0
    if network is None and not site_options.is_asked and not has_lost_page:
        return None
    if network is None and page is not None:
        raise StoreError("SITE-02", f"{folder.path / PAGE} is damaged, or is not the explorer")
    if site_options.copies is not None:
        return site_options.copies
    return () if network is None else network.copies


def update_site(folder: LogFolder, copies: tuple[Copy, ...], trusted: Path | None, progress: Progress) -> Site:
    """Update the site to the folder's checkpoint. The page is written first, because it marks the folder as a site.

    The page requires the witnesses that the ``trusted`` policy requires. Without a policy it keeps those that it has.

    Raises:
        ProtocolError: MIRROR-01, a file of the mirror is damaged; EPOCH-01 or RULES-01, the log needs newer software.
        StoreError: MIRROR-06.
    """
    copy = VerifiedCopy(TilesFolder(folder.path))
    genesis, epoch_history = copy.read_epochs()
    witnessing = (
        read_page_policy(folder.read(PAGE, PAGE_BYTES_MAX))
        if trusted is None
        else Policy.parse(read_policy_file(trusted))
    )
    front = make_site_files(genesis, choose_epoch(genesis, epoch_history, copy.size, copy.note), copies, witnessing)
    if folder.read(PAGE, len(front.page)) != front.page:
        folder.put(PAGE, front.page)
    policy, is_own = folder.read(POLICY, POLICY_BYTES_MAX) or None, False
    if policy != front.policy:
        is_trusted = policy is not None and trusted is not None and trusted.samefile(folder.path / POLICY)
        is_own = is_trusted or policy not in (
            None,
            *(format_policy(genesis, epoch_info) for epoch_info in epoch_history),
        )
        if not is_own:
            folder.put(POLICY, front.policy)
    page = sha256(front.page).digest()
    if copy.size < SMALL:
        return Site(page, copies, is_own)
    indexed = update_index(folder.path, copy.size, copy.leaves, progress, restore=True)
    true = tuple([attested for attested in indexed.stated if _hash_list(folder, attested.size) == attested.digest])
    false = tuple([attested for attested in indexed.stated if attested not in true])
    # Nothing here confirms the search terms in a stub, so a different index does not show that a validator erred.
    has_stubs = next(folder.list_files(WITHHELD_FOLDER), None) is not None
    return Site(page, copies, is_own, indexed.size, true, () if has_stubs else false)


def _hash_list(folder: LogFolder, size: int) -> bytes:
    return sha256(folder.read(list_path(size), PAGE_BYTES_MAX) or b"").digest()
