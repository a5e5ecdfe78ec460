"""What the release's users have stored goes on into the second epoch of its network, and still opens and verifies."""

from __future__ import annotations

import json
from contextlib import chdir
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from glasslog.crypto.checkpoint import CosignerKeys
from glasslog.crypto.identity import Ed25519Key, MlDsa44Key
from glasslog.crypto.merkle import hash_leaves
from glasslog.crypto.tiles import Edge, split_entries
from glasslog.ledger.entry import MEMBERSHIP_START, HeightEnd, decode_leaf
from glasslog.ledger.ledger import LedgerState
from glasslog.ledger.membership import read_genesis
from glasslog_host.keys.key_files import Purpose, key_path, read_key
from glasslog_reader.light import LightClient
from glasslog_reader.sources import open_source
from support.audit_ledger import Keys, World, make_keys, write_tiles_folder
from support.command_line import run_command
from surface.stored import COMMITS, unpack_stored
from surface.stored_commands import TRUST

LAB, INSTITUTE = "lab-1.example", "institute-de.example"


class Continued(World):
    """The released network: its log as a store has it, under the keys that lie in its nodes' folders."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        with open_source(str(folder / "replica")) as source:
            archive, self.note = source.archive(), source.checkpoint()
            assert archive is not None
            self.leaves = [leaf for run in source.runs() for leaf in split_entries(run.bundle)]
            ending = decode_leaf(self.leaves[-1])
            assert isinstance(ending, HeightEnd)
            stored = archive.proposal(ending.height)
            tips = dict(archive.tips())
        assert stored is not None
        members = sum(leaf.startswith(MEMBERSHIP_START) for leaf in self.leaves)
        self.genesis = tuple(self.leaves[: 1 + members])
        self.founded, self.membership = read_genesis(self.genesis)
        edge, tiles = Edge.empty().extend(hash_leaves(self.leaves))
        self.state = LedgerState(ending.height, ending.time, edge, tips)
        self.tiles = {(tile.level, tile.index): tile.hashes for tile in tiles}
        self.view, self.parent = ending.view, (ending.view, stored[0])
        self.ring = {one.name: self._read_keys(folder / "network", one.name) for one in self.membership.members}

    def _read_keys(self, network: Path, name: str) -> Keys:
        """Return a member's keys: a lab has made-up ones where it needs none."""
        keys, known = network / name / "keys", make_keys(name, 0, self.founded.network)

        def read(purpose: Purpose, other: Ed25519Key) -> Ed25519Key:
            return Ed25519Key(read_key(keys, purpose, name).seed) if key_path(keys, purpose).exists() else other

        cosign = known.cosign
        if key_path(keys, Purpose.LOG).exists():
            mldsa44 = MlDsa44Key(read_key(keys, Purpose.COSIGN_MLDSA44, name).seed)
            log, ed25519 = read(Purpose.LOG, cosign.log), read(Purpose.COSIGN_ED25519, cosign.ed25519)
            cosign = CosignerKeys(cosign.name, log, ed25519, mldsa44)
        return replace(
            known,
            cosign=cosign,
            network=read(Purpose.NETWORK, known.network),
            vote=read(Purpose.VOTE, known.vote),
            author=read(Purpose.AUTHOR, known.author),
            governance=read(Purpose.GOVERNANCE, known.governance),
        )


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The released data, and beside it ``later``: a mirror of its log, changed, with a height more."""
    folder = tmp_path_factory.mktemp("stored")
    unpack_stored(COMMITS["0.1.0"], folder)
    world, later = Continued(folder), folder / "later"
    world.change(renew=[INSTITUTE, LAB])
    world.add_height(world.make_blocks(LAB, (2,)))
    world.publish()
    for name, data in (("handover", world.hand_overs[1].encode()), ("change", world.approved[1])):
        (later / name).mkdir(parents=True)
        (later / name / "1").write_bytes(data)
    write_tiles_folder(world, later)
    (folder / "newest").write_bytes(world.policy.format())
    return folder


def ask(folder: Path, command: str, status: int = 0) -> dict[str, Any]:
    with chdir(folder):
        ended, printed, said = run_command(f"{command} --json")
    assert ended == status, said or printed
    value: dict[str, Any] = json.loads(printed)
    return value


def test_light_client_follows_from_what_it_remembers(folder: Path) -> None:
    client = LightClient.open(folder / "seen", policy=folder / "network" / "policy")
    before = client.update(folder / "mirror").checkpoint.size
    assert client.update(folder / "later").checkpoint.size > before
    said = client.verify(folder / "public.bundle", folder / "later")
    assert client.fetch(folder / "later", said.index).leaf == said.leaf
    new = LightClient.open(folder / "new", genesis=folder / "network" / "genesis")
    assert "retired keys" in new.update(folder / "later").caution, "it never saw who signed of late"
    assert not new.update(folder / "later").caution


def test_audit_goes_on_with_the_policy_that_follows(folder: Path) -> None:
    """From the state that the released auditor kept, too: it is read anew."""
    (folder / "mine").write_bytes((folder / "network" / "policy").read_bytes())
    assert ask(folder, "audit --log later --policy mine --state audit.state")["verdict"] == "intact"
    updated = ask(folder, "log policy update --log later --policy mine")
    assert (updated["epoch"], updated["steps"][0]["renewed"]) == (2, [INSTITUTE])
    assert (folder / "mine").read_bytes().startswith((folder / "newest").read_bytes())
    assert "verified with the keys of epoch 1" in ask(folder, "verify public.bundle --policy mine")["sentence"]
    for more in ("--state audit.state", "--since public.bundle"):
        audited = ask(folder, f"audit --log later --policy mine {more}")
        assert (audited["verdict"], audited["epoch"]) == ("intact", 2)
        assert audited["epochs"][0]["renewed"] == [INSTITUTE, LAB]


def test_proofs_of_before_verify_by_their_policy_and_new_ones_by_the_newest(folder: Path) -> None:
    old = ask(folder, f"verify public.bundle {TRUST}")
    ask(folder, f"log prove {old['index']} --log later -o again.bundle")
    again = ask(folder, "verify again.bundle --policy newest")
    assert (again["leaf"], again["date"], again["date_basis"]) == (old["leaf"], again["date"], "claimed by the leader")


def test_mirror_of_before_goes_on(folder: Path) -> None:
    synced = ask(folder, "log mirror sync mirror --log later --policy newest")
    assert synced["size"] > synced["before"] > 0
    assert (folder / "mirror" / "handover" / "1").read_bytes() == (folder / "later" / "handover" / "1").read_bytes()
