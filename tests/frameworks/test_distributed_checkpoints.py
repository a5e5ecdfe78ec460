"""A distributed checkpoint has the content root of the same state saved as safetensors, or none (K19)."""

from __future__ import annotations

import os
import pickle
import shutil
import subprocess
import sys
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_artifacts.files import digest_cache as cache_module
from glasslog_artifacts.files.digest_cache import Cache
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.tensor_access import find_tensors
from glasslog_host.errors import OperatingError
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytestmark = pytest.mark.filterwarnings("ignore")


@pytest.fixture(scope="module")
def saved(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder, script = tmp_path_factory.mktemp("saved"), Path(__file__).with_name("distributed_saves.py")
    environment = (
        os.environ | {"OMP_NUM_THREADS": "1"} | ({"GLOO_SOCKET_IFNAME": "lo"} if sys.platform == "linux" else {})
    )
    ranks = [subprocess.Popen([sys.executable, script, folder, str(rank)], env=environment) for rank in range(3)]
    try:
        assert [rank.wait(3 * PATIENCE) for rank in ranks] == [0, 0, 0]
    finally:
        for rank in ranks:
            rank.kill()
    return folder


@pytest.fixture
def copy(saved: Path, tmp_path: Path) -> Path:
    """A checkpoint beside a small readable file, whose root must never stand in for the model's."""
    shutil.copytree(saved / "plain", tmp_path / "run" / "model")
    torch.save({"mean": torch.zeros(2)}, tmp_path / "run" / "normalizer.pt")
    return tmp_path / "run"


@pytest.mark.parametrize("layout", ["plain", "beside", "tutorial", "titan", "trainer", "plain/.metadata"])
def test_root_is_that_of_the_gathered_state(saved: Path, layout: str) -> None:
    found = measure(saved / layout)
    assert (found.format, found.tensors) == ("pytorch-distributed", measure(saved / "full.safetensors").tensors)
    assert bool(found.optimizer) != layout.startswith("plain")


@pytest.mark.parametrize(
    "layout", ["plain-zstd", "plain-safetensors", "plain-by-rank", "plain-by-rank-safetensors", "own-state"]
)
def test_the_options_of_the_writer_do_not_change_the_root(saved: Path, layout: str) -> None:
    expected = glasslog.attest_model(saved / "full.safetensors").content_root
    assert glasslog.attest_model(saved / layout).content_root == expected
    sharded, whole = (find_tensors(saved / name)["0.weight"] for name in (layout, "full.safetensors"))
    assert b"".join(sharded.read_bytes()) == b"".join(whole.read_bytes())


@pytest.mark.parametrize("layout", ["plain-zstd", "plain-safetensors", "plain-by-rank"])
def test_a_root_that_earlier_releases_cannot_compute_names_its_reading_version(saved: Path, layout: str) -> None:
    assert glasslog.attest_model(saved / layout).statement["predicate"]["reading"] == 3
    assert glasslog.attest_model(saved / layout, reading=2).content_root is None
    assert "reading" not in glasslog.attest_model(saved / "plain").statement["predicate"]


def test_consolidated_files_of_the_hugging_face_writer_have_the_root(saved: Path) -> None:
    first_layer = [tensor for tensor in measure(saved / "full.safetensors").tensors if tensor.name.startswith("0.")]
    assert list(measure(saved / "hf-consolidated").tensors) == first_layer


def test_large_compressed_chunks_are_read(saved: Path) -> None:
    assert measure(saved / "columns-zstd").tensors == measure(saved / "wide.safetensors").tensors


def test_ranks_that_saved_no_tensor_are_no_damage(saved: Path) -> None:
    assert [tensor.name for tensor in measure(saved / "idle-ranks").tensors] == ["w"]


@pytest.mark.parametrize(
    ("layout", "removed", "reason"),
    [
        ("plain-by-rank", "__0*", "'__0.metadata' is missing"),
        ("plain-by-rank", "__1*", "do not add up"),
        ("plain-by-rank", "__2*", "do not add up"),
        ("plain-by-rank", "__2_0.distcp", "'__2_0.distcp' is missing"),
        ("plain-safetensors", "__1_0.distcp", "'__1_0.distcp' is missing"),
        ("differing", "none", "different values for one tensor"),
        ("stages", "__2*", "lists other weights than rank 0"),
        ("both", "none", "combines ZStandard with safetensors"),
        ("hf-shards", "none", "one rank's shards"),
        ("hf-shards", "shard-0000[23]*", "one rank's shards"),
    ],
)
def test_ranks_that_may_not_add_up_to_one_model_give_no_root(
    saved: Path, tmp_path: Path, layout: str, removed: str, reason: str
) -> None:
    folder = shutil.copytree(saved / layout, tmp_path / "model")
    for path in folder.glob(removed):
        path.unlink()
    found = measure(folder)
    assert found.content_root is None
    assert reason in found.no_root


NEWER_DTYPES = ["bcomplex32", "float8_e5m3fnu"]


def test_every_dtype_has_one_root_in_all_containers(tmp_path: Path) -> None:
    dcp: Any = import_module("torch.distributed.checkpoint")
    writers = {
        "model.pt": torch.save,
        "model.safetensors": import_module("safetensors.torch").save_file,
        "distributed": lambda state, path: dcp.save(state, checkpoint_id=path, no_dist=True),
    }
    dtypes = {value for value in vars(torch).values() if isinstance(value, torch.dtype)}
    dtypes -= {getattr(torch, name) for name in NEWER_DTYPES}
    roots = dict[str, set[bytes | None]]()
    for dtype in (dtype for dtype in dtypes if not str(dtype).startswith("torch.q")):  # quantized tensors are not dense
        state = {"w": (torch.arange(64) % 2).to(torch.uint8).view(2, 32).view(dtype)}
        for name, write in writers.items():
            path = tmp_path / f"{dtype}-{name}"
            try:
                write(state, path)
            except Exception, dcp.CheckpointException:  # noqa: BLE001  PyTorch cannot write this combination
                continue
            roots.setdefault(str(dtype), set()).add(measure(path).content_root)
    assert roots.keys() >= {"torch.float4_e2m1fn_x2", "torch.complex32", "torch.bits8", "torch.uint64"}
    assert {dtype: found for dtype, found in roots.items() if len(found) != 1 or None in found} == {}
    assert len(set.union(*roots.values())) == len(roots)


@pytest.mark.parametrize("name", NEWER_DTYPES)
def test_a_dtype_that_is_newer_than_the_reading_version_is_refused(tmp_path: Path, name: str) -> None:
    torch.save({"w": torch.zeros(8, dtype=torch.uint8).view(getattr(torch, name))}, tmp_path / "model.pt")
    with pytest.raises(OperatingError, match=r"WEIGHTS-16 .* unknown dtype"):
        measure(tmp_path / "model.pt")


def test_column_shards_are_interleaved(saved: Path) -> None:
    assert measure(saved / "columns").tensors == measure(saved / "wide.safetensors").tensors
    sharded, whole = (find_tensors(saved / name)["w"] for name in ("columns", "wide.safetensors"))
    assert b"".join(sharded.read_bytes()) == b"".join(whole.read_bytes())


def test_side_file_is_covered_by_its_digest_only(saved: Path, copy: Path) -> None:
    found = measure(copy)
    assert found.tensors == measure(saved / "full.safetensors").tensors
    assert "normalizer.pt" in found.note
    assert [tensor.name for tensor in measure(copy, reading=1).tensors] == ["mean"]
    assert not found.earlier_covers_weights


def edit_metadata(change: Callable[[Any], object]) -> Callable[[Path], object]:
    def edit(folder: Path) -> None:
        metadata = import_module("torch.distributed.checkpoint").FileSystemReader(folder).read_metadata()
        change(metadata)
        (folder / ".metadata").write_bytes(pickle.dumps(metadata))

    return edit


def overlap(metadata: Any) -> None:
    first, second, _ = metadata.state_dict_metadata["0.weight"].chunks
    first.sizes, second.sizes = torch.Size([4, 5]), torch.Size([2, 5])


def lead_out(metadata: Any) -> None:
    next(iter(metadata.storage_data.values())).relative_path = "../normalizer.pt"


@pytest.mark.parametrize(
    ("reason", "damage"),
    [
        ("'model/__1_0.distcp' is missing", lambda folder: (folder / "__1_0.distcp").unlink()),
        ("'model/__2_0.distcp' is truncated", lambda folder: os.truncate(folder / "__2_0.distcp", 100)),
        ("does not have the listed chunk", lambda folder: (folder / "__0_0.distcp").write_bytes(bytes(99_999))),
        ("without its .metadata", lambda folder: (folder / ".metadata").unlink()),
        ("ends early", lambda folder: os.truncate(folder / ".metadata", 500)),
        ("do not add up", edit_metadata(lambda metadata: metadata.state_dict_metadata["0.weight"].chunks.pop())),
        ("overlap or leave a gap", edit_metadata(overlap)),
        ("malformed shard entry", edit_metadata(lead_out)),
    ],
)
def test_damaged_checkpoint_has_no_root(copy: Path, reason: str, damage: Callable[[Path], object]) -> None:
    damage(copy / "model")
    found = measure(copy)
    assert found.content_root is None
    assert reason in found.no_root


def test_shards_saved_by_each_rank_have_no_root(saved: Path) -> None:
    for path in (saved / "ranks", saved / "ranks" / "part_a.pt"):
        assert "one rank's shards (DTensor)" in measure(path).no_root


def test_cached_root_follows_the_shards(saved: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache_module, "SETTLED_NS", 0)
    folder, cache = shutil.copytree(saved / "columns", tmp_path / "model"), Cache(tmp_path / "cache")
    before = measure(folder, cache=cache).content_root
    again = measure(folder, cache=cache)
    assert (again.content_root, again.reused) == (before, 4)
    with (folder / "__1_0.distcp").open("r+b") as shard:
        shard.seek(200_000)
        shard.write(b"changed")
    assert before != measure(folder, cache=cache).content_root == measure(folder).content_root
