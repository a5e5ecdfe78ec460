"""Latency and heights per second beside one faulty member, in simulated time with links of 50 ms.

Print the table with ``PYTHONPATH=tests python -m system.simulation.persistent.degradation [SECONDS]``.
"""

import sys
from statistics import median

from glasslog.consensus.messages import BlockBody, SignedProposal, Status, Vote
from system.simulation.persistent.network import SimulatedNetwork

DELAY = 50
FAULTY = "v3"


def slow_links(delay):
    def apply(network):
        network.delay = lambda *ends: delay if FAULTY in ends else DELAY

    return apply


def only_statuses(network):
    network.send_filters[FAULTY] = lambda peer, message: isinstance(message, Status)


def reconnecting(network):
    def reconnect():
        for peer in network.peers(FAULTY):
            network.disconnect(FAULTY, peer)
            network.connect(FAULTY, peer)

    only_statuses(network)
    network.every(900, reconnect)


def late_proposals(delay, every=1):
    def apply(network):
        def passes(peer, message):
            is_late = isinstance(message, SignedProposal) and message.proposal.view // 4 % every == 0
            if is_late:
                network.later(delay, lambda: network.send(FAULTY, peer, message))
            return not is_late

        network.send_filters[FAULTY] = passes

    return apply


def withheld_blocks(network):
    def passes(peer, message):
        return not isinstance(message, Vote) and not (isinstance(message, BlockBody) and peer == "v0")

    network.send_filters[FAULTY] = passes
    network.every(190, lambda: network.submit(FAULTY))


def lab_serves_only_the_leader(network):
    network.send_filters["other"] = lambda peer, message: (
        not isinstance(message, BlockBody) or peer == network.leader("v0")
    )


FAULTS = {
    "none": lambda network: None,
    "a validator has stopped": lambda network: network.stop(FAULTY),
    "a validator has 400 ms links": slow_links(400),
    "a validator has 1,000 ms links": slow_links(1_000),
    "a validator sends only statuses": only_statuses,
    "a validator sends only statuses, and reconnects every 0.9 s": reconnecting,
    "a validator proposes 1.6 s late": late_proposals(1_600),
    "a validator proposes 1.6 s late in every second turn": late_proposals(1_600, every=2),
    "a validator proposes 0.2 s late": late_proposals(200),
    "a validator does not vote, and withholds its blocks from another": withheld_blocks,
    "a lab sends its blocks only to the leader": lab_serves_only_the_leader,
}


def start_loaded(fault=FAULTS["none"], validators=4):
    """Return a network with this fault, in which two labs keep submitting blocks."""
    network = SimulatedNetwork(validators, labs=("lab", "other"), faulty=(FAULTY, "other"), delay=DELAY)
    network.run(1_000)
    fault(network)
    network.every(130, network.submit)
    network.every(170, lambda: network.submit("other"))
    return network


def measure_rate(network, seconds):
    """Run the network, and return the heights per second."""
    before = network.height("v0")
    network.run(seconds * 1_000)
    return (network.height("v0") - before) / seconds


def main(seconds):
    for name, fault in FAULTS.items():
        network = start_loaded(fault)
        rate = measure_rate(network, seconds)
        latencies = network.finality_latencies()
        sys.stdout.write(f"| {name} | {median(latencies):,.0f} ms | {latencies[-1]:,} ms | {rate:.1f} |\n")


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 300)
