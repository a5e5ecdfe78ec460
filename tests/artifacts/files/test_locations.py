"""Local folders, Hugging Face cache snapshots and hf:// locations (specs/reference/publishing.md)."""

from __future__ import annotations

import os
import shutil
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

import huggingface_hub
import pytest

from glasslog.weights.tensors import content_root
from glasslog_artifacts.datasets.dataset_digests import measure_dataset
from glasslog_artifacts.files.locations import Where, mask_credentials, resolve
from glasslog_artifacts.hub.hub_addresses import HubPin, find_hub_repository
from glasslog_artifacts.model_layout import is_metadata
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.model_files import list_entries
from glasslog_artifacts.weights.tensor_access import find_tensors
from glasslog_host.errors import OperatingError
from glasslog_host.install_hints import advise_extra
from support.hub_server import Hub, serve_hub
from support.weights_files import make_given, make_safetensors, onnx_of, tensors_of

MODEL = {"a.weight": make_given("F32", (4, 3)), "b.weight": make_given("BF16", (5,), 2)}
ROOT = content_root(tensors_of(MODEL))


@pytest.fixture
def hub(tmp_path: Path) -> Iterator[Hub]:
    yield from serve_hub(tmp_path / "cache")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    made = tmp_path / "model"
    (made / "extra").mkdir(parents=True)
    (made / "model.safetensors").write_bytes(make_safetensors(MODEL))
    for name in ("config.json", "extra/notes.txt", ".gitattributes"):
        (made / name).write_text(f'"{name}"')
    return made


def digests(where: Where) -> dict[str, bytes | None]:
    return {file.name: file.sha256 for file in measure(where).files}


def refusal(where: Where) -> OperatingError:
    with pytest.raises(OperatingError) as caught:
        measure(resolve(where))
    return caught.value


def test_hub_url_snapshot_and_download_equal_the_folder(hub: Hub, folder: Path, tmp_path: Path) -> None:
    commit = hub.push("lab/tiny", folder)
    location = resolve("hf://lab/tiny")
    assert location.path is not None
    assert (location.name, location.pin) == ("tiny", HubPin("lab/tiny", commit))
    assert resolve(location.path).pin == location.pin
    assert HubPin("lab/tiny", commit).purl == f"pkg:huggingface/lab/tiny@{commit}"
    downloaded = Path(huggingface_hub.snapshot_download("lab/tiny", local_dir=tmp_path / "downloaded"))
    (downloaded / "glasslog.proof").write_bytes(b"proof")
    assert any((downloaded / ".cache/huggingface/download").iterdir())
    assert digests(location) == digests(location.path) == digests(downloaded) == digests(folder)
    assert digests(location.path / "extra") == digests(folder / "extra")


def test_revision_selects_the_commit_and_a_branch_is_looked_up_again(hub: Hub, folder: Path) -> None:
    first, before = hub.push("lab/tiny", folder), digests(folder)
    hub.push("lab/tiny", folder, "refs/pr/1")
    assert digests("hf://lab/tiny") == before
    (folder / "config.json").write_text("{}")
    hub.push("lab/tiny", folder)
    assert digests("hf://lab/tiny") == digests("hf://lab/tiny@main") == digests(folder) != before
    assert digests(f"hf://lab/tiny:{first}") == before  # as KServe writes it
    assert digests(f"hf://lab/tiny@{first}") == digests("hf://lab/tiny@refs/pr/1") == before


@pytest.mark.parametrize(
    ("url", "repository"),
    [("hf://lab/tiny:abc123", "lab/tiny"), ("hf://gpt2:main", "gpt2"), ("hf://me:hunter2@lab/tiny", None)],
)
def test_a_colon_starts_a_revision_unless_it_is_in_a_login(url: str, repository: str | None) -> None:
    assert find_hub_repository(url) == repository


def test_path_in_a_repository_downloads_only_that_and_has_no_pin(hub: Hub, folder: Path) -> None:
    hub.push("lab/tiny", folder)
    location = resolve("hf://lab/tiny@main/model.safetensors")
    assert (measure(location).content_root, location.pin, hub.downloads) == (ROOT, None, ["model.safetensors"])
    assert list(digests("hf://lab/tiny/extra/")) == ["notes.txt"]


def test_repository_with_exports_means_its_safetensors(hub: Hub, folder: Path) -> None:
    (folder / "extra/model.onnx").write_bytes(onnx_of({"quantized": make_given("I8", (4, 3))}))
    hub.push("lab/tiny", folder)
    assert measure(resolve("hf://lab/tiny", weights_only=True)).content_root == ROOT
    assert sorted(hub.downloads) == ["config.json", "model.safetensors"]
    assert measure("hf://lab/tiny").content_root == ROOT
    assert find_tensors("hf://lab/tiny").keys() == MODEL.keys()
    assert measure(folder).content_root == ROOT  # a download is the same model as its repository
    (folder / "config.json").unlink()
    assert refusal(folder).code == "MODEL-01"


def test_dataset_repository_and_its_download_equal_the_folder(hub: Hub, tmp_path: Path) -> None:
    (data := tmp_path / "data").mkdir()
    (data / "train.jsonl").write_text('{"a": 1}\n{"a": 2}\n')
    (data / "README.md").write_text("# Rows")
    commit = hub.push("datasets/lab/rows", data)
    downloaded = huggingface_hub.snapshot_download("lab/rows", repo_type="dataset", local_dir=tmp_path / "downloaded")
    found = [measure_dataset(where, tmp_path / "index") for where in (data, "hf://datasets/lab/rows", downloaded)]
    assert len({(measured.records_root, measured.manifest) for measured in found}) == 1
    assert resolve("hf://datasets/lab/rows").pin == HubPin("lab/rows", commit, "dataset")
    with pytest.raises(OperatingError, match=r"LOCATION-02 .* write hf://datasets/lab/rows"):
        resolve("hf://lab/rows", "dataset")


@pytest.mark.parametrize(
    ("url", "code", "cause"),
    [
        ("hf://lab/other", "LOCATION-02", "does not exist on the Hub, or is private"),
        ("hf://lab/tiny@v9", "LOCATION-02", "no such revision"),
        (f"hf://lab/tiny@{'0' * 40}", "LOCATION-02", "no such revision"),
        ("hf://lab/tiny/absent", "LOCATION-02", "has no file or folder absent"),
        ("hf://lab/gated", "LOCATION-03", "is gated"),
        ("hf://lab/bad--name", "LOCATION-01", "not a valid repository name"),
        ("hf://", "LOCATION-01", "does not name a Hub repository"),
        ("hf://lab/tiny/../../x", "LOCATION-01", "does not name a Hub repository"),
        ("hf://me:hunter2@lab/tiny", "LOCATION-01", "hf://***@lab/tiny does not name"),
        ("hf://hf_hunter2@lab/tiny", "LOCATION-01", "hf://***@lab/tiny does not name"),
        ("https://huggingface.co/lab/tiny/tree/v1", "LOCATION-01", "write hf://lab/tiny@v1"),
        ("s3://me:hunter2/x@models/tiny", "LOCATION-01", "s3://***@models/tiny has credentials"),
        ("simplecache::s3://me:hunter2@models/tiny", "LOCATION-01", "chained"),
        ("s4://models/tiny", "LOCATION-01", "fsspec does not know"),
        ("s3://", "LOCATION-01", "names no bucket"),
        ("s3:/me:hunter2@models/tiny", "LOCATION-01", "one slash"),
    ],
)
def test_bad_location_names_its_cause(url: str, code: str, cause: str, hub: Hub, folder: Path) -> None:
    hub.push("lab/tiny", folder)
    hub.push("lab/gated", folder)
    hub.gated.add("lab/gated")
    error = refusal(url)
    assert (error.code, cause in str(error), "hunter2" in str(error)) == (code, True, False), error


def test_offline_uses_a_complete_snapshot_and_refuses_a_partial_one(hub: Hub, folder: Path) -> None:
    for repository in ("lab/whole", "lab/partial"):
        hub.push(repository, folder)
    resolve("hf://lab/whole")
    huggingface_hub.hf_hub_download("lab/partial", "model.safetensors")  # as from_pretrained does
    hub.configure(HF_HUB_OFFLINE=True)
    assert digests("hf://lab/whole") == digests(folder)
    assert measure(resolve("hf://lab/partial", weights_only=True)).content_root == ROOT
    for url in ("hf://lab/partial", "hf://lab/never"):
        assert str(refusal(url)).startswith("LOCATION-04 offline mode is on")


@pytest.mark.parametrize("url", ["hf://spaces/lab/demo", "hf://buckets/lab/files/model"])
def test_spaces_and_buckets_are_not_taken_for_models(url: str, hub: Hub) -> None:
    assert "only models and datasets" in refusal(url).fact


def test_a_container_registry_is_not_taken_for_oracles_object_storage() -> None:
    assert "`oras pull registry.example/lab/tiny:1 -o model`" in refusal("oci://registry.example/lab/tiny:1").next_step


def test_unreachable_hub_is_not_reported_as_a_missing_repository(hub: Hub) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        hub.configure(HF_ENDPOINT=f"http://127.0.0.1:{closed.getsockname()[1]}")
        error = refusal("hf://lab/tiny")
    assert (error.code, "refused" in error.fact) == ("LOCATION-04", True)


@pytest.mark.parametrize(
    ("url", "module", "extra"), [("hf://lab/tiny", "huggingface_hub", "lab"), ("s3://models/tiny", "fsspec", "s3")]
)
def test_missing_library_names_the_extra(url: str, module: str, extra: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, module, None)
    error = refusal(url)
    assert (error.code, error.next_step) == ("EXTRA-01", advise_extra(extra))


def test_snapshot_follows_links_into_blobs_only(hub: Hub, folder: Path) -> None:
    hub.push("lab/tiny", folder)
    snapshot = resolve("hf://lab/tiny").require_path("")
    blob, shared = (snapshot / "model.safetensors").resolve(), hub.cache / "blobs"
    (shared / "ab").mkdir(parents=True)
    blob.symlink_to(shutil.move(blob, shared / "ab" / "abcd"))
    assert refusal(snapshot).code == "FILE-02"
    (shared / ".huggingface-shared-blobs").touch()  # now it is the cache-wide store of huggingface_hub
    assert digests(snapshot) == digests(folder)
    (snapshot / "outside").symlink_to(folder / "config.json")
    assert refusal(snapshot).code == "FILE-02"
    assert [entry.name for entry in list_entries(snapshot) if entry.problem] == ["outside"]


def test_entries_include_hidden_files_and_report_odd_ones(folder: Path, tmp_path: Path) -> None:
    (folder / ".git").mkdir()
    for name in (".hidden.py", ".git/HEAD", "glasslog.proof", "../outside", os.fsdecode(b"bad\xff")):
        (folder / name).write_text("abc")
    for name, target in {"inside": ".hidden.py", "out": "../outside", "dangling": "gone", "to folder": "extra"}.items():
        (folder / name).symlink_to(target)
    for name in ("pipe", ".gitignore"):
        os.mkfifo(folder / name)
    entries = list_entries(folder, skip=is_metadata)
    assert {entry.name: entry.problem.code for entry in entries if entry.problem} == {
        "bad\udcff": "FILE-04",
        "dangling": "FILE-01",
        "out": "FILE-02",
        "pipe": "FILE-03",
        "to folder": "FILE-02",
    }
    sizes = {entry.name: entry.size for entry in entries if not entry.problem}
    assert sizes.keys() == {".hidden.py", "config.json", "extra/notes.txt", "inside", "model.safetensors"}
    assert {file.name: file.size for file in measure(folder, skip=lambda name: name not in sizes).files} == sizes
    (tmp_path / "empty").mkdir()
    assert list_entries(tmp_path / "empty") == []


def test_metadata_is_nothing_that_a_loader_reads() -> None:
    ignored = [
        ".git",
        ".git/config",
        ".hg/store/x",
        ".svn/wc.db",
        ".gitattributes",
        ".gitignore",
        "glasslog.proof",
        ".cache/huggingface/.gitignore",
        ".cache/huggingface/download/onnx/model.onnx.metadata",
    ]
    seen = [
        ".cache/huggingface/modules/transformers_modules/x.py",
        ".cache/huggingface/download/model.safetensors",
        ".cache/huggingface/download/a.lock/x.py",
        ".cache/x.lock",
        ".gitattributes/x.py",
        ".github/x.py",
        ".git.py",
        "sub/.git/config",
        "sub/glasslog.proof",
        "glasslog.proof/x.py",
        "glasslog.proof\n",
        ".DS_Store",
        ".GIT/config",
        "._model.safetensors",
        "__pycache__/modeling.cpython-311.pyc",
    ]
    assert [name for name in ignored + seen if is_metadata(name)] == ignored


def test_small_files_are_read_and_written_but_never_through_a_link_or_pipe(folder: Path) -> None:
    location = resolve(folder.as_uri())
    assert location.read_file("glasslog.proof", 3) is None
    location.write_file("glasslog.proof", b"abc")
    assert resolve(folder / "model.safetensors").read_file("glasslog.proof", 3) == b"abc"
    with pytest.raises(OperatingError, match="FILE-09"):
        location.read_file("glasslog.proof", 2)
    os.mkfifo(folder / "pipe")
    (folder / "link").symlink_to("config.json")
    with pytest.raises(OperatingError, match="FILE-01"):
        location.read_file("pipe", 3)
    for name in ("pipe", "link"):
        with pytest.raises(OperatingError, match="FILE-03"):
            location.write_file(name, b"abc")


def test_hub_and_its_cache_are_read_only(hub: Hub, folder: Path) -> None:
    hub.push("lab/tiny", folder)
    snapshot = resolve("hf://lab/tiny").require_path("")
    for where in ("hf://lab/tiny", snapshot, snapshot / "extra", snapshot / "model.safetensors"):
        with pytest.raises(OperatingError, match="LOCATION-05"):
            resolve(where).write_file("glasslog.proof", b"abc")


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("ftp://me:p@ss/word@host/m", "ftp://***@host/m"),
        ("https://token@host/m?X-Amz-Signature=abc", "https://***@host/m?***"),
        ("https://host/m?user=me@example.org&sig=a:b", "https://host/m?***"),
        ("https://me:pw@host/m?user=me@example.org&sig=abc", "https://***"),
        ("http://host:9000/m@1", None),
        ("http://[::1]:9000/m@1", None),
        ("s3://bucket/run:7/m@1", None),
        ("abfs://container@account.dfs.core.windows.net/m", None),
        ("hf://gpt2@main", None),
    ],
)
def test_credentials_are_masked_and_nothing_else(url: str, shown: str | None) -> None:
    assert mask_credentials(url) == (shown or url)
