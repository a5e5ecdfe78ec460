"""A reader with only a single operator's trust policy finds the log, and so does the step after `publish`."""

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
