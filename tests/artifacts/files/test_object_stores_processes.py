"""Models and datasets streamed from a real S3-compatible server, and from other fsspec file systems."""

from __future__ import annotations

import gzip
import json
import random
import socket
import zipfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from glasslog_artifacts import progress
from glasslog_artifacts.datasets.dataset_digests import measure_dataset
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.datasets.index.index_location import StoreUrl, exists
from glasslog_artifacts.files import object_stores
from glasslog_artifacts.files.digest_cache import Cache
from glasslog_artifacts.files.locations import Where, resolve
from glasslog_artifacts.files.object_stores import ObjectReader, StoredObject
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.model_files import list_entries
from glasslog_artifacts.weights.tensor_access import find_tensors
from glasslog_host.errors import OperatingError
from support.s3_server import BUCKET, LIMITED_KEY, S3Server, serve_s3
from support.weights_files import make_given, make_onnx, make_safetensors, onnx_external, torch_zip_of

pytestmark = pytest.mark.fork_server

MODEL = {f"layer.{number}.weight": make_given("F32", (512, 600), number) for number in range(4)}
ROWS = [{"id": number, "text": random.Random(number).randbytes(100).hex()} for number in range(5_000)]


@pytest.fixture(scope="module")
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    yield from serve_s3(tmp_path_factory.mktemp("s3"))


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make files of a few megabytes take many requests."""
    monkeypatch.setattr(object_stores, "FIRST_BYTES", 20_000)
    monkeypatch.setattr(object_stores, "BLOCK_BYTES", 300_000)


@pytest.fixture
def memory() -> Iterator[Any]:
    system = import_module("fsspec").filesystem("memory")
    yield system
    system.store.clear()


def write_model(folder: Path) -> Path:
    (folder / "sub dir").mkdir(parents=True)
    shards = {name: f"model-{number % 2 + 1:05}-of-00002.safetensors" for number, name in enumerate(MODEL)}
    for shard in set(shards.values()):
        (folder / shard).write_bytes(make_safetensors({name: MODEL[name] for name in MODEL if shards[name] == shard}))
    (folder / "model.safetensors.index.json").write_text(json.dumps({"weight_map": shards}))
    for name, text in {
        "config.json": "{}",
        "empty": "",
        "sub dir/é+%41?#[*].txt": "odd",
        "glasslog.proof": "x",
    }.items():
        (folder / name).write_text(text)
    return folder


def describe(where: Where) -> object:
    measured = measure(where)
    return replace(measured, files=()), [(file.name, file.size, file.digest, file.tensors) for file in measured.files]


def test_sharded_model_equals_the_folder_however_it_is_named(s3: S3Server, tmp_path: Path) -> None:
    folder = write_model(tmp_path / "sharded")
    url = s3.upload(folder, "sharded")
    s3.write(f"{url}-2/config.json", b"another prefix")
    s3.client.call_s3("put_object", Bucket=BUCKET, Key="sharded/marker/", Body=b"")
    for name in ("", "/", "/model.safetensors.index.json", "/model-00002-of-00002.safetensors"):
        assert describe(url + name) == describe(f"{folder}{name}")
    assert list_entries(url) == list_entries(folder)
    tensors = {name: b"".join(held.read_bytes()) for name, held in find_tensors(url).items()}
    assert tensors == {name: given.data for name, given in MODEL.items()}


def test_formats_that_seek_or_name_other_files(s3: S3Server, tmp_path: Path) -> None:
    name, given = next(iter(MODEL.items()))
    (tmp_path / "model.pt").write_bytes(torch_zip_of(MODEL))
    (tmp_path / "model.onnx").write_bytes(make_onnx([onnx_external(name, given, "weights.data", 0)]))
    (tmp_path / "weights.data").write_bytes(given.data)
    url = s3.upload(tmp_path, "formats")
    for file in ("model.pt", "model.onnx"):
        assert describe(f"{url}/{file}") == describe(tmp_path / file)


def test_each_byte_is_fetched_once_in_bounded_ranges_and_never_cached(
    s3: S3Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    s3.write(url := f"s3://{BUCKET}/once.safetensors", data := make_safetensors(MODEL))
    lengths, fetch = list[int](), StoredObject.fetch

    def count(stored: StoredObject, begin: int, end: int) -> bytes:
        lengths.append(end - begin)
        return fetch(stored, begin, end)

    monkeypatch.setattr(StoredObject, "fetch", count)
    monkeypatch.setattr(progress, "LINE_SECONDS", 0)
    with progress.show_reading(location := resolve(url)) as on_read:
        measure(location, cache=Cache(tmp_path / "cache"), on_read=on_read)
    assert (sum(lengths), max(lengths)) == (len(data), object_stores.BLOCK_BYTES)
    assert not (tmp_path / "cache").exists()
    assert capsys.readouterr().err.endswith(": 100 %\n")


def test_reader_returns_the_right_bytes_after_any_jump(s3: S3Server) -> None:
    chance = random.Random(1)
    s3.write(url := f"s3://{BUCKET}/jumps", data := chance.randbytes(3_000_000))
    tree, offset = resolve(url).objects, 0
    assert tree is not None
    with ObjectReader(tree.list_objects()["jumps"]) as reader:
        reader.expect_sequential()
        for _ in range(60):
            count = chance.choice([0, 1, 20_000, 300_000, 700_001])
            assert reader.read_at(offset, count) == data[offset : offset + count]
            offset = chance.randrange(len(data) + 9) if chance.random() < 0.4 else offset + count


@pytest.mark.parametrize("scheme", ["s3", "memory"])
@pytest.mark.parametrize("kind", ["model", "dataset"])
def test_object_replaced_while_it_is_read_is_refused(
    scheme: str, kind: str, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    write = request.getfixturevalue("s3").write if scheme == "s3" else request.getfixturevalue("memory").pipe_file
    url, data = f"{scheme}://{BUCKET}/changing-{kind}.txt", b"1" * 6_000_000
    write(url, data)
    pending = [data.replace(b"1", b"2")]  # the same size

    def replace_once(_count: int) -> None:
        if pending:
            if scheme == "memory":  # it lists only the time of creation, which overwriting keeps
                request.getfixturevalue("memory").rm_file(url)
            write(url, pending.pop())

    read: Callable[[], object] = {
        "model": lambda: measure(url, on_read=replace_once),
        "dataset": lambda: measure_dataset(
            url, tmp_path / "index", on_read=replace_once, execution=ExecutionOptions(jobs=1)
        ),
    }[kind]
    with pytest.raises(OperatingError, match=f"{'FILE-05' if kind == 'model' else 'DATA-12'} .* changed while"):
        read()


def test_small_object_replaced_or_deleted_after_the_listing_is_refused(s3: S3Server) -> None:
    s3.write(file := f"s3://{BUCKET}/listed/config.json", b"[1]")
    list_entries(location := resolve(f"s3://{BUCKET}/listed"))
    s3.write(file, b"[2]")
    with pytest.raises(OperatingError, match="FILE-05"):
        measure(location)
    s3.delete(file)
    with pytest.raises(OperatingError, match=r"FILE-0[15] .*config.json"):
        measure(location)


def test_small_file_is_written_and_read(s3: S3Server) -> None:
    s3.write(f"s3://{BUCKET}/written/config.json", b"{}")
    location = resolve(f"s3://{BUCKET}/written")
    assert location.read_file("glasslog.proof", 3) is None
    for data in (b"abc", b"xyz"):
        location.write_file("glasslog.proof", data)
        assert location.read_file("glasslog.proof", 3) == s3.read(f"s3://{BUCKET}/written/glasslog.proof") == data
    with pytest.raises(OperatingError, match="FILE-09"):
        location.read_file("glasslog.proof", 2)


def test_read_only_credentials_for_one_prefix_suffice(s3: S3Server, monkeypatch: pytest.MonkeyPatch) -> None:
    s3.write(f"s3://{BUCKET}/limited/config.json", b"{}")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", LIMITED_KEY)
    location = resolve(f"s3://{BUCKET}/limited")
    assert [file.name for file in measure(location).files] == ["config.json"]
    assert location.read_file("glasslog.proof", 3) is None
    with pytest.raises(OperatingError, match="LOCATION-03 cannot write"):
        location.write_file("glasslog.proof", b"abc")


def test_an_absent_key_is_absent_for_credentials_of_one_prefix(s3: S3Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """AWS answers 403 there, and SeaweedFS 404."""
    s3.write(f"s3://{BUCKET}/limited/present", b"1")
    call = type(s3.client)._call_s3

    async def deny_reading(system: Any, method: str, *arguments: Any, **request: Any) -> Any:
        if method in ("head_object", "get_object"):
            raise PermissionError("Forbidden")
        return await call(system, method, *arguments, **request)

    monkeypatch.setattr(type(s3.client), "_call_s3", deny_reading)
    absent, present = (StoreUrl(f"s3://{BUCKET}/limited/{name}") for name in ("pre", "present"))
    assert (exists(absent), absent.is_folder(), absent.list_sizes()) == (False, False, {})
    with pytest.raises(OperatingError, match="LOCATION-03"):
        exists(present)


def test_folder_markers_are_no_files_of_a_model(memory: Any, tmp_path: Path) -> None:
    """SeaweedFS has real folders, so it cannot store an object with a folder's name."""
    folder = write_model(tmp_path / "model")
    files = {path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
    for name, data in {"sub dir": b"", "sub dir_$folder$": b"", "gone_$folder$": b"", **files}.items():
        memory.store[f"/model/{name}"] = import_module("fsspec.implementations.memory").MemoryFile(data=data)
    assert describe("memory://model") == describe(folder)


def write_dataset(folder: Path, form: str) -> None:
    lines = [json.dumps(row).encode() + b"\n" for row in ROWS]
    if form == "jsonl":  # enough for worker processes to start
        for number in range(8):
            (folder / f"{number}.jsonl.gz").write_bytes(gzip.compress(b"".join(lines[number:]), 1))
        (folder / "plain.jsonl").write_bytes(b"".join(lines) * 3)
    elif form == "parquet":
        table = import_module("pyarrow").Table.from_pylist(ROWS)
        import_module("pyarrow.parquet").write_table(table, folder / "rows.parquet", row_group_size=1_000)
    elif form == "zip":
        with zipfile.ZipFile(folder / "rows.zip", "w") as archive:
            archive.writestr("rows.jsonl", b"".join(lines))
    else:
        for number in range(40):
            (folder / f"{number}.txt").write_text(str(number) * number)
    (folder / "_SUCCESS").touch()


@pytest.mark.parametrize("form", ["jsonl", "parquet", "zip", "files"])
def test_dataset_equals_the_folder(form: str, s3: S3Server, memory: Any, tmp_path: Path) -> None:
    (folder := tmp_path / form).mkdir()
    write_dataset(folder, form)
    memory.pipe({f"/{form}/{path.name}": path.read_bytes() for path in folder.iterdir()})
    found = [
        (
            measure_dataset(where, tmp_path / "index", execution=ExecutionOptions(jobs=2)),
            (tmp_path / "index").read_bytes(),
        )
        for where in (folder, s3.upload(folder, form), f"memory://{form}")
    ]
    assert found[0] == found[1] == found[2]


def test_parquet_that_changes_is_not_reported_as_damaged(
    s3: S3Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_dataset(tmp_path, "parquet")
    url, fetch = s3.upload(tmp_path / "rows.parquet", "changing.parquet"), StoredObject.fetch

    def replace_first(stored: StoredObject, begin: int, end: int) -> bytes:
        if begin:
            s3.write(url, bytes(stored.size))
        return fetch(stored, begin, end)

    monkeypatch.setattr(StoredObject, "fetch", replace_first)
    with pytest.raises(OperatingError, match="DATA-12"):
        measure_dataset(url, tmp_path / "index")


def test_failures_name_their_cause(s3: S3Server, monkeypatch: pytest.MonkeyPatch) -> None:
    def refusal(url: str, **environment: str) -> str:
        with monkeypatch.context() as patch, pytest.raises(OperatingError) as caught:  # noqa: PT012 - with the variables
            for name, value in environment.items():
                patch.setenv(name, value)
            measure(url)
        return str(caught.value)

    s3.write(url := f"s3://{BUCKET}/denied/config.json", b"{}")
    assert refusal(f"s3://{BUCKET}/absent").startswith(f"FILE-01 cannot read s3://{BUCKET}/absent: it does not exist")
    assert refusal("s3://no-such-bucket/model").startswith("FILE-01")
    assert refusal(url, AWS_SECRET_ACCESS_KEY="wrong").startswith("LOCATION-03")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        monkeypatch.setattr(type(s3.client), "retries", 1)
        monkeypatch.setenv("AWS_MAX_ATTEMPTS", "1")
        said = refusal(url, AWS_ENDPOINT_URL=f"http://127.0.0.1:{closed.getsockname()[1]}")
    assert said.startswith("LOCATION-04")
    assert "Could not connect" in said


def test_presigned_url_is_read_and_its_signature_is_never_shown(s3: S3Server, tmp_path: Path) -> None:
    (tmp_path / "signed.safetensors").write_bytes(make_safetensors(MODEL))
    key = s3.upload(tmp_path / "signed.safetensors", "signed.safetensors")
    location = resolve(url := s3.client.url(key))
    assert "Signature=" in url
    assert describe(location) == describe(tmp_path / "signed.safetensors")
    assert location.is_read_only
    with pytest.raises(OperatingError, match="LOCATION-03") as caught:
        resolve(url.replace("Signature=", "Signature=0"))
    assert "Signature" not in f"{location} {location!r} {caught.getrepr(style='short', chain=True)}".replace(
        'url.replace("Signature=", "Signature=0")', ""
    )


def test_key_that_is_not_a_relative_path_is_reported(memory: Any) -> None:
    memory.pipe({"/odd/config.json": b"{}", "/odd/../escape.py": b"x"})
    assert [(entry.name, entry.problem and entry.problem.code) for entry in list_entries("memory://odd")] == [
        ("../escape.py", "FILE-04"),
        ("config.json", None),
    ]
