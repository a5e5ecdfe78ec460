"""A history of two labs as a site: long enough to have a search index, which two institutes attested."""

from __future__ import annotations

from collections.abc import Generator, Iterable
from contextlib import contextmanager
from pathlib import Path

from explorer.browser import Host, host
from explorer.mirrors import write_mirror
from glasslog_explorer.page import make_page
from glasslog_host.files.page_settings import Copy
from glasslog_reader.mirror.verified_copy import VerifiedCopy
from glasslog_reader.sources.static_tiles import TilesFolder
from glasslog_store.site.mirror_site_builder import choose_epoch, make_site_files
from glasslog_store.site.search_index import IndexState, attest_index, update_index
from support.audit_ledger import OTHER_LAB, World
from support.claims_ledger import Story, root

FILLING = 4_100  # entries, so that there is a range of the index
MODEL, DATASET = f"model/{root('tuned').hex()}", f"dataset/{root('corpus').hex()}"


def tell(story: Story | None = None) -> Story:
    """Make a story's ledger, among validators that can state something and change their network."""
    story = story or Story()
    story.world = world = World(speak=True, governs=True)
    world.add_height(world.say_rules(range(4)))
    story.grow()
    return story


def index(world: World, folder: Path) -> IndexState:
    return update_index(folder, len(world.leaves), lambda bundle: world.leaves[256 * bundle : 256 * (bundle + 1)])


def lengthen(world: World, folder: Path) -> None:
    """Add entries that nobody looks for, and two validators' attestations of the index."""
    world.add_height(world.make_blocks(OTHER_LAB, [FILLING // 2] * 2))
    folder.mkdir(parents=True, exist_ok=True)
    attested = attest_index(index(world, folder))
    world.add_height([world.say(validator.name, attested) for validator in world.membership.validators[:2]])
    world.publish()


def write_page(world: World, folder: Path, copies: Iterable[Copy] = ()) -> None:
    page = make_page(world.policy.format().decode(), world.membership.genesis_hash, world.founded.origin, copies)
    (folder / "index.html").write_bytes(page)


def write_site(world: World, folder: Path, copies: Iterable[Copy] = ()) -> Path:
    write_mirror(world, folder)
    index(world, folder)
    write_page(world, folder, copies)
    return folder


@contextmanager
def host_mirror(folder: Path) -> Generator[Host]:
    """Serve any mirror with the page that is built now, and write nothing into its folder."""
    copy = VerifiedCopy(TilesFolder(folder))
    genesis, epochs = copy.read_epochs()
    page = make_site_files(genesis, choose_epoch(genesis, epochs, copy.size, copy.note), ()).page
    with host(folder) as site:
        site.changed["index.html"] = page
        yield site


def list_places(story: Story) -> dict[str, str]:
    """Every page, by its name."""
    lab = story.steps["tuned"].author
    return {
        "look-up": "",
        "search": "search/tuned",
        "digest": f"search/{root('tuned').hex()}",
        "list": "list/model",
        "model": MODEL,
        "dataset": DATASET,
        "lab": f"lab/{lab}",
        "entry": f"entry/{story.indices['release']}",
        "record": "record",
        "text": "text",
        "wall": "wall",
        "about": "about",
    }
