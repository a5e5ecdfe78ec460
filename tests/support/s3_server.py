"""A real S3-compatible server on loopback: SeaweedFS, whose `weed` has to be on PATH (`.ci/run` installs it).

    @pytest.fixture(scope="module")
    def s3(tmp_path_factory): yield from serve_s3(tmp_path_factory.mktemp("s3"))

While it runs, the environment points S3 clients of this process and its children at it, and at nothing else.
"""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Generator
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from support.ports import free_ports
from support.waiting import PATIENCE

BUCKET = "models"
ACCESS_KEY, SECRET_KEY = "test-access-key", "test-secret-key"
LIMITED_KEY = "limited-access-key"  # with the same secret; may only read and list s3://models/limited/
_PORT_OPTIONS = [f"-{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]


@dataclass(frozen=True)
class S3Server:
    """``client`` is an ``s3fs.S3FileSystem``; ``environment`` is what a client needs to reach the server."""

    client: Any
    environment: dict[str, str]

    def upload(self, path: Path, key: str) -> str:
        """Copy a file or folder to a key of the bucket, and return its URL."""
        files = sorted(file for file in path.rglob("*") if file.is_file()) if path.is_dir() else [path]
        keys = [f"{BUCKET}/{key}/{file.relative_to(path).as_posix()}".removesuffix("/.") for file in files]
        self.client.pipe(dict(zip(keys, map(Path.read_bytes, files), strict=True)), batch_size=16)
        return f"s3://{BUCKET}/{key}"

    def write(self, url: str, data: bytes) -> None:
        self.client.pipe_file(url, data)

    def read(self, url: str) -> bytes:
        return bytes(self.client.cat_file(url))

    def delete(self, url: str) -> None:
        self.client.rm_file(url)


def serve_s3(folder: Path) -> Generator[S3Server]:
    """Run the server with its data in ``folder``; skip the test where SeaweedFS is not installed."""
    if (weed := shutil.which("weed")) is None:
        pytest.skip("SeaweedFS's `weed` is not on PATH; conda-forge has it as the package seaweedfs")
    identity = {"name": "test", "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]}
    limited = {"name": "limited", "credentials": [{"accessKey": LIMITED_KEY, "secretKey": SECRET_KEY}]}
    actions = [f"{action}:{BUCKET}/limited/*" for action in ("Read", "List")]
    identities = [identity | {"actions": ["Admin"]}, limited | {"actions": actions}]
    (folder / "s3.json").write_text(json.dumps({"identities": identities}))
    ports = free_ports(len(_PORT_OPTIONS))
    command = [
        weed,
        "server",
        "-dir=.",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
        "-master.telemetry=false",
        "-s3",
        "-s3.config=s3.json",
        "-s3.port.iceberg=0",
        "-s3.localSocket=s3.sock",
        "-filer.localSocket=filer.sock",
        "-master.raftHashicorp",
        "-master.electionTimeout=1s",
        "-master.volumeSizeLimitMB=1024",
        "-volume.max=32",
        "-volume.minFreeSpace=0",
        *(f"{option}={port}" for option, port in zip(_PORT_OPTIONS, ports, strict=True)),
    ]
    environment = {
        "AWS_ACCESS_KEY_ID": ACCESS_KEY,
        "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{ports[0]}",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "NO_PROXY": "127.0.0.1",
    }
    one_volume = {"WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"}  # the default is seven volumes for each bucket
    s3fs: Any = import_module("s3fs")
    with (
        (folder / "log").open("wb") as log,
        subprocess.Popen(command, cwd=folder, stdout=log, stderr=log, env=one_volume) as process,
        pytest.MonkeyPatch.context() as patch,
    ):
        try:
            for name in [name for name in os.environ if name.startswith(("AWS_", "FSSPEC_"))]:
                patch.delenv(name)
            for name, value in environment.items():
                patch.setenv(name, value)
            _wait_for(ports[0], process, folder / "log")
            client = s3fs.S3FileSystem(
                key=ACCESS_KEY,
                secret=SECRET_KEY,
                endpoint_url=environment["AWS_ENDPOINT_URL"],
                use_listings_cache=False,
                skip_instance_cache=True,
            )
            client.call_s3("create_bucket", Bucket=BUCKET)
            yield S3Server(client, environment)
        finally:
            process.kill()
            for left in [path for port in ports for path in Path("/tmp").glob(f"seaweedfs-*-grpc-{port}.sock")]:
                left.unlink(missing_ok=True)


def _wait_for(port: int, process: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + PATIENCE
    while process.poll() is None and time.monotonic() < deadline:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.1)
    pytest.fail(f"SeaweedFS did not start:\n{log.read_text(errors='replace')[-2000:]}")
