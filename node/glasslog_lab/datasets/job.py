"""What a pass over a data set is asked to do, and where it keeps its work: known without loading any reader (D25)."""

from __future__ import annotations

import hmac
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path

from glasslog_lab.datasets.options import ReadOptions
from glasslog_lab.datasets.pieces import Keying
from glasslog_lab.datasets.software import describe_software

LEVELS = ("exact", "normal", "sequences")
KEPT_NAMES = (*LEVELS, "journal", "index", "lock")
_SECRET = b"glasslog/partial-index/v1\0"


@dataclass(frozen=True, slots=True)
class Job:
    """What all tasks of one pass have in common."""

    options: ReadOptions
    keying: Keying
    wants_md5: frozenset[str] = frozenset()


def find_folder(index: Path) -> Path:
    """Return where the work for an index is kept until it is done."""
    return index.with_name(index.name + ".partial")


def list_leftovers(index: Path) -> list[Path]:
    """Return all that a pass may have left beside an index."""
    return [find_folder(index) / name for name in KEPT_NAMES]


def identify(job: Job) -> bytes:
    """Return a digest of all that keys depend on, but for the files."""
    keying = job.keying
    secret = None if keying.blinding is None else hmac.digest(keying.blinding.secret, _SECRET, "sha256")
    sequences = None if keying.sequences is None else (keying.sequences.epoch, keying.sequences.one_in)
    software = describe_software(with_arrow=True)
    told = replace(job.options, tmp=None), sorted(job.wants_md5), sequences, secret, software
    return sha256(ascii(told).encode()).digest()
