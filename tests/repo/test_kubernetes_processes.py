"""The Helm chart and the Kubernetes guides, judged by a real API server on loopback. No container starts."""

from __future__ import annotations

import base64
import json
import os
import re
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from glasslog_host.free_ports import find_free_ports
from support.paths import ROOT, SPECS
from support.waiting import PATIENCE, wait_until

CHART = ROOT / "deploy/helm/glasslog"
VALUES = ("--set", "image=glasslog,keysSecret=keys,networkConfigMap=network,config.name=a.example")


@dataclass
class Cluster:
    """An API server whose default namespace enforces the ``restricted`` Pod Security Standard."""

    folder: Path

    def run(self, line: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        variables = {"KUBECONFIG": str(self.folder / "kubeconfig"), "KUBECACHEDIR": str(self.folder / "cache")}
        return subprocess.run(
            ["sh", "-ec", line],
            cwd=self.folder,
            env=os.environ | variables,
            input=stdin,
            text=True,
            capture_output=True,
            timeout=PATIENCE,
            check=False,
        )

    def check(self, line: str, stdin: str = "") -> str:
        done = self.run(line, stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout


def require(*programs: str) -> None:
    for program in programs:
        if shutil.which(program) is None:
            pytest.skip(f"needs {program}, from conda-forge (.ci/system-packages)")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    require("etcd", "kube-apiserver", "kubectl", "openssl")
    cluster, token = Cluster(tmp_path_factory.mktemp("cluster")), secrets.token_hex(16)
    store_port, peer_port, port = find_free_ports(3)
    store, peer = f"http://127.0.0.1:{store_port}", f"http://127.0.0.1:{peer_port}"
    cluster.check(f"""
        openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=api \
          -addext subjectAltName=IP:127.0.0.1
        echo {token},admin,1,system:masters > tokens.csv
        kubectl config set-cluster test --server https://127.0.0.1:{port} --certificate-authority cert
        kubectl config set-credentials admin --token {token}
        kubectl config set-context test --cluster test --user admin --namespace log
        kubectl config use-context test
    """)
    servers = (
        f"""etcd --data-dir etcd --listen-client-urls {store} --advertise-client-urls {store} --listen-peer-urls {peer}
        --initial-advertise-peer-urls {peer} --initial-cluster default={peer}""",
        f"""kube-apiserver --etcd-servers {store} --bind-address 127.0.0.1 --advertise-address 127.0.0.1
        --secure-port {port} --endpoint-reconciler-type none --tls-cert-file cert --tls-private-key-file key
        --token-auth-file tokens.csv --authorization-mode RBAC --service-account-issuer test
        --service-account-key-file key --service-account-signing-key-file key
        --service-cluster-ip-range 192.0.2.0/24""",
    )
    with ExitStack() as stack:
        log = stack.enter_context((cluster.folder / "servers.log").open("wb"))
        for server in servers:
            process = stack.enter_context(subprocess.Popen(server.split(), cwd=cluster.folder, stdout=log, stderr=log))
            stack.callback(process.kill)
        wait_until(lambda: cluster.run("kubectl get --raw /readyz").returncode == 0)
        cluster.check("""
            kubectl create namespace log
            kubectl label namespace log pod-security.kubernetes.io/enforce=restricted
            kubectl create serviceaccount default
        """)
        yield cluster


def render(*options: str) -> subprocess.CompletedProcess[str]:
    require("helm")
    return subprocess.run(["helm", "template", CHART, *VALUES, *options], capture_output=True, text=True, check=False)


def test_verifiers_pod_is_admitted_only_with_its_security_context(cluster):
    (manifest,) = re.findall(r"```yaml\n(.*?)```", (SPECS / "guides/verifying/ci.md").read_text(), re.DOTALL)
    cluster.check("kubectl create --dry-run=server -f -", manifest)
    pod = yaml.safe_load(manifest)
    del pod["spec"]["containers"][0]["securityContext"]
    assert "violates PodSecurity" in cluster.run("kubectl create --dry-run=server -f -", json.dumps(pod)).stderr


def test_chart_and_its_pod_are_admitted(cluster):
    rendered = render("--kube-version=1.34.0").stdout
    cluster.check("kubectl create --dry-run=server -f -", rendered)
    (stateful_set,) = (found for found in yaml.safe_load_all(rendered) if found and found["kind"] == "StatefulSet")
    spec = stateful_set["spec"]["template"]["spec"]
    spec["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": "data"}})  # as its controller does
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "node"}, "spec": spec}
    cluster.check("kubectl create --dry-run=server -f -", json.dumps(pod))


def test_secret_of_the_guide_has_the_keys_of_later_epochs(cluster):
    (cluster.folder / "keys/epoch-2").mkdir(parents=True)
    for name in ("vote.key", "epoch-2/vote.key"):
        (cluster.folder / "keys" / name).write_text(name)
    guide = (SPECS / "guides/operators/service-and-container.md").read_text()
    (command,) = re.findall(r"^(?:.*\|\n)*.*kubectl create secret generic glasslog-keys.*", guide, re.MULTILINE)
    cluster.check(command)
    stored = json.loads(cluster.check("kubectl get secret glasslog-keys -o json"))["data"]
    found = {name: base64.b64decode(content) for name, content in stored.items()}
    assert found == {"vote.key": b"vote.key", "epoch-2.vote.key": b"epoch-2/vote.key"}


@pytest.mark.parametrize("version", ["1.29.0", "1.31.9-eks-0a1b2c3"])
def test_install_is_refused_where_the_volume_would_not_be_writable(version):
    advice = render("--kube-version", version).stderr.partition("Next: add ")[2].split()[:2]
    assert advice == ["--set", "persistence.accessMode=ReadWriteOnce"]
    assert "accessModes: [ReadWriteOnce]" in render("--kube-version", version, *advice).stdout
    assert render("--kube-version", version, "--is-upgrade").returncode == 0


def test_exclusive_access_mode_is_the_default_from_1_32_on():
    assert "accessModes: [ReadWriteOncePod]" in render("--kube-version=1.32.0-gke.100").stdout
