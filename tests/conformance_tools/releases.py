"""Tiny models, their attestations and their proof files."""

import json
import struct
from dataclasses import dataclass

from blake3 import blake3

from conformance_tools.log_builder import LAB, Log, cbor, digest, make_statement, merkle_root, write_bundle
from conformance_tools.registry import NOW, Inputs, in_folder

TENSORS = {"w": ("F32", [2], struct.pack("<2f", 1, 2))}
OTHER_TENSORS = {"w": ("F32", [2], struct.pack("<2f", 3, 4))}


def pack_safetensors(header, data):
    return len(header).to_bytes(8, "little") + header.encode() + data


def write_safetensors(tensors, **other_keys):
    header, data = dict(other_keys), b""
    for name, (dtype, shape, elements) in tensors.items():
        header[name] = {"dtype": dtype, "shape": shape, "data_offsets": [len(data), len(data) + len(elements)]}
        data += elements
    return pack_safetensors(json.dumps(header), data)


def list_records(tensors):
    return [
        b"glasslog/tensor/v1\0" + cbor([name, dtype, shape]) + blake3(elements).digest()
        for name, (dtype, shape, elements) in sorted(tensors.items(), key=lambda item: item[0].encode())
    ]


def root_digest(tensors):
    return {"glasslogTensorsV1": merkle_root(list_records(tensors))}


def id_digest(statement):
    return {"glasslogStatementV1": digest(cbor(statement))}


FILES = {"config.json": b'{"layers": 1}', "model.safetensors": write_safetensors(TENSORS)}
OTHER_CONFIGURATION = FILES | {"config.json": b'{"layers": 2}'}
OTHER_WEIGHTS = FILES | {"model.safetensors": write_safetensors(OTHER_TENSORS)}


def list_files(files=FILES):
    return [
        {"bytes": len(data), "digest": {"blake3": blake3(data).digest(), "sha256": digest(data)}, "name": name}
        for name, data in sorted(files.items())
    ]


def write_manifest(files):
    return "".join(f"{json.dumps(file, default=bytes.hex)}\n" for file in list_files(files)).encode()


def make_model(folder=FILES, tensors=TENSORS, **fields):
    """Return a model attestation. Without `tensors` it has no content root, and a field of None is left out."""
    predicate = {"name": "tiny", "format": "files", "files": list_files(folder)}
    subjects = [{"name": file["name"], "digest": file["digest"]} for file in predicate["files"]]
    if tensors is not None:
        predicate |= {"format": "safetensors", "contentRoot": {"digest": root_digest(tensors)}}
        subjects.insert(0, {"name": "tiny", "digest": root_digest(tensors)})
    predicate = {name: value for name, value in (predicate | fields).items() if value is not None}
    return make_statement("model", predicate, subjects)


def make_release(model, version="1", **fields):
    predicate = {
        "purl": f"pkg:generic/tiny@{version}",
        "version": version,
        "model": {"digest": id_digest(model)},
        "license": "MIT",
        "placed": "2027-01-15",
        "access": "weights",
    }
    return make_statement("release", predicate | fields, model["subject"])


def make_withdrawal(target, reason="safety", since="2027-01-15"):
    predicate = {"target": {"digest": target}, "reason": reason, "since": since}
    return make_statement("withdrawal", predicate, [{"name": "tiny", "digest": target}])


@dataclass
class Published:
    """A logged release. `proved` has the log indices that its proof file covers."""

    log: Log
    files: dict
    model: dict
    release: dict
    proved: list

    def list_bundles(self):
        return [write_bundle(self.log.prove(index), checkpoint=b"") for index in self.proved]

    def proof(self, **changes):
        fields = {
            "label": "glasslog/model-proof/v1",
            "release": digest(cbor(self.release)),
            "checkpoint": self.log.checkpoint(),
            "bundles": self.list_bundles(),
            "tensors": b"",
            "attachments": [],
        }
        return cbor(list((fields | changes).values()))

    def offline(self, files=None, *, policy=None, publisher=LAB, max_age=None, time=NOW, **proof):
        """Return the inputs of VF3. `files` replaces some of the folder's, and `proof` fields of the proof file."""
        folder = self.files | {"glasslog.proof": self.proof(**proof)} | (files or {})
        options = {"publisher": publisher} | ({"max-age": max_age} if max_age else {})
        return Inputs("model", {**in_folder("input", folder), "policy": policy or self.log.policy}, options, time)

    def with_log(self, files=None, *, mirror=None, **options):
        """Return the inputs of VF5, by default without a proof file."""
        offline = self.offline({"glasslog.proof": None, **(files or {})}, **options)
        log = in_folder("log", mirror or self.log.mirror())
        return Inputs("withdrawal", offline.files | log, offline.options, offline.time)


def publish(folder=FILES, tensors=TENSORS, *, log=None, version="1", author=LAB, **fields):
    """Log a model attestation with these further fields, and its release."""
    log, model = log or Log(), make_model(folder, tensors, **fields)
    release = make_release(model, version)
    index = log.attest(model, release, author=author)
    return Published(log, folder, model, release, [index, index + 1])
