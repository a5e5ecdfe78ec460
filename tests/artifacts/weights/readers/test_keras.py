"""Weights of Keras and Flax: read as PyTorch's are, and refused where they contradict themselves (K4, K6, K10)."""

from __future__ import annotations

import io
import struct
import zipfile
from pathlib import Path

import pytest

from artifacts.weights.readers.test_formats import expect, read
from artifacts.weights.readers.test_hostile_files import refuse
from glasslog_artifacts.weights.model_digests import measure
from support.weights_files import Given, make_given, make_hdf5, pack

ONE = make_given("F32", (2, 3), 5)

# --- Keras ----------------------------------------------------------------------------------------


def test_keras_keeps_weights_alone_with_an_optimizer_or_in_an_archive(tmp_path: Path) -> None:
    model = {
        "dense/kernel:0": ONE,
        "dense/bias": make_given("F16", (3,)),
        "n": make_given("I64", ()),
        "none": make_given("F32", (0, 3)),
    }
    alone = make_hdf5(model)
    whole = make_hdf5({f"model_weights/{name}": one for name, one in model.items()} | {"optimizer_weights/m": ONE})
    assert read(tmp_path / "m.weights.h5", alone) == read(tmp_path / "m.h5", whole) == expect(**model)
    assert [one.name for one in measure(tmp_path / "m.h5").optimizer] == ["optimizer_weights/m"]
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("config.json", "{}")
        archive.writestr("model.weights.h5", alone)
    assert read(tmp_path / "m.keras", packed.getvalue()) == expect(**model)


def test_hdf5_that_keeps_elements_otherwise_is_unread_and_not_without_tensors(tmp_path: Path) -> None:
    path, data = tmp_path / "m.h5", make_hdf5({"a/b": ONE})
    inner = data.index(b"SNOD") + 16
    for changed in (
        data.replace(struct.pack("<2B", 3, 1), b"\x03\x02"),  # in chunks
        data[:inner] + data[64:72] + data[inner + 8 :],  # the group a holds the root, which holds a
    ):
        path.write_bytes(changed)
        found = measure(path)
        assert (found.read, found.format, found.content_root) == (False, "files", None)


HDF5 = make_hdf5({"a/b": ONE, "c": ONE})


@pytest.mark.parametrize(
    ("code", "data"),
    [
        ("WEIGHTS-70", b"nothing"),
        ("WEIGHTS-70", HDF5[:-1]),
        ("WEIGHTS-71", HDF5[:64] + struct.pack("<Q", 96) + HDF5[72:]),  # the root is where data is
        ("WEIGHTS-71", HDF5.replace(b"HEAP", b"HEEP")),
        ("WEIGHTS-71", HDF5.replace(b"b\0", b"\xff\0")),
        ("WEIGHTS-71", HDF5.replace(struct.pack("<2Q", 2, 3), struct.pack("<2Q", 2, 4))),  # another shape
        ("WEIGHTS-71", HDF5.replace(struct.pack("<2Q", 2, 3), struct.pack("<2Q", 1 << 63, 4))),
    ],
)
def test_hdf5(tmp_path: Path, code: str, data: bytes) -> None:
    assert refuse(tmp_path, "m.h5", data).code == code


# --- Flax -----------------------------------------------------------------------------------------


def test_flax_keeps_arrays_whole_or_cut_beside_what_a_training_needs(tmp_path: Path) -> None:
    halves = [Given("F32", (3,), ONE.data[:12]), Given("F32", (3,), ONE.data[12:])]
    cut = {"__msgpack_chunked_array__": True, "shape": {"0": 2, "1": 3}, "chunks": dict(zip("01", halves, strict=True))}
    bias = make_given("BF16", (3,))
    state = {"step": 7, "params": {"dense": {"kernel": cut, "bias": bias}}, "opt_state": {"0": {"mu": ONE}}}
    assert read(tmp_path / "m.msgpack", pack(state)) == expect(**{"dense.kernel": ONE, "dense.bias": bias})
    assert [one.name for one in measure(tmp_path / "m.msgpack").optimizer] == ["opt_state.0.mu"]
    assert read(tmp_path / "checkpoint_7", pack(state)) == read(tmp_path / "m.msgpack", pack(state))
    (tmp_path / "m.msgpack").write_bytes(pack({"a": [1, "x"]}))
    assert not measure(tmp_path / "m.msgpack").read


FLAX = pack({"a": ONE, "b": ONE})


@pytest.mark.parametrize(
    ("code", "data"),
    [
        ("WEIGHTS-72", FLAX[:-1]),
        ("WEIGHTS-72", FLAX + b"\0"),
        ("WEIGHTS-72", FLAX.replace(b"\xce\0\0\0\x03", b"\xce\0\0\0\x04")),  # another shape
        ("WEIGHTS-72", pack({"a": ONE}) + b"\xc1"),
        ("WEIGHTS-72", FLAX.replace(pack("b"), b"\xdf\xff\xff")),
        ("WEIGHTS-72", b"\x92" + pack(ONE) + b"\x91" * 1_000),
        ("WEIGHTS-14", pack({"a": {"b": ONE}, "a.b": ONE})),
        ("WEIGHTS-16", FLAX.replace(b"float32", b"datetim")),
    ],
)
def test_flax(tmp_path: Path, code: str, data: bytes) -> None:
    assert refuse(tmp_path, "m.msgpack", data).code == code
