"""The behaviours by the names under which a seed draws them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from system.simulation.byzantine.accusing import Accusing
from system.simulation.byzantine.asking import Asking
from system.simulation.byzantine.behaviour import Byzantine
from system.simulation.byzantine.dating import Dating
from system.simulation.byzantine.double_voting import DoubleVoting
from system.simulation.byzantine.equivocating import Equivocating
from system.simulation.byzantine.everything import Everything
from system.simulation.byzantine.flooding import Flooding
from system.simulation.byzantine.forging import Forging
from system.simulation.byzantine.never_final import NeverFinal
from system.simulation.byzantine.nullify_and_finalize import NullifyingAndFinalizing
from system.simulation.byzantine.reconfiguring import Reconfiguring
from system.simulation.byzantine.replaying import Replaying
from system.simulation.byzantine.silent import Silent
from system.simulation.byzantine.stale_fork import StaleFork
from system.simulation.byzantine.twins import Twins
from system.simulation.byzantine.withholding import Withholding
from system.simulation.byzantine.withholding_author import WithholdingAuthor
from system.simulation.byzantine.withholding_leader import WithholdingLeader

if TYPE_CHECKING:
    from system.simulation.cluster import Cluster
    from system.simulation.node import Node

BEHAVIOURS: dict[str, type[Byzantine]] = {
    "silent": Silent,
    "equivocating": Equivocating,
    "double-voting": DoubleVoting,
    "nullify-and-finalize": NullifyingAndFinalizing,
    "stale-fork": StaleFork,
    "withholding": Withholding,
    "withholding-leader": WithholdingLeader,
    "withholding-author": WithholdingAuthor,
    "forging": Forging,
    "replaying": Replaying,
    "flooding": Flooding,
    "accusing": Accusing,
    "twins": Twins,
    "everything": Everything,
    "dating": Dating,
}
PATIENT: dict[str, type[Byzantine]] = {"asking": Asking, "never-final": NeverFinal}  # they need longer than most seeds
ONLINE: dict[str, type[Byzantine]] = {"reconfiguring": Reconfiguring}  # only from rules version 3


def make_byzantine(behaviour: str, cluster: Cluster, node: Node) -> Byzantine:
    """Return the behaviour of this name."""
    return (BEHAVIOURS | PATIENT | ONLINE)[behaviour](cluster, node)
