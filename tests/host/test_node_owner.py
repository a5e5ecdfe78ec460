"""Root gives a node's files to the owner of its keys, and keeps all others (S18)."""

import os

import pytest

from glasslog_host.files.file_io import make_private_folder, write_private
from glasslog_host.files.locks import hold_lock
from glasslog_host.files.static_log_files import LogFolder
from glasslog_host.node_address import read_config

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
USER = 12_345


def make_owned(folder):
    folder.mkdir(parents=True)
    os.chown(folder, USER, USER)
    return folder


def write_and_find_owner(path):
    make_private_folder(path.parent)
    write_private(path, b"")
    return path.stat().st_uid


@pytest.fixture
def node(tmp_path):
    folder = make_owned(tmp_path / "node")
    make_owned(folder / "keys")
    (folder / "config.toml").touch()
    return folder


def test_a_nodes_folder_is_recognised_without_its_configuration(node):
    assert write_and_find_owner(node / "keys/epoch-1/vote.key") == USER
    assert (node / "keys/epoch-1").stat().st_uid == USER


def test_the_configuration_may_put_keys_and_store_anywhere(tmp_path):
    make_owned(tmp_path / "secrets")
    (tmp_path / "node.toml").write_text('keys = "secrets"\ndata = "disk/store"\n')
    read_config(tmp_path / "node.toml")
    for name in ("secrets/new.key", "disk/store/file", "disk/store.mark", "disk/store.audit/file"):
        assert write_and_find_owner(tmp_path / name) == USER
    for name in ("file", "disk/file", "secrets.offline/key"):
        assert write_and_find_owner(tmp_path / name) == 0


def test_the_governance_key_beside_a_nodes_folder_stays_roots(node):
    read_config(node / "config.toml")
    assert write_and_find_owner(node.with_suffix(".governance") / "governance.key") == 0


def test_keys_in_a_shared_folder_give_no_claim_to_it(node):
    os.chown(node, 0, 0)
    assert write_and_find_owner(node / "secret") == 0


def test_links_give_no_claim_to_roots_files(node, tmp_path):
    (tmp_path / "private").mkdir()
    (private := tmp_path / "private/file").touch()
    (node / "folder").symlink_to(private.parent)
    assert write_and_find_owner(node / "folder/new") == 0
    for name, link in (("soft", os.symlink), ("hard", os.link)):
        link(private, node / name)
        with hold_lock(node / name, wait=False):
            assert private.stat().st_uid == 0


def test_what_root_adds_to_a_mirror_belongs_to_its_owner(tmp_path):
    mirror = LogFolder(make_owned(tmp_path / "mirror"))
    with mirror.locked():
        mirror.put("tile/0/000", b"")
    assert {path.stat().st_uid for path in mirror.path.rglob("*")} == {USER}
