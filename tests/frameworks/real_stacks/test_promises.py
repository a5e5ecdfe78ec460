"""The recorder's promises hold for training stacks that we did not write (specs/protocol/custody.md).

Every job is recorded by a glasslog from an environment of its own, which has only `glasslog[lab]`.
"""

import re
import shutil
from functools import cache
from importlib.metadata import distribution
from itertools import count

import pytest

from frameworks.real_stacks.journey import FIRST_DATA, HANG_AT, LAST, SAVED, create_project
from frameworks.real_stacks.stack_table import STACKS
from frameworks.stack_processes import require
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.replay.segments import draw_sample, list_eligible
from support.lab_environment import create_lab_environment
from support.single_operator import OPERATOR

pytestmark = pytest.mark.fork_server

require("accelerate")

SETTINGS = {"every-step": (), "budget": ("--budget", "0.01")}
REQUIRE_RUN = "--publisher", OPERATOR, "--require", "run"
CASES = [
    pytest.param((stack, options), id=f"{stack.name}-{setting}", marks=pytest.mark.xdist_group(f"stack-{stack.name}"))
    for stack in STACKS
    for setting, options in SETTINGS.items()
]
# A replay runs the lab's script with the examiner's Python, so an examiner adds glasslog to the stack's environment.
WITH_GLASSLOG = """
import runpy, site, sys
site.addsitedir(sys.argv.pop(1))
runpy.run_module("glasslog_cli", run_name="__main__")
"""


@pytest.fixture(scope="module")
def lab_glasslog(tmp_path_factory):
    return create_lab_environment(tmp_path_factory.mktemp("lab-environment"))


@pytest.fixture(scope="module")
def train_unrecorded(tmp_path_factory):
    """A function that runs both stages without `record`, once for each stack."""

    @cache
    def train(stack):
        project = create_project(tmp_path_factory.mktemp(stack.name) / "unrecorded", stack)
        project.train("first")
        project.train_second_stage()
        return project

    return train


@pytest.fixture(scope="module", params=CASES)
def start_project(request, lab_glasslog, tmp_path_factory):
    """A function that creates a project for one stack and one setting of `record`."""
    stack, options = request.param
    if not stack.python.exists():
        pytest.skip(f"{stack.python} is missing: `deploy/run frameworks --extended` installs it")
    top = tmp_path_factory.mktemp("".join([stack.name, *options[:1]]))
    return lambda name: create_project(top / name, stack, (*lab_glasslog, "record", *options))


@pytest.fixture(scope="module")
def straight(start_project):
    project = start_project("straight")
    project.train("first")
    return project


@pytest.fixture(scope="module")
def killed(start_project, train_unrecorded):
    """Two projects with the same killed job. In the second, the next job has loaded a checkpoint of other training."""
    project = start_project("resumed")
    project.train("first", is_killed=True)
    other = train_unrecorded(project.stack)
    with project.branch("foreign") as foreign:
        checkpoint = foreign.checkpoint("elsewhere", SAVED)
        shutil.copytree(other.folder / other.checkpoint("second", SAVED), foreign.folder / checkpoint)
        foreign.train("first", "--resume", checkpoint)
    return project, foreign


@pytest.fixture(scope="module")
def resumed(killed):
    """The project in which the killed job was resumed from its checkpoint, and then continued on other data."""
    project, _ = killed
    project.train("first", "--resume", project.checkpoint("first", SAVED))
    project.train_second_stage()
    return project


@pytest.mark.unit(cases=["dcp-budget"])
def test_the_weights_equal_those_without_record(straight, resumed, train_unrecorded):
    first, second = (job.weights for job in train_unrecorded(straight.stack).jobs)
    assert first != second
    assert [job.weights for job in straight.jobs] == [first]
    assert [job.weights for job in resumed.jobs[1:]] == [first, second]


@pytest.mark.unit(cases=["dcp-budget"])
def test_the_logged_steps_are_the_trainers_own_with_no_gap(straight, resumed):
    jobs = [*straight.jobs, *resumed.jobs]
    assert [(job.steps[0], job.steps[-1]) for job in jobs] == [(1, LAST), (1, HANG_AT), (SAVED + 1, LAST), (1, LAST)]
    for project, stage, restarts in ((straight, "first", 0), (resumed, "first", 1), (resumed, "second", 0)):
        lineage = project.trace(stage)
        logged = lineage["training"]["stages"][-1]
        assert (logged["steps"], logged["restarts"]) == (LAST, restarts), logged
        assert logged["discarded_steps"] <= restarts * (HANG_AT - SAVED), logged
        assert {(run["gaps"], run["unbound"]) for run in lineage["coverage"]} == {(0, 0)}, lineage["coverage"]
    for job in jobs:
        assert not job.warnings & {"RECORD-05", "RECORD-13", "RECORD-21"}, job.printed


@pytest.mark.unit(cases=["dcp-budget"])
def test_every_checkpoint_is_published_with_its_run(straight, resumed):
    for project, stage in ((straight, "first"), (resumed, "first"), (resumed, "second")):
        for step in (SAVED, LAST):
            result = project.log.run_json("verify", project.publish(stage, step), *REQUIRE_RUN)
            assert any(run.endswith(f", step {step}") for run in result["release"]["runs"]), result["release"]


@pytest.mark.unit(cases=["dcp-budget"])
def test_the_second_stage_has_the_first_in_its_lineage(resumed):
    (first,) = resumed.trace("first")["training"]["stages"]
    stages = resumed.trace("second")["training"]["stages"]
    assert [[dataset["name"] for dataset in stage["datasets"]] for stage in stages] == [["web"], ["maths"]]
    assert stages[0]["digest"] == first["digest"]


@pytest.mark.unit(cases=["dcp-budget"])
def test_foreign_weights_never_meet_require_run(killed):
    _, project = killed
    (job,) = project.jobs
    assert (job.steps[0], job.steps[-1]) == (SAVED + 1, LAST)

    result = project.log.run_json("verify", project.publish("first", LAST), *REQUIRE_RUN, status=1)
    assert [reason["code"] for reason in result["reasons"]] == ["no-run"]
    assert "RECORD-21" in job.warnings, job.printed


def find_beacon_for_last_steps(path):
    """Return a beacon whose sample is the last segment that has steps. Replaying all would take twice as long."""
    journal = read_journal(path)
    beacons = (number.to_bytes(32) for number in count())
    return next(beacon for beacon in beacons if draw_sample(journal, beacon, 1) == (list_eligible(journal)[-1],))


@pytest.mark.unit(cases=["dcp-budget"])
def test_a_replay_of_the_resumed_job_is_exact(resumed):
    resumed.publish("first", LAST)
    path = resumed.folder / "glasslog-records/run.journal"
    beacon, data = find_beacon_for_last_steps(path).hex(), (resumed.folder / FIRST_DATA).parent
    replay = ["replay", path, "--beacon", beacon, "--data", data, "--no-sandbox", "-o", "replay.json"]
    digest = re.search(r"--run-code (\w+)", resumed.log.run(*replay, status=2))[1]

    glasslog = [resumed.stack.python, "-c", WITH_GLASSLOG, distribution("glasslog").locate_file("")]
    printed = resumed.log.run(*replay, "--run-code", digest, program=glasslog)
    assert re.search(rf"steps {SAVED + 1} to {LAST}, from .*, with the kit of job 2\n", printed), printed
    assert re.search(r"^exact: 1 of ", printed, re.MULTILINE), printed
