"""Measure and bound what a replica keeps beside the log, without knowing its tables.

Memory is everything that is reachable from the replica, and what the protocol's modules gained during the run. All
replicas of a simulation share those modules, so their caches are measured once.
"""

from __future__ import annotations

import gc
import sys
from collections import Counter
from collections.abc import Iterable
from enum import Enum
from types import BuiltinFunctionType, FunctionType, ModuleType

from glasslog.limits import PENDING_BLOCKS_PER_AUTHOR_MAX
from system.simulation.oracles.violation import Violation
from system.simulation.persistent.network import SimulatedNetwork

PACKAGES = tuple(f"glasslog.{name}" for name in ("consensus", "crypto", "encoding", "ledger", "reconfiguration"))
BYTES_PER_MEMBER = 192 << 10  # its votes, proposals, cosignatures and requests, in all views that a replica accepts
BYTES_PER_BLOCK = 1_200  # for the header and index entries of a pending block, in addition to its entries
BYTES_PER_HEIGHT = 2_048  # for recent heights and the Merkle tree's edge, which are part of the log
RECENT_MAX = 1_024  # heights, and finalized blocks, that get such an allowance
_CODE = (type, ModuleType, BuiltinFunctionType, Enum)


def deep_size(roots: Iterable[object], skip: Iterable[object] = ()) -> int:
    """Return the bytes of all data that is reachable from the roots, including the variables of closures."""
    seen, pending, total = {id(each) for each in skip}, list(roots), 0
    while pending:
        value = pending.pop()
        if id(value) in seen:
            continue
        seen.add(id(value))
        if isinstance(value, FunctionType):
            pending += value.__closure__ or ()
        elif not isinstance(value, _CODE):
            total += sys.getsizeof(value)
            pending += gc.get_referents(value)
            if isinstance(value, dict):
                pending += value  # the garbage collector does not list keys that are strings
    return total


def module_variables() -> dict[str, object]:
    """Return the caches and other mutable variables of the protocol's modules and of their classes, by name."""
    found = dict[str, object]()
    for module_name, module in list(sys.modules.items()):
        if not module_name.startswith(PACKAGES):
            continue
        classes = [each for each in vars(module).values() if isinstance(each, type) and each.__module__ == module_name]
        for owner in (module, *classes):
            for name, value in vars(owner).items():
                if not name.startswith("__") and _may_grow(value):
                    found[f"{owner.__name__}.{name}"] = value
    return found


def _may_grow(value: object) -> bool:
    if isinstance(value, _CODE):
        return False
    is_container = isinstance(value, dict | list | set | bytearray) or hasattr(value, "cache_clear")
    return is_container or type(value).__module__.startswith(("glasslog", "collections", "weakref"))


class Footprint:
    """The oracle for the honest nodes' memory and disks. Creating it empties the caches of functions."""

    def __init__(self, network: SimulatedNetwork) -> None:
        self._network = network
        variables = module_variables().values()
        for value in variables:
            if (clear := getattr(value, "cache_clear", None)) is not None:
                clear()
        self._baseline = deep_size(variables)
        self.bound = BYTES_PER_MEMBER * len(network.genesis.names)

    def measure(self) -> dict[tuple[str, str], int]:
        """Return the bytes beyond pending blocks and recent heights, by resource and owner. They can be negative.

        Raises:
            Violation: A node exceeds a bound.
        """
        network = self._network
        recent = BYTES_PER_HEIGHT * min(max(map(network.height, network.disks)), RECENT_MAX)
        sizes = {("MEMORY", "the modules"): deep_size(module_variables().values()) - self._baseline - recent}
        recent += BYTES_PER_BLOCK // 2 * min(len(network.final_blocks), RECENT_MAX)
        for name, replica in network.replicas.items():
            if name in network.faulty:
                continue
            self.check_blocks(name)
            disk = network.disks[name]
            blocks = sum(BYTES_PER_BLOCK + len(block.entries) for block in disk.durable.blocks.values())
            sizes["MEMORY", name] = deep_size([replica]) - blocks - recent
            sizes["DISK", name] = deep_size([disk.durable, disk.approved], skip=[disk.durable.blocks]) - recent
        for (resource, owner), size in sizes.items():
            if size > self.bound:
                largest = self.largest_part(resource, owner)
                raise Violation(
                    f"{resource} of {owner} exceeds {self.bound >> 10} KiB beside the log, most in {largest}"
                )
        return sizes

    def check_blocks(self, name: str) -> None:
        """Bound the stored blocks that are not in the log. Each is within a quota, so their number bounds the bytes.

        The author and each validator may give a node a reason to store two versions of a block.
        """
        network = self._network
        durable = network.disks[name].durable
        versions_max = 2 * (1 + len(network.validators))
        pending = [ref for ref in durable.blocks if ref.hash not in network.final_blocks]
        for (author, seq), versions in Counter((ref.author, ref.seq) for ref in pending).items():
            if versions > versions_max:
                raise Violation(f"DISK of {name} has {versions} versions of block {seq} of {author}")
        for author, blocks in Counter(ref.author for ref in pending).items():
            if blocks > versions_max * PENDING_BLOCKS_PER_AUTHOR_MAX:
                raise Violation(f"DISK of {name} has {blocks} pending blocks of {author}")
        for ref in pending:
            member = durable.epoch.members.member(ref.author)
            if member is None or len(durable.blocks[ref].entries) > member.quota_bytes:
                raise Violation(f"DISK of {name} has a block of {ref.author} that no quota covers")

    def largest_part(self, resource: str, owner: str) -> str:
        """Return the name of the variable or attribute that holds the most data."""
        network = self._network
        if owner not in network.replicas:
            variables = module_variables()
            return max(variables, key=lambda name: deep_size([variables[name]]))
        root = network.replicas[owner] if resource == "MEMORY" else network.disks[owner].durable
        parts = {name: getattr(root, name) for name in getattr(root, "__dict__", None) or dir(root)}

        def own_size(name: str) -> int:
            return deep_size([parts[name]], skip=[root, *(each for each in parts.values() if each is not parts[name])])

        return max((name for name in parts if not name.startswith("__")), key=own_size)
