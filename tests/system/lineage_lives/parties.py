"""The members and sponsored publishers of one network, which many lives share."""

from dataclasses import dataclass

from support.command_line import run_cli
from support.running_publishers import Machine
from support.running_testnet import run_testnet, wait_for_replicas

MEMBERS, PUBLISHERS = 3, 2


@dataclass(frozen=True)
class Party:
    """An author with a context of its own. `node` is what it gives to the `--node` of `attest`."""

    name: str
    machine: Machine
    node: str

    def run(self, *words):
        homes = {f"XDG_{kind}_HOME": str(self.machine.home) for kind in ("DATA", "STATE", "CACHE")}
        return run_cli(*words, env=self.machine.env | homes)


def run_network(folder):
    """Start four validators, two of which relay. Validators are members too, so the network needs no further nodes."""
    return run_testnet(folder, labs=0, publishers=1, beacon=False)


def make_parties(folder, network, label):
    """Return members and new publishers. Callers that share a network need different labels."""
    parties = []
    for node in network.nodes[-MEMBERS:]:
        machine = Machine(folder / node.name)
        machine.run("context", "add", "lab", "--node", node.config_path, "--policy", network.policy_path)
        parties.append(Party(node.name, machine, str(node.config_path)))
    relay, sponsor = next(iter(network.relays.items()))
    for name in (f"{label}-p{number}" for number in range(PUBLISHERS)):
        machine = Machine.admitted(folder / name, network, name)
        parties.append(Party(f"{name}@{sponsor.name}", machine, relay))
    wait_for_replicas(network)
    return parties
