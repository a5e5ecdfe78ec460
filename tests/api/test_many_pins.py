"""Verifying a pinned model reads a bounded part of the log, however many pins it has (specs/protocol/pins.md)."""

import random
from pathlib import Path

import pytest

import glasslog
from explorer.indexed_logs import bundles_of, export, make_blocks, vouch
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import number_entry
from glasslog.predicates.base import list_subjects
from glasslog.search_index.shards import SMALL
from glasslog_store.site.search_index import update_index
from support.approved_models import COMMIT, make_pin, weights
from support.audit_ledger import LAB, World, make_statement
from support.web_server import Reply, serve

BLOCK = 256


def write_log(folder, count, *, leaves_per_pin=3):
    """Write a mirror with so many pins of different models, of which the middle one is of the folder `model`.

    `glasslog pin` logs each model by itself, so a block header and the end of a height follow it. Signing that many
    heights would take minutes, so two small entries stand for them. With one leaf per pin, pins come in batches.
    At the end, the validators attest the index as running nodes do (P16).
    """
    needle = make_pin(weights("model"), "org/model-000000")
    encoded, filler, numbers = encode_statement(needle), make_statement(0), random.Random(count)
    digests = {digest for subject in list_subjects(needle) for digest in subject.digest.values()}

    def make_entry(number):
        place, is_filler = divmod(number, leaves_per_pin)
        statement = filler if is_filler else encoded
        if not is_filler and place != count // 2:
            statement = statement.replace(b"-000000", b"-%06d" % (place + 1))
            statement = statement.replace(COMMIT.encode(), numbers.randbytes(20).hex().encode())
            for digest in digests:
                statement = statement.replace(digest, numbers.randbytes(len(digest)))
        return number_entry(LAB, number, statement)

    world, total = World(speak=True), count * leaves_per_pin
    for start in range(0, total, BLOCK):
        world.add_height(make_blocks(world, LAB, [min(BLOCK, total - start)], make_entry))
        world.records.clear()
    if len(world.leaves) >= SMALL:
        indexed = update_index(folder / "site", len(world.leaves), bundles_of(world.leaves), with_tail=True)
        vouch(world, indexed, *[member.name for member in world.membership.validators])
    (folder / "policy").write_text(export(world, folder / "site")["policy"])


def count_bytes(folder):
    """Verify the model against a mirror over HTTP, and return the size of the files that were requested."""

    def answer(path, _):
        file = folder / "site" / path.lstrip("/")
        return Reply(body=file.read_bytes()) if file.is_file() else Reply(404)

    with serve(answer) as (address, asked), pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(folder.absolute()))  # the logs share their keys, and would pass for forks
        verified = glasslog.verify("model", pinned_by=LAB, policy=folder / "policy", log=address)
    assert verified.pin.name == "org/model-000000"
    return sum(len(answer(path, 0).body) for path in asked)


@pytest.mark.extended
@pytest.mark.parametrize("leaves_per_pin", [3, 1], ids=["one by one", "in batches"])
@pytest.mark.parametrize("count", [8_000, pytest.param(100_000, marks=pytest.mark.soak)])
def test_many_pins_transfer_at_most_twice_as_much_as_a_thousand(tmp_path, monkeypatch, count, leaves_per_pin):
    """Both smaller cases have nearly the longest tail that a log can have."""
    monkeypatch.chdir(tmp_path)
    for name, pins in (("small", 1_000), ("large", count)):
        Path(name).mkdir()
        write_log(Path(name), pins, leaves_per_pin=leaves_per_pin)
    small, large = count_bytes(Path("small")), count_bytes(Path("large"))
    assert large <= 2 * small, (small, large)
