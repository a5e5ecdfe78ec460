"""With a single operator, whose node does not keep running, readers find the log and printed next steps work."""

import shlex

import pytest

from support.published_models import make_tensors, write_files
from support.single_operator import OPERATOR, OwnLog, init_log
from support.web_server import serve_folder
from support.weights_files import make_safetensors

pytestmark = pytest.mark.fork_server

PUBLISH = "publish", "model", "--name", "model@1", "--license", "MIT", "--no-run", "--yes"


def write_model(top):
    write_files(top / "model", {"model.safetensors": make_safetensors(make_tensors("model"))})


@pytest.mark.parametrize("command", ["init", "export"])
def test_a_reader_with_only_the_policy_learns_of_a_withdrawal(tmp_path, command):
    site = tmp_path / "site"
    reader = OwnLog(tmp_path / "reader")
    write_model(reader.top)
    with serve_folder(site) as url:
        options = {"init": (), "export": ()} | {command: ("--public", url)}
        log = init_log(tmp_path / "operator", *options["init"])
        write_model(log.top)
        log.run(*PUBLISH)
        log.run("log", "mirror", "export", site, *options["export"])
        verify = "verify", "model", "--publisher", OPERATOR, "--policy", log.policy
        assert reader.run(*verify).startswith("VERIFIED")

        log.run("withdraw", "model@1", "--reason", "safety", "--yes")
        log.run("log", "mirror", "export", site)
        assert "withdrawn" in reader.run(*verify, status=1)


def test_the_step_after_publish_works_without_a_context(tmp_path):
    log = init_log(tmp_path / "operator")
    pipeline = OwnLog(tmp_path / "pipeline")
    write_model(pipeline.top)
    step = pipeline.run(*PUBLISH, "--node", log.config, "--policy", log.policy).rpartition("Next: ")[2]
    verdict = pipeline.run(*shlex.split(step)[1:])
    assert verdict.startswith("VERIFIED")
    assert "offline" not in verdict


def test_the_step_after_a_withdrawal_works_once_the_node_has_stopped(tmp_path):
    log = init_log(tmp_path)
    write_model(log.top)
    index = log.run_json(*PUBLISH)["attestations"][-1]["log_index"]
    said = log.run("attest", "withdrawal", "--target", index, "--reason", "safety", "--since", "2027-01-01")
    log.run(*shlex.split(said.rpartition("Next: ")[2].splitlines()[0])[1:])
    assert (log.top / "bundle").is_file()
