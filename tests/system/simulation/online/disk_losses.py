"""Replace the disks of chosen members at one stage of an online reconfiguration."""

from __future__ import annotations

from functools import partial
from random import Random
from typing import TYPE_CHECKING

from system.simulation.node import Disk, Node, fresh_disk

if TYPE_CHECKING:
    from system.simulation.online.cluster import OnlineCluster


class DiskLosses:
    """Only the seed's ``victims`` lose disks. They count among the f faulty validators of every membership."""

    def __init__(self, cluster: OnlineCluster) -> None:
        self._cluster = cluster
        self._random = Random(f"disk losses {cluster.swarm.stream}")
        self._backups = {name: list[Disk]() for name in cluster.swarm.victims}
        self._remaining = dict.fromkeys(cluster.swarm.victims, cluster.swarm.losses)
        self.affected = set[str]()

    def back_up(self) -> None:
        for name, backups in self._backups.items():
            backups.append(self._cluster.nodes[name].disk.copy())

    def reach_stage(self, node: Node, stage: str) -> None:
        if not self._remaining.get(node.name):
            return
        if stage == self._cluster.swarm.loss_stage:
            self._cluster.later(self._random.choice((0, 0, 5, 30)), partial(self._lose, node, node.life))
        elif stage not in ("finalized", "crossed") or self._cluster.swarm.online != "second crossing":
            self._cluster.later(0, self.back_up)

    def _lose(self, node: Node, life: int) -> None:
        cluster, name = self._cluster, node.name
        is_backup = self._random.random() < 0.5
        disk = self._random.choice(self._backups[name]).copy() if is_backup else fresh_disk(cluster.network)
        if not node.alive or node.life != life or disk.generation >= (node.mark or 0):
            return
        self._remaining[name] -= 1
        self.affected.add(name)
        cluster.take_down(node, self._random.choice((20, 200, 1_000)))
        node.disk = disk
        cluster.epochs.lose(name)
        witness, last = cluster.epochs.oracles[cluster.epoch_of(node)].witnesses[name], disk.durable.last_final
        witness.height, witness.finalized_view, witness.finalized_digest = last.height, last.view, last.digest
        role = "validator" if name in cluster.network.validators else "newcomer"
        kind = "restored backup" if is_backup else "empty disk"
        cluster.faults["disk lost"] += 1
        cluster.reached |= {f"disk lost when {cluster.swarm.loss_stage}", f"{kind} of a {role}"}
        if cluster.transcript is not None:
            cluster.transcript.note(cluster.now, name, f"loses its state ({kind})")
