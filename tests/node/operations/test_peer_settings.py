"""Adding peers to a configuration file changes nothing else in it (Y3)."""

import json
import tomllib
from dataclasses import replace

import pytest

from glasslog.reconfiguration.bootstrap import Card
from glasslog_host.errors import OperatingError
from glasslog_node.config import load_config
from glasslog_node.operations.peer_settings import add_peers
from support.change_files import PRESENT
from support.reconfigurations import candidate_of

CARD = Card(candidate_of("new.example", PRESENT), "new.example:7001", None, 0)
CONFIG = """# Ours.
name = "acme.example"
on_demand = true

[network]
listen = "127.0.0.1:7001"

[network.peers]

# The private API.
[http]
bind = "127.0.0.1:8001"
"""


@pytest.fixture
def path(tmp_path):
    (tmp_path / "config.toml").write_text(CONFIG)
    return tmp_path / "config.toml"


def test_a_peer_is_added_once_and_ends_running_on_demand(path):
    assert add_peers(path, [CARD], "0.0.0.0:7001")
    config = load_config(path)
    assert (config.on_demand, config.network.listen) == (False, "0.0.0.0:7001")
    assert config.network.peers == {"new.example": "new.example:7001"}
    assert config.network.keys == {"new.example": CARD.member.network_key.hex()}
    assert all(comment in path.read_text() for comment in ("# Ours.\n", "# The private API.\n"))
    assert not add_peers(path, [CARD], "0.0.0.0:7001")


@pytest.mark.parametrize(
    "peers", ["peers = {}", 'peers."old.example" = "old.example:1"', '[ network . "peers" ] # all']
)
def test_a_peer_is_added_to_a_table_in_any_form(path, peers):
    path.write_text(CONFIG.replace("[network.peers]", peers))
    assert add_peers(path, [CARD], None)
    assert load_config(path).network.peers["new.example"] == "new.example:7001"


def test_a_newer_card_replaces_the_address(path):
    add_peers(path, [CARD], None)
    assert add_peers(path, [replace(CARD, address="[2001:db8::1]:7001")], None)
    assert load_config(path).network.peers == {"new.example": "[2001:db8::1]:7001"}


@pytest.mark.parametrize(
    ("text", "listen", "code"),
    [
        (CONFIG, "no port", "CONFIG-05"),
        (CONFIG, "127.0.0.1:8001", "CONFIG-06"),
        (json.dumps(tomllib.loads(CONFIG)), None, "CONFIG-22"),
    ],
    ids=["invalid", "contradictory", "JSON"],
)
def test_a_refused_edit_leaves_the_file_alone(path, text, listen, code):
    path.write_text(text)
    with pytest.raises(OperatingError, match=code):
        add_peers(path, [CARD], listen)
    assert path.read_text() == text
