"""Notices about a test's entries, and copies of its site in which stubs replace them."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path

from glasslog.claims.index.stub_description import make_stub
from glasslog.ledger.stub import Stub
from glasslog.withholding.notices import make_notice
from glasslog_host.files.static_log_files import LogFolder
from glasslog_store.bundle_files import replace_bundle
from support.audit_ledger import World

FIRST, SECOND = "institute-0.example", "institute-1.example"


def stub_of(world: World, index: int) -> Stub:
    return make_stub(world.leaves[index], world.membership.genesis_hash)


def confirm(world: World, *indices: int, reference: str = "case 7") -> None:
    """Let f + 1 validators log true notices about some entries."""
    stubs = {index: stub_of(world, index) for index in indices}
    world.add_height(
        [
            world.say(FIRST, *(make_notice("withhold", index, stub, reference) for index, stub in stubs.items())),
            world.say(SECOND, *(make_notice("confirm", index, stub) for index, stub in stubs.items())),
        ]
    )


def withhold(world: World, site: Path, copy: Path, stubs: Mapping[int, Stub | bytes]) -> Path:
    """Copy a site, with stubs at some log indices."""
    shutil.copytree(site, copy)
    leaves = list(world.leaves)
    for index, stub in stubs.items():
        leaves[index] = stub if isinstance(stub, bytes) else stub.encode()
    for number in {index // 256 for index in stubs}:
        replace_bundle(LogFolder(copy), number, leaves[256 * number : 256 * (number + 1)])
    return copy
