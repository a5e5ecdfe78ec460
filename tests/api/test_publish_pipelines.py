"""A pipeline's trained component comes from its run, and its frozen ones from the run's base (K13)."""

from pathlib import Path

import numpy as np
import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.derivation.model_linking import link_model
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.artifact_locations import BaseInput, RunInputs
from support.command_line import run_cli
from support.pipelines import draw, make_components, save_pipeline

OPTIONS = "--license", "MIT", "--no-fingerprint", "--yes"


@pytest.fixture
def tuned(tmp_path, monkeypatch):
    """Save the pipeline `base`, record a run of its UNet, and return the components after that run."""
    monkeypatch.chdir(tmp_path)
    for variable in ("XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME"):
        monkeypatch.setenv(variable, str(tmp_path / variable))
    components = make_components()
    save_pipeline(Path("base"), components)
    tensors = [Memory(name, "F32", array.shape, array) for name, array in components["unet"].items()]
    with Recorder("glasslog-records").begin(tensors) as recorder:
        recorder.add_inputs(RunInputs(base=BaseInput(str(tmp_path / "base/unet"))))
        for array in components["unet"].values():
            array[:] *= np.float32(0.9)
        recorder.step(tensors)
    return components


def link(components, base=None):
    model = save_pipeline(Path("tuned"), components)
    base = save_pipeline(Path("given"), base or make_components())
    return link_model(model, list(Path("glasslog-records").glob("*.journal")), base, ())


def succeed(*arguments):
    outcome = run_cli(*arguments)
    assert outcome.returncode == 0, outcome.stderr


def publish_and_verify(components, *options):
    save_pipeline(Path("tuned"), components)
    succeed("init", "acme.example", "--folder", "acme-log")
    succeed("publish", "base", "--name", "base@1", "--no-run", *OPTIONS)
    succeed("publish", "tuned", "--name", "tuned@1", *OPTIONS)
    return run_cli("verify", "tuned", "--publisher", "acme.example", "--require", "run", *options)


def test_a_pipeline_with_frozen_components_comes_from_its_run(tuned):
    outcome = publish_and_verify(tuned, "--made-from", "base")
    assert outcome.returncode == 0, outcome.stderr
    succeed("withdraw", "base@1", "--reason", "safety", "--yes")
    assert run_cli("verify", "tuned", "--publisher", "acme.example").returncode == 1


def test_a_component_that_no_run_explains_fails(tuned):
    tuned["vae"]["quant_conv.weight"] = draw("other", 4, 4, 1, 1)
    outcome = publish_and_verify(tuned)
    assert outcome.returncode != 0
    assert "no checked derivation leads from that run" in outcome.stdout + outcome.stderr


def test_frozen_components_may_be_cast(tuned):
    tuned["vae"] = {name: array.astype("<f2") for name, array in tuned["vae"].items()}
    found = link(tuned)
    assert found.fields["derivation"].new_parameters == 0
    assert {operation.name for operation in found.fields["operations"]} == {"renamed", "cast"}


def test_only_the_base_that_the_run_started_from_explains_a_component(tuned):
    tuned["vae"]["quant_conv.weight"] = draw("other", 4, 4, 1, 1)
    other = tuned | {"unet": {name: -array for name, array in tuned["unet"].items()}}
    derivation = link(tuned, other).fields["derivation"]
    assert len(derivation.sources) == 1
    assert derivation.new_parameters > 0


def test_the_base_does_not_explain_a_trained_tensor_that_was_reset(tuned):
    tuned["unet"]["conv_in.weight"] = make_components()["unet"]["conv_in.weight"]
    with pytest.raises(OperatingError, match=r"MODEL-06.*conv_in"):
        link(tuned)
