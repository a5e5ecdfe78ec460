"""`pin`, `publish` and `withdraw` with the node's own store as `--log`."""

import pytest

from support.hub_server import serve_hub
from support.published_models import make_tensors, write_files
from support.single_operator import init_log
from support.weights_files import make_safetensors

pytestmark = pytest.mark.fork_server

WEIGHTS = "model.safetensors"


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


def test_the_nodes_own_store_can_be_the_log_of_a_submission(hub, tmp_path):
    for name in ("first", "second"):
        hub.commit(f"org/{name}", {WEIGHTS: make_safetensors(make_tensors(name))})
    log = init_log(tmp_path / "operator")
    write_files(log.top / "tuned", {WEIGHTS: make_safetensors(make_tensors("tuned"))})
    store = ("--log", log.folder / "data")
    pinned = log.run_json("pin", "hf://org/first", "hf://org/second", *store)
    assert [model["outcome"] for model in pinned["models"]] == ["pinned"] * 2
    log.run("publish", "tuned", "--name", "tuned@1", "--license", "MIT", "--no-run", "--base", "hf://org/first", *store)
    for model in ("hf://org/second", "tuned@1"):
        assert log.run_json("withdraw", model, "--reason", "safety", "--yes", *store)["log_index"]
