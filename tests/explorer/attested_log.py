"""A log with a search index that validators stated, as a store and as a site."""

from __future__ import annotations

from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from glasslog_host.files.page_settings import Copy
from glasslog_store.site.mirror_site_builder import attest_site
from glasslog_store.site.search_index import IndexState, update_index
from support.audit_ledger import LAB, World

COPIES = (Copy("a.example", "https://a.example/"), Copy("b.example", "https://b.example/log/"))
LISTED = "".join(f"{name} {address}\n" for name, address in COPIES)


def make_indexed_world() -> World:
    """Return a log of one range and a little more, which can change."""
    world = World(speak=True, governs=True)
    world.add_height(world.make_blocks(LAB, (2_100, 2_100)))
    world.publish()
    return world


@cache
def find_indexed() -> IndexState:
    leaves = make_indexed_world().leaves
    with TemporaryDirectory() as folder:
        return update_index(Path(folder), len(leaves), lambda bundle: leaves[bundle * 256 : bundle * 256 + 256])


def state(world: World, validators: range, page: bytes = b"", indexed: IndexState | None = None) -> list[str]:
    """Let validators state an index, the true one unless another is given; return their names."""
    names = [world.membership.validators[each].name for each in validators]
    world.add_height([world.say(name, attest_site(indexed or find_indexed(), page)) for name in names])
    world.publish()
    return names


def list_files(folder: Path) -> dict[str, bytes]:
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
