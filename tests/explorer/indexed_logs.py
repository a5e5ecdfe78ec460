"""Logs with a search index. ``python -m explorer.indexed_logs FOLDER [ENTRIES]`` makes a long one for measurements."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from explorer.mirrors import write_mirror
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.block_body import Block
from glasslog.ledger.entry import number_entry
from glasslog.ledger.ledger import Tip
from glasslog.limits import BLOCK_ENTRIES_MAX
from glasslog.search_index.shards import SMALL
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_artifacts.weights.model_digests import measure
from glasslog_store.site.search_index import IndexState, ReadBundle, attest_index, update_index
from glasslog_trials.bench.synthetic_log import ENTRY_BYTES, StatementMaker
from support.audit_ledger import LAB, World
from support.weights_files import make_given, make_safetensors

MakeEntry = Callable[[int], bytes]


def bundles_of(leaves: Sequence[bytes]) -> ReadBundle:
    return lambda bundle: leaves[bundle * 256 : (bundle + 1) * 256]


def make_blocks(world: World, author: str, counts: Sequence[int], make_entry: MakeEntry) -> list[Block]:
    """Return an author's next blocks, of so many entries each; ``make_entry`` is given the entry's number."""
    blocks: list[Block] = []
    tip = world.state.tip(author, world.membership.genesis_hash)
    for count in counts:
        entries = [make_entry(number) for number in range(tip.next_entry, tip.next_entry + count)]
        blocks.append(block := world.make_block(entries, author=author, tip=tip))
        tip = Tip(block.header.seq, block.hash, block.next_entry)
    return blocks


def grow(world: World, size: int, author: str, make_entry: MakeEntry) -> None:
    """Add heights of two full blocks, and a last one that ends at exactly ``size`` leaves."""
    while (left := size - len(world.leaves)) > 0:
        most = BLOCK_ENTRIES_MAX
        counts = [most, most] if left > 2 * most + 8 else [left // 2] if left > most + 2 else [left - 2]
        world.add_height(make_blocks(world, author, counts, make_entry))
        world.records.clear()


def vouch(world: World, indexed: IndexState, *authors: str) -> None:
    """Add a height in which these members state a list."""
    world.add_height([world.say(author, attest_index(indexed)) for author in authors])


def export(world: World, folder: Path) -> dict[str, str]:
    """Publish a world, write it as a mirror with its index, and return what a driver needs to open it."""
    world.publish()
    opened = write_mirror(world, folder)
    update_index(folder, len(world.leaves), bundles_of(world.leaves))
    return opened


def make_long_mirror(folder: Path, model: Path, entries: int = 1_000_000) -> dict[str, str]:
    """Write a mirror of at least so many entries of 230 bytes in full blocks, with the longest tail that there can be.

    The statement of ``model`` stands in the middle of a full block, halfway. All four institutes state the index.
    """
    stated = encode_statement(make_model_attestation(make_model(measure(model), name="needle-7B"))[0])
    place = entries // 2 // BLOCK_ENTRIES_MAX * BLOCK_ENTRIES_MAX + BLOCK_ENTRIES_MAX // 2
    return write_long_mirror(folder, {place: stated}, entries)


def write_long_mirror(folder: Path, placed: Mapping[int, bytes], entries: int = 1_000_000) -> dict[str, str]:
    """Write such a mirror with the given statements, by their entry numbers among the first lab's entries."""
    world, fillers = World(speak=True), StatementMaker(ENTRY_BYTES, LAB)

    def make_entry(number: int) -> bytes:
        return number_entry(LAB, number, placed.get(number) or fillers.list(1)[0])

    size = (entries + entries // 2_000 + 64) // SMALL * SMALL
    grow(world, size + 3, LAB, make_entry)
    indexed = update_index(folder, len(world.leaves), bundles_of(world.leaves))
    vouch(world, indexed, *[one.name for one in world.membership.validators])
    grow(world, size + SMALL - 1, LAB, make_entry)
    return export(world, folder)


def write_model(path: Path) -> Path:
    path.write_bytes(make_safetensors({"weight": make_given("F32", (256, 256)), "bias": make_given("F32", (256,))}))
    return path


def main(folder: Path, entries: int = 1_000_000) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    opened = make_long_mirror(folder / "site", write_model(folder / "model.safetensors"), entries)
    for name in ("policy", "genesis"):
        (folder / name).write_text(opened[name])


if __name__ == "__main__":
    main(Path(sys.argv[1]), *map(int, sys.argv[2:]))
