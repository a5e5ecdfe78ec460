"""Makes a mirror a site: the explorer's page, the policy and the search index (specs/mirror.md, P12)."""

from __future__ import annotations

from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from glasslog.policy import POLICY_BYTES_MAX
from glasslog.searching.lists import Stated, list_path
from glasslog.searching.shards import SMALL
from glasslog_explorer.index import Progress, update_index
from glasslog_explorer.page import PAGE_BYTES_MAX, Copy, find_network
from glasslog_explorer.site import PAGE, POLICY, choose_tenure, format_policy, make_front
from glasslog_host.errors import StoreError
from glasslog_host.log_folder import LogFolder
from glasslog_reader.mirror.verified import VerifiedCopy
from glasslog_reader.sources.tlog import TilesFolder


@dataclass(frozen=True, slots=True)
class SiteWish:
    """Whether a mirror is to become a site; its ``copies``, unless they stay; the ``trusted`` policy file."""

    is_asked: bool = False
    copies: tuple[Copy, ...] | None = None
    trusted: Path | None = None


@dataclass(frozen=True, slots=True)
class Site:
    """What a site has: the page's SHA-256, its copies, how many leaves are indexed, what validators last said of that.

    ``has_own_policy``: the file ``policy`` is its user's, and was left as it is.
    """

    page: bytes
    copies: tuple[Copy, ...]
    has_own_policy: bool
    indexed: int = 0
    true_statements: tuple[Stated, ...] = ()
    false_statements: tuple[Stated, ...] = ()

    def to_value(self) -> dict[str, object]:
        """Return the JSON object."""
        return {
            "page_sha256": self.page.hex(),
            "copies": [copy._asdict() for copy in self.copies],
            "own_policy": self.has_own_policy,
            "indexed": self.indexed,
            "stated": list_stated(self.true_statements),
            "stated_falsely": list_stated(self.false_statements),
        }


def list_stated(statements: tuple[Stated, ...]) -> list[dict[str, object]]:
    """Return validators' statements of the index as JSON has them."""
    return [
        {"author": one.author, "index": one.index, "size": one.size, "sha256": one.digest.hex()} for one in statements
    ]


def choose_copies(folder: LogFolder, wish: SiteWish) -> tuple[Copy, ...] | None:
    """Return the copies of the site that a mirror is, or is to become; None where it is to be none.

    Raises:
        StoreError: SITE-02, another page is in the way; MIRROR-06.
    """
    page = folder.read(PAGE, PAGE_BYTES_MAX)
    network = None if page is None else find_network(page)
    if network is None and not wish.is_asked:
        return None
    if network is None and page is not None:
        raise StoreError("SITE-02", f"{folder.path / PAGE} is another page than the explorer, or a damaged one")
    if wish.copies is not None:
        return wish.copies
    return () if network is None else network.copies


def update_site(folder: LogFolder, copies: tuple[Copy, ...], trusted: Path | None, progress: Progress) -> Site:
    """Bring the site up to the checkpoint that lies in the folder. The page comes first: it marks a site.

    Raises:
        ProtocolError: MIRROR-01, a file of the mirror was damaged; EPOCH-01 or RULES-01, the log needs newer software.
        StoreError: MIRROR-06.
    """
    copy = VerifiedCopy(TilesFolder(folder.path))
    genesis, tenures = copy.read_epochs()
    front = make_front(genesis, choose_tenure(genesis, tenures, copy.size, copy.note), copies)
    if folder.read(PAGE, len(front.page)) != front.page:
        folder.put(PAGE, front.page)
    policy, is_own = folder.read(POLICY, POLICY_BYTES_MAX), False
    if policy != front.policy:
        is_trusted = policy is not None and trusted is not None and trusted.samefile(folder.path / POLICY)
        is_own = is_trusted or policy not in (None, *(format_policy(genesis, tenure) for tenure in tenures))
        if not is_own:
            folder.put(POLICY, front.policy)
    page = sha256(front.page).digest()
    if copy.size < SMALL:
        return Site(page, copies, is_own)
    indexed = update_index(folder.path, copy.size, copy.leaves, progress)
    true = tuple([one for one in indexed.stated if _hash_list(folder, one.size) == one.digest])
    return Site(page, copies, is_own, indexed.size, true, tuple([one for one in indexed.stated if one not in true]))


def _hash_list(folder: LogFolder, size: int) -> bytes:
    return sha256(folder.read(list_path(size), PAGE_BYTES_MAX) or b"").digest()
