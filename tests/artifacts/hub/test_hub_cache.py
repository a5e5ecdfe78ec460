"""What the Hugging Face cache answers instead of the Hub, and what is written to it (specs/reference/publishing.md)."""

import huggingface_hub
import pytest

from glasslog_artifacts.files.locations import resolve
from glasslog_artifacts.hub.hub_downloads import record_revision, resolve_commit
from glasslog_artifacts.weights.model_files import list_entries
from glasslog_host.errors import OperatingError
from support.hub_server import HANG_UP, serve_hub
from support.web_server import Reply

FILES = {".gitattributes": b"*", "config.json": b"{}", "sub/weights.bin": b"weights"}


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "cache")


@pytest.fixture
def commit(hub):
    return hub.commit("lab/tiny", FILES)


def choose_all(names, _cached):
    return names


def refuse(url, **options):
    with pytest.raises(OperatingError) as caught:
        resolve(url, **options)
    return caught.value


def test_a_branch_is_recorded_only_on_request(hub, commit):
    assert resolve_commit("lab/tiny", None) == commit
    assert not hub.cache.exists()
    snapshot = resolve(f"hf://lab/tiny@{commit}").path
    assert not list(hub.cache.glob("*/refs"))
    record_revision("lab/tiny", None, commit)
    assert huggingface_hub.snapshot_download("lab/tiny", local_files_only=True) == str(snapshot)
    assert huggingface_hub.scan_cache_dir(hub.cache).warnings == []


def test_a_revision_cannot_name_a_file_outside_the_refs(hub, commit):
    record_revision("lab/tiny", "../../outside", commit)
    assert not hub.cache.exists()


@pytest.mark.parametrize("status", [HANG_UP, 401, 403, 404, 429, 503])
def test_the_cache_answers_after_one_failed_request(hub, commit, status):
    resolve("hf://lab/tiny")
    hub.commit("lab/tiny", {})
    hub.requests.clear()
    hub.troubles["/"] = [Reply(status)]
    assert resolve(f"hf://lab/tiny@{resolve_commit('lab/tiny', 'main')}").pin.commit == commit
    assert (len(hub.requests), hub.pauses) == (1, [])


def test_a_deleted_branch_is_not_taken_from_the_cache(hub, commit):
    resolve("hf://lab/tiny")
    del hub.revisions["lab/tiny"]["main"]
    with pytest.raises(OperatingError, match="LOCATION-02"):
        resolve_commit("lab/tiny", None)


def test_a_command_that_may_attest_a_branch_waits_for_its_present_commit(hub, commit):
    resolve("hf://lab/tiny")
    later = hub.commit("lab/tiny", FILES)
    hub.troubles["/"] = [Reply(429)]
    assert resolve("hf://lab/tiny").pin.commit == later


def test_without_a_listing_only_a_caller_that_checks_the_files_gets_the_cached_ones(hub, commit):
    url = f"hf://lab/tiny@{commit}"
    huggingface_hub.hf_hub_download("lab/tiny", "config.json")
    hub.troubles["/"] = [Reply(HANG_UP)] * 20
    assert [path.name for path in resolve(url, choose=choose_all).path.iterdir()] == ["config.json"]
    assert hub.pauses == []
    assert refuse(url).code == refuse(f"{url}/sub", choose=choose_all).code == "LOCATION-04"


def test_verify_needs_no_request_for_files_that_it_ignores(hub, commit):
    huggingface_hub.snapshot_download("lab/tiny", ignore_patterns=".*")
    hub.requests.clear()
    resolve(f"hf://lab/tiny@{commit}", choose=choose_all)
    assert hub.requests == []


def test_a_cache_that_cannot_be_written_is_used_and_named(hub, commit):
    snapshot = resolve(f"hf://lab/tiny@{commit}").path
    for blocked in ("models--lab--tiny/refs", "models--Lab--Tiny", "models--lab--other"):
        (hub.cache / blocked).touch()  # permissions would not stop root
    record_revision("lab/tiny", "main", commit)
    assert resolve("hf://lab/tiny").path == resolve(f"hf://Lab/Tiny@{commit}").path == snapshot
    hub.commit("lab/other", FILES)
    error = refuse("hf://lab/other")
    assert (error.code, str(hub.cache) in error.fact) == ("FILE-08", True)


def test_a_repository_with_sha256_object_ids_is_read(hub, commit):
    hub.commits["a" * 64] = FILES
    hub.revisions["lab/tiny"] = dict.fromkeys(("main", "a" * 64), "a" * 64)
    assert [(entry.name, entry.problem) for entry in list_entries(resolve("hf://lab/tiny/sub"))] == [
        ("weights.bin", None)
    ]
