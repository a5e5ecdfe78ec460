"""The ways in which a disk lies: flipped bits, wrong pages, and truncated, deleted or replaced files."""

import os
import shutil
from pathlib import Path

import lmdb
import numpy as np

PAGE = 4096
EVERYTHING = "everything deleted"
KINDS = {
    "flip": 8,
    "zeroed page": 3,
    "stale page": 3,
    "misplaced page": 3,
    "truncation": 3,
    "emptied": 2,
    "deleted": 3,
    "replaced": 2,
    EVERYTHING: 2,
}
OF_WHOLE_FILES = ("emptied", "deleted", "replaced")
FILES = {
    "data/data.mdb": 30,
    "data.spool/queue": 5,
    "data.spool/keys": 2,
    "data.index/data.mdb": 4,
    "data.publishers/data.mdb": 1,
    "data.site/index/**/*": 2,
    "data.mark": 2,
    "data.scrub": 1,
}


def choose(rng, weights):
    return rng.choices(list(weights), list(weights.values()))[0]


def choose_file(rng, folder):
    """Return one of a node's files. The store takes the place of a kind that the node does not have."""
    found = sorted(path for path in folder.glob(choose(rng, FILES)) if path.is_file() and path.stat().st_size)
    return rng.choice(found) if found else folder / "data/data.mdb"


def cut_page(data, number):
    return data[number * PAGE : (number + 1) * PAGE]


def damage(rng, path, kind, earlier):
    """Damage a file in place, and return where. ``earlier`` is its content before the latest writes."""
    if kind in OF_WHOLE_FILES:
        return damage_whole_file(path, kind, earlier)
    data = path.read_bytes()
    pages = range(-(-len(data) // PAGE))
    changed = [number for number in pages if cut_page(data, number) != cut_page(earlier, number)]
    # Recently written pages have the votes, the queue and the roots, and are few among all pages.
    prefers_changed = kind == "stale page" or rng.random() < 0.5
    number = rng.choice(changed if changed and prefers_changed else pages)
    page = cut_page(data, number)
    if kind == "truncation":
        length = rng.randrange(len(data))
        os.truncate(path, length)
        return f"to {length} of {len(data)} bytes"
    if kind == "flip":
        at = rng.choice([at for at, byte in enumerate(page) if byte] or [0])  # most zeros are unused space
        write_at(path, number * PAGE + at, bytes([page[at] ^ 1 << rng.randrange(8)]))
        return f"at byte {at} of page {number}"
    sources = {
        "zeroed page": b"",
        "stale page": cut_page(earlier, number),
        "misplaced page": cut_page(data, rng.choice(pages)),
    }
    write_at(path, number * PAGE, sources[kind].ljust(len(page), b"\0")[: len(page)])
    return f"at page {number}"


def damage_whole_file(path, kind, earlier):
    if kind == "emptied":
        os.truncate(path, 0)
    elif kind == "deleted":
        path.unlink()
    else:
        older = path.with_name("older")
        older.write_bytes(earlier)
        older.replace(path)
    return "as a whole"


def delete_everything(data):
    """Delete a stopped node's store, and all that it keeps beside it."""
    for path in data.parent.glob(f"{data.name}*"):
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()


def write_at(path, offset, data):
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), data, offset)


def flip_text(path: Path, text: bytes):
    """Flip a bit in every copy of a text in a file, also in freed pages."""
    data = path.read_bytes()
    at = data.index(text)
    while at >= 0:
        write_at(path, at, bytes([data[at] ^ 4]))
        at = data.find(text, at + 1)


def flip_value(store: Path, table: bytes, key: bytes, at: int):
    """Flip a bit of one row in a stopped node's store, and leave the row's copy alone."""
    file = (store / "data.mdb").resolve()
    with lmdb.open(str(store), readonly=True, lock=False, max_dbs=32) as env:
        database = env.open_db(table, create=False)
        with env.begin(buffers=True) as txn:
            value = txn.get(key, db=database)
            address, byte = np.frombuffer(value, "u1").ctypes.data, value[at]
            maps = Path("/proc/self/maps").read_text().splitlines()
            start = next(int(line.partition("-")[0], 16) for line in maps if line.endswith(str(file)))
    write_at(file, address - start + at, bytes([byte ^ 4]))
