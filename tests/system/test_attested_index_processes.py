"""Validators agree on the log and on the attested search index.

A validator attests its index at most once a minute, so the test mostly waits.
"""

import sys
from contextlib import suppress
from itertools import islice

import trio

from explorer.indexed_logs import bundles_of
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.search_index.attested_index_lists import HEAD_PATH, IndexHead, read_attested_tail
from glasslog.search_index.shards import SMALL
from glasslog_store import Store
from glasslog_store.site.search_index import check_index
from glasslog_trials.bench.load_client import connect_as_member
from glasslog_trials.bench.varied_attestations import VariedAttestations
from glasslog_trials.testnet import new_testnet
from support.command_line import COMMAND
from support.consortium import Consortium, succeed
from support.waiting import PATIENCE, wait_until

REQUESTS, REQUEST_ATTESTATIONS = 9, 512  # a small range, and a tail range of two entry bundles


async def submit_varied_load(made):
    """Submit to the lab, and return the size of the log up to the last attestation, once that is published."""
    load = VariedAttestations(made.labs[0].name, made.genesis.hash)
    attestations = iter(load)
    with trio.fail_after(PATIENCE), connect_as_member(made.labs[0]) as client:
        await client.follow(await client.submit(b"".join(load.list_admissions())))
        for _ in range(REQUESTS):
            location = await client.submit(b"".join(islice(attestations, REQUEST_ATTESTATIONS)))
        last = (await client.follow(location))["runs"][-1]
    return last["index"] + last["count"]


def wait_for_attested_tail(made, size):
    """Wait until all validators attest one tail range with every full bundle below ``size``; return its roots."""
    lab, tails = made.labs[0].config, []

    def is_attested():
        with suppress(FileNotFoundError):
            stated = IndexHead.parse((lab.site / HEAD_PATH).read_bytes()).stated
            tails[:] = [read_attested_tail(each.index, store.entry(each.index)) for each in stated]
        ends = [0 if tail is None else tail.span.end for tail in tails]
        return len(ends) == len(made.validators) and max(ends) == min(ends) > size - TILE_WIDTH

    with Store.open(lab.data, readonly=True) as store:
        wait_until(is_attested, lambda: tails)
    return [tail.root for tail in tails]


def read_checkpoint(node):
    """Return the origin, size and root of a node's published checkpoint, without its signatures."""
    with Store.open(node.config.data, readonly=True) as store:
        return store.published().note.partition(b"\n\n")[0]


def test_validators_agree_on_the_log_and_the_attested_index(tmp_path):
    made = new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000, explorer=True)
    with Consortium(made.folder) as network:
        for node in made.nodes:
            network.start(node.name, COMMAND)
        network.wait_for_epoch(2)
        tail_roots = wait_for_attested_tail(made, trio.run(submit_varied_load, made))
        assert len(set(tail_roots)) == 1
        wait_until(lambda: len(set(map(read_checkpoint, made.nodes))) == 1)
        for node in made.nodes:
            network.stop(node.name)

    succeed(
        "audit",
        "--log",
        made.validators[0].config.data,
        "--policy",
        made.policy_path,
        "--against",
        made.labs[0].config.data,
    )
    for node in made.nodes:
        with Store.open(node.config.data, readonly=True) as store:
            leaves = list(store.leaves(0, store.published_size))
        checked = check_index(node.config.site, len(leaves), bundles_of(leaves))
        assert (checked.size, checked.missing, checked.differing, checked.false_statements) == (SMALL, (), (), ())
        attested = {(each.author, each.size, each.digest) for each in checked.true_statements}
        digest = checked.true_statements[0].digest
        assert attested == {(validator.name, SMALL, digest) for validator in made.validators}
    sys.stdout.write(f"\n{len(leaves)} leaves, with {len(checked.true_statements)} true attestations of the index\n")
