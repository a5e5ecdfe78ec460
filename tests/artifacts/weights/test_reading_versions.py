"""Reading versions 1 and 2 give their recorded roots, and a later version does not disturb them (K23)."""

import base64
import inspect
import json
import lzma
from contextlib import nullcontext
from functools import partial

import pytest

import glasslog
from glasslog.weights.tensors import content_root
from glasslog_artifacts.files import digest_cache
from glasslog_artifacts.weights.attestation import measure_to_attest
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.reading_versions import VERSION_2, newest_version
from glasslog_artifacts.weights.tensor_access import find_tensors
from glasslog_artifacts.weights.weight_variants import is_weights_file, list_variants
from support.command_line import run_cli
from support.later_reading_version import FOLDERS, LATER_VERSION, MODEL, upgraded, wrap
from support.paths import ROOT
from support.reading_records import describe_reading, describe_roles, write_files
from support.weights_files import Given, tensors_of

RECORDED = json.loads(lzma.decompress((ROOT / "tests/vectors/released/reading-2.json.xz").read_bytes()))


@pytest.mark.parametrize("name", RECORDED["folders"])
def test_versions_1_and_2_give_what_0_4_0_recorded(tmp_path, name):
    recorded = RECORDED["folders"][name]
    write_files(tmp_path, {file: base64.b64decode(data) for file, data in recorded["files"].items()})
    for table in (nullcontext(), upgraded()):
        with table:
            for number, expected in recorded["readings"].items():
                assert describe_reading(partial(measure_to_attest, tmp_path, reading=int(number))) == expected
            assert describe_roles(list_variants(recorded["files"], VERSION_2)) == recorded["roles"]
    if name.startswith("K20"):
        assert recorded["readings"]["2"]["roots"]["content"] is None


def test_the_names_of_weights_files_belong_to_a_version():
    with upgraded():
        assert describe_roles(list_variants(RECORDED["names"], VERSION_2)) == RECORDED["roles"]
        assert (is_weights_file("net.pte", VERSION_2), is_weights_file("net.pte", LATER_VERSION)) == (False, True)


def test_the_command_and_the_function_default_to_the_newest_version(tmp_path):
    """The command repeats the number, because importing the table would slow down `--help`."""
    from glasslog_cli.attest import model as model_weights

    newest = newest_version().number
    commands = [value for value in vars(model_weights).values() if inspect.isfunction(value)]
    options = [inspect.signature(function).parameters.get("reading") for function in (*commands, glasslog.attest_model)]
    assert [option.default for option in options if option is not None] == [newest, newest]
    write_files(tmp_path, FOLDERS["plain"])
    assert run_cli("attest", "model", tmp_path, "--reading", newest).returncode == 0


def test_a_model_is_referred_to_by_its_oldest_root(tmp_path):
    counter, joblib = (write_files(tmp_path / case, FOLDERS[case]) for case in ("counter", "joblib"))
    before, root = measure(counter).content_root, content_root(tensors_of(MODEL))
    with upgraded():
        assert (measure(counter).roots, measure(joblib).roots) == ([before, root], [root])
        assert "step" in find_tensors(counter)
        assert find_tensors(counter, reading=4).keys() == find_tensors(joblib).keys() == MODEL.keys()


def test_the_digest_cache_is_keyed_by_version(tmp_path, monkeypatch):
    monkeypatch.setattr(digest_cache, "SETTLED_NS", 0)
    model = {"w": Given("U8", (300 << 10,), bytes(300 << 10))}
    folder = write_files(tmp_path / "model", {"model.joblib": wrap(model)})
    read = partial(measure, folder, cache=digest_cache.Cache(tmp_path / "cache"))
    read()
    if not read().reused:
        pytest.skip("the cache does not trust this file system")
    with upgraded():
        found = [read(reading=number) for number in (4, 4, 2)]
    root = content_root(tensors_of(model))
    assert [(each.content_root, each.reused) for each in found] == [(root, 0), (root, 1), (None, 1)]
