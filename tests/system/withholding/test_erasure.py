"""One of four validators withholds entries under load, and nothing that it does later brings their text back."""

import shutil
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.search_index.attested_index_lists import HEAD_PATH, IndexHead
from glasslog.search_index.shards import SMALL
from glasslog_node.repair.scrub_record import ScrubRecord
from glasslog_store import Store
from store.damaged_stores import flip_everywhere
from support.consortium import SteadyLoad
from system.lying_disk import trial
from system.lying_disk.network import Network, run_network
from system.lying_disk.test_lying_disk import count_rebuilds, zero_pages_with
from system.withholding import rig
from system.withholding.rig import find_in_files, find_in_responses, succeed

pytestmark = pytest.mark.fork_server


@dataclass
class Scene:
    """The last validator, and the entries that it withholds: a lab's in its archive, a lab's in its store, its own."""

    network: Network
    top: Path
    serving: ExitStack
    public: str = ""
    secrets: tuple[rig.Secret, ...] = ()

    @property
    def name(self):
        return self.network.validators[-1]

    @property
    def node(self):
        return "--node", self.network.config(self.name)

    @property
    def data(self):
        return self.network.data(self.name)

    @property
    def policy(self):
        return "--policy", self.network.folder / "policy"

    def fill(self, size):
        while (published := self.network.status(self.name).get("published", 0)) < size:
            self.network.log_entries(self.network.lab, rig.make_word(), min(512, size - published))

    def stop(self):
        """Stop the node and its public server."""
        self.serving.close()
        self.network.stop(self.name)

    def restart(self):
        self.network.start(self.name)
        trial.wait_until_recovered(self.network, self.name)
        self.public = self.serving.enter_context(rig.serve_public(self.network, self.name))

    def archive(self):
        self.stop()
        succeed("node", "archive", self.top / "archive", *self.node)
        self.restart()

    def update_mirrors(self, export="export", mirror="mirror"):
        succeed("log", "mirror", "export", self.top / export, "--log", self.data, "--site", *self.policy)
        succeed("log", "mirror", "sync", self.top / mirror, "--log", self.public, "--site", *self.policy)

    def wait_for_index(self):
        """Wait until the validator's search index is complete, and has an attestation of every validator."""
        site = self.network.settings[self.name].site

        def is_attested():
            head = site / HEAD_PATH
            return head.exists() and len(IndexHead.parse(head.read_bytes()).stated) == 4

        self.network.wait(is_attested, "the index is attested")
        self.network.wait(lambda: self.network.get(self.name, "/index/4096/0/names-v1-0"), "the name lists are back")

    def find_text(self, secret):
        files = [self.data.parent, self.network.folder / f"{self.name}.log", self.network.folder / "public.log"]
        files += [self.top / folder for folder in ("archive", "export", "mirror")]
        found = [str(file.relative_to(self.top)) for file in find_in_files(secret.words, *files)]
        for label, url in (("node", self.network.url(self.name)), ("public", self.public)):
            found += [f"{label} {path}" for path in find_in_responses(self.network.client, url, secret)]
        return found

    def require_erased(self):
        """No file, new copy or response has the text, and the validator is still needed for a quorum and gives it."""
        network = self.network
        self.wait_for_index()
        self.update_mirrors()
        self.update_mirrors("new/export", "new/mirror")
        succeed("node", "backup", self.top / "new/backup", *self.node)
        succeed("node", "backup", self.top / "new/full", "--full", *self.node)
        for secret in self.secrets:
            assert self.find_text(secret) + find_in_files(secret.words, self.top / "new") == []
            assert secret.neighbour in network.get(self.name, f"/v1/entries/{secret.index + 1}")
        shutil.rmtree(self.top / "new")

        network.stop(network.validators[0])
        network.log_entries(self.name, rig.make_word(), 1)
        network.start(network.validators[0])
        network.wait_until_ready(*network.validators)
        network.require_no_accusation()


def require_found_everywhere(scene):
    archived, stored, own = ("\n".join(scene.find_text(secret)) for secret in scene.secrets)
    assert "archive/tile/entries/000" in archived
    assert "data.spool" in own
    for place in (
        "data/data.mdb",
        "data.site/index/4096/0/names-v1-",
        *(f"{copy}/{path}" for copy in ("export", "mirror") for path in ("tile/entries/", "index/4096/0/names-v1-")),
        *(f"{server} {path}" for server in ("node", "public") for path in ("/tile/", "/witnessed/", "/v1/", "/index/")),
    ):
        assert place in stored


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    top = tmp_path_factory.mktemp("erasure")
    with run_network(top / "net", explorer=True) as network, ExitStack() as serving:
        network.start(network.lab)
        scene = Scene(network, top, serving)
        network.log_entries(network.lab, "first", 1)
        succeed("node", "backup", top / "before-entries", *scene.node)
        archived = rig.log_secret(network, network.lab)
        scene.fill(TILE_WIDTH)
        scene.archive()
        stored = rig.log_secret(network, network.lab)
        scene.update_mirrors()  # they now have a partial bundle with this entry
        scene.fill(SMALL + 1)
        scene.secrets = archived, stored, rig.log_secret(network, scene.name)
        scene.wait_for_index()
        scene.update_mirrors()
        succeed("node", "backup", top / "before-notices", *scene.node)
        succeed("node", "backup", top / "full", "--full", *scene.node)
        require_found_everywhere(scene)

        with SteadyLoad(network, network.lab).running() as load:
            for secret in scene.secrets:
                rig.withhold(network, scene.name, secret)
            load.wait_for_growth()
        network.wait(lambda: set(load.acknowledged) <= set(network.count_logged(network.lab)), "the load is logged")
        yield scene


def test_no_file_or_response_has_the_text(scene):
    """WH8, WH9 and WH10."""
    scene.require_erased()


def test_the_other_validators_confirm_and_keep_their_copies(scene):
    """WH3."""
    network, others = scene.network, scene.network.validators[:-1]
    expected = sorted([(scene.name, "withhold"), *((name, "confirm") for name in others)])
    for secret in scene.secrets:
        network.wait(lambda secret=secret: len(rig.list_notices(scene.data, secret.index)) >= 4, "confirmed")
        assert sorted(rig.list_notices(scene.data, secret.index)) == expected
        assert secret.words[1] in network.get(others[0], f"/v1/entries/{secret.index}")
    audit = succeed("audit", "--log", scene.public, *scene.policy, "--against", network.url(others[0]), "--json")
    assert "intact-except-withheld" in audit.stdout


def test_a_standard_client_verifies_the_checkpoint_and_all_other_bundles(scene):
    """WH8."""
    network = scene.network
    withheld = {secret.index // TILE_WIDTH for secret in scene.secrets}
    for url, refused in (
        (network.url(network.lab), set()),
        (network.url(scene.name), withheld),
        (scene.public, withheld),
    ):
        assert rig.read_as_standard_client(network.client, url, network.folder / "policy") == refused


def test_an_index_that_is_built_from_stubs_is_the_attested_one(scene):
    """WH1."""
    network, site = scene.network, scene.network.settings[scene.name].site
    scene.stop()
    shutil.rmtree(site)
    scene.restart()
    scene.wait_for_index()
    scene.update_mirrors()
    listed = network.get(scene.name, f"/index/list/{SMALL}")
    assert listed is not None
    assert listed == network.get(network.validators[0], f"/index/list/{SMALL}")
    for copy in (scene.public, scene.top / "export", scene.top / "mirror", network.url(network.validators[0])):
        succeed("log", "mirror", "check", "--log", copy, *scene.policy)


def test_a_scrub_takes_no_stub_for_damage(scene):
    """WH9."""
    before = ScrubRecord(scene.data, 1).state.damage
    trial.wait_until_whole(scene.network, scene.name)
    assert ScrubRecord(scene.data, 1).state.damage == before
    scene.require_erased()


@pytest.mark.parametrize("damaged", ["neighbour", "stub"])
def test_a_repair_of_the_block_and_of_the_archive_keeps_the_stubs(scene, damaged):
    """WH9."""
    network = scene.network
    network.stop(scene.name)
    with Store.open(scene.data, readonly=True) as store:
        contents = [store.entry(each.index) if damaged == "stub" else each.neighbour for each in scene.secrets]
    for file, content in zip(
        (scene.top / "archive/tile/withheld/000", scene.data / "data.mdb"), contents, strict=False
    ):
        flip_everywhere(file, content)
    network.start(scene.name)
    trial.wait_until_whole(network, scene.name)
    scene.require_erased()


def test_a_rebuild_keeps_the_stubs(scene):
    """WH9."""
    network = scene.network
    before = count_rebuilds(network, scene.name)
    network.stop(scene.name)
    zero_pages_with(scene.data / "data.mdb", scene.secrets[1].neighbour)
    network.start(scene.name)
    trial.wait_until_whole(network, scene.name)
    assert count_rebuilds(network, scene.name) == before + 1
    scene.require_erased()


def test_archiving_keeps_the_stubs(scene):
    """WH9."""
    scene.archive()
    assert (scene.top / f"archive/tile/withheld/{scene.secrets[1].index // TILE_WIDTH:03}").exists()
    scene.require_erased()


@pytest.mark.parametrize("backup", ["full", "before-notices", "before-entries", "before-notices, without the orders"])
def test_a_restore_of_an_older_backup_erases_the_entries_again(scene, backup):
    """WH9."""
    network, words = scene.network, [word for secret in scene.secrets for word in secret.words]
    backup, _, without_orders = backup.partition(",")
    assert bool(find_in_files(words, scene.top / backup)) == (backup != "before-entries")
    scene.stop()
    shutil.rmtree(scene.data)
    if without_orders:
        scene.data.with_name("data.withheld").unlink()
    succeed("node", "restore", scene.top / backup, *scene.node)
    assert without_orders or find_in_files(words, scene.data.parent) == []
    scene.restart()
    network.log_entries(network.lab, rig.make_word(), 1)
    network.wait(lambda: not find_in_files(words, scene.data), "the entries that peers sent are erased")
    network.wait_until_ready(scene.name)
    scene.require_erased()
