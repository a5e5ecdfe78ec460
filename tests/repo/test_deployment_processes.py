"""The Compose file, the Helm chart and the reverse proxy, with real nodes but without a container engine.

One network serves all tests. The last test takes its peers away.
"""

from __future__ import annotations

import os
import re
import shutil
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx2
import pytest
import yaml

from glasslog_host import free_ports
from glasslog_host.node_address import split_address
from glasslog_node.config import NodeConfig, load_config
from glasslog_trials import testnet as testnets
from support.command_line import COMMAND, run_cli, run_process
from support.paths import ROOT
from support.single_operator import init_log
from support.waiting import PATIENCE, wait_until

DEPLOY = ROOT / "deploy"
PATH = f"{Path(sys.executable).parent}:{os.environ.get('PATH', '')}:/usr/sbin"
SERVICES = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]
REQUIRED = {"image": "glasslog", "keysSecret": "keys", "networkConfigMap": "network", "config": {"name": "a.example"}}
# A node whose disk reports no free space while the file `full` is in its folder.
FILLABLE = """
import os, glasslog_node.operations.health as health, glasslog_cli.__main__ as cli
health.free_bytes = lambda path, real=health.free_bytes: 0 if os.path.exists("full") else real(path)
cli.main()
"""


@dataclass
class Network:
    """A testnet whose first three validators run. The fourth is left to the chart."""

    testnet: testnets.Testnet
    stack: ExitStack
    processes: list[subprocess.Popen[bytes]] = field(default_factory=list)

    def start(self, command: list[Any], folder: Path, **variables: str) -> None:
        process = subprocess.Popen(command, cwd=folder, env=os.environ | {"PATH": PATH} | variables)
        self.stack.callback(process.wait, 60)
        self.stack.callback(process.terminate)
        self.processes.append(process)


def find_tool(name: str) -> str:
    return shutil.which(name, path=PATH) or pytest.skip(f"needs {name}")


def find_port() -> int:
    """Return a free port below the ephemeral range, where no outgoing connection takes it before the server starts."""
    return free_ports.find_free_ports(1)[0]


def get_status(url: str, **options: Any) -> int | None:
    try:
        return httpx2.get(url, timeout=PATIENCE, **options).status_code
    except httpx2.TransportError:
        return None


def check_health(service: str, folder: Path) -> tuple[int, str]:
    """Run a service's health check, with ``folder`` in place of the container's volume."""
    kind, program, *arguments = SERVICES[service]["healthcheck"]["test"]
    assert (kind, program) == ("CMD", "glasslog")
    status, output, _ = run_cli(*(word.replace("/srv/glasslog", str(folder)) for word in arguments))
    return status, output


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    made = testnets.new_testnet(tmp_path_factory.mktemp("net"), validators=4, labs=0, time_ms=1_000, explorer=True)
    first, *others, _ = made.validators
    settings = first.config_path.read_text().replace("[http]\n", f'[http]\npublic_bind = "127.0.0.1:{find_port()}"\n')
    first.config_path.write_text(settings)
    with ExitStack() as stack:
        running = Network(testnets.load_testnet(made.folder), stack)
        for node in others:
            running.start([*COMMAND, "node", "run", "--node", node.config_path], node.folder)
        running.start([sys.executable, "-c", FILLABLE, "node", "run", "--node", first.config_path], first.folder)
        wait_until(lambda: check_health("node", first.folder)[0] == 0)
        assert check_health("public", first.folder)[0] == 1
        public = [word.replace("/srv/glasslog", str(first.folder)) for word in SERVICES["public"]["command"]]
        running.start([*COMMAND, *public], first.folder)
        wait_until(lambda: check_health("public", first.folder)[0] == 0)
        yield running


def start_proxy(network: Network, upstream: str, folder: Path) -> str:
    """Run nginx with the shipped configuration and a new certificate, ``fullchain.pem``; return its URL."""
    nginx, address = find_tool("nginx"), f"127.0.0.1:{find_port()}"
    request = "req -x509 -newkey ed25519 -nodes -subj /CN=log -keyout privkey.pem -out fullchain.pem -addext"
    subprocess.run([find_tool("openssl"), *request.split(), "subjectAltName=IP:127.0.0.1"], cwd=folder, check=True)
    site = (DEPLOY / "nginx-public.conf").read_text()
    local = {"127.0.0.1:8002": upstream, "listen 443": f"listen {address}", "listen [::]:443 ssl;": ""}
    for shipped, here in (local | {"/etc/ssl/glasslog": str(folder)}).items():
        assert shipped in site
        site = site.replace(shipped, here)
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    head = "daemon off; master_process off; pid pid; error_log stderr; events {}"
    (folder / "nginx.conf").write_text(f"{head} http {{ {paths}\n{site} }}")
    network.start([nginx, "-p", folder, "-c", folder / "nginx.conf"], folder)
    trust = ssl.create_default_context(cafile=folder / "fullchain.pem")
    wait_until(lambda: get_status(f"https://{address}/checkpoint", verify=trust) == 200)
    return f"https://{address}"


def test_third_party_audits_and_verifies_through_the_proxy(network: Network, tmp_path: Path) -> None:
    node, policy, files = network.testnet.validators[0], network.testnet.policy_path, tmp_path / "files"
    url = start_proxy(network, str(node.config.http.public_bind), tmp_path)
    files.mkdir()
    (files / "program").write_text("released")
    assert run_process("publish", files, "--name", "a@1", "--license", "MIT", "--node", node.config_path)[0] == 0
    (files / "glasslog.proof").unlink()
    trust = {"SSL_CERT_FILE": str(tmp_path / "fullchain.pem")}
    verified = run_process("verify", files, "--publisher", node.name, "--policy", policy, "--log", url, env=trust)
    assert (verified.returncode, verified.stdout[:13]) == (0, "VERIFIED: a@1"), verified
    audited = run_process("audit", "--log", url, "--policy", policy, env=trust)
    assert audited.returncode == 0, audited
    context = ssl.create_default_context(cafile=trust["SSL_CERT_FILE"])
    assert {get_status(url + path, verify=context) for path in ("/v1/status", "/metrics", "/v1/epoch")} == {404}


def test_proxy_passes_no_write_or_token_even_to_the_private_api(network: Network, tmp_path: Path) -> None:
    node = network.testnet.validators[0]
    url = start_proxy(network, node.config.http.bind, tmp_path)
    headers = {"authorization": f"Bearer {node.config.token_path.read_text().strip()}"}
    with httpx2.Client(
        verify=ssl.create_default_context(cafile=tmp_path / "fullchain.pem"), headers=headers, timeout=PATIENCE
    ) as client:
        for path in ("/v1/submissions", "/entries", "/v1/epoch/close"):
            response = client.post(url + path)
            assert (response.status_code, response.headers["content-type"]) == (403, "text/html")  # nginx's own
        assert client.get(f"{url}/v1/epoch").status_code in {401, 403}
        assert client.post(f"{url}/v1/relay", content=bytes(2_000)).json()["code"] == "HTTP-02"  # passed, but no token


def render(values: dict[str, Any]) -> subprocess.CompletedProcess[str]:
    command = [find_tool("helm"), "template", "log", DEPLOY / "helm/glasslog", "--kube-version=1.34.0", "--values=-"]
    return subprocess.run(command, input=yaml.safe_dump(REQUIRED | values), text=True, capture_output=True, check=False)


def render_objects(values: dict[str, Any]) -> dict[str, Any]:
    done = render(values)
    assert done.returncode == 0, done.stderr
    return {found["kind"]: found for found in yaml.safe_load_all(done.stdout) if found}


@pytest.mark.parametrize("values", [{"replicaCount": 2}, {"keysSecret": ""}, {"config": {"name": "a", "data": "x"}}])
def test_chart_rejects_invalid_values(values: dict[str, Any]) -> None:
    assert "schema" in render(values).stderr


def test_network_policy_closes_the_api_and_metrics_by_default() -> None:
    rules = render_objects({})["NetworkPolicy"]["spec"]["ingress"]
    assert [(rule["ports"], bool(rule["from"])) for rule in rules] == [([{"port": n}], True) for n in (7001, 8002)]


def mount(folder: Path, files: dict[str, bytes]) -> None:
    """Lay out a Secret or ConfigMap as the kubelet does: group-readable files behind symbolic links."""
    (folder / "..data").mkdir()
    for name, content in files.items():
        (folder / "..data" / name).write_bytes(content)
        (folder / "..data" / name).chmod(0o440)
        (folder / name).symlink_to(f"..data/{name}")


def test_validator_runs_from_the_rendered_chart(network: Network, tmp_path: Path) -> None:
    run_chart(network, network.testnet.validators[3].config, tmp_path)


def test_single_operator_runs_from_the_rendered_chart(network: Network, tmp_path: Path) -> None:
    (tmp_path / "pod").mkdir()
    run_chart(network, load_config(init_log(tmp_path / "operator").config), tmp_path / "pod")


def run_chart(network: Network, node: NodeConfig, tmp_path: Path) -> None:
    ports = {"peers": split_address(node.network.listen)[1], "api": split_address(node.http.bind)[1]}
    ports |= {"public": find_port(), "probes": find_port()}
    config = {"name": node.name, "network": {"peers": node.network.peers}, "http": {"body_bytes_max": 2**24}}
    objects = render_objects({"config": config, "ports": ports, "tokensSecret": "tokens", "passphraseSecret": "secret"})
    pod = objects["StatefulSet"]["spec"]["template"]["spec"]
    (init,), (main, public) = pod["initContainers"], pod["containers"]
    mounts = {one["name"]: one["mountPath"] for each in (init, main) for one in each["volumeMounts"]}
    seen = {one["name"]: one.get("subPath") for one in public["volumeMounts"]}
    assert seen == {"config": None, "network": None, "data": "node"}

    def relocate(text: str) -> str:
        volumes = {path: str(tmp_path / name) for name, path in mounts.items()} | {"0.0.0.0": "127.0.0.1"}
        return re.sub("|".join(map(re.escape, volumes)), lambda found: volumes[found[0]], text)

    for name in mounts:
        (tmp_path / name).mkdir()
    tokens, token = tmp_path / "tokens.toml", tmp_path / "token"
    assert run_cli("node", "token", "add", "ci", "--scope", "submit", "--file", tokens, "-o", token)[0] == 0
    keys = {path.name: path.read_bytes() for path in node.keys.iterdir()}
    keys["epoch-2.vote.key"] = keys.pop("vote.key")
    mount(tmp_path / "keys", keys)
    mount(tmp_path / "tokens", {"tokens.toml": tokens.read_bytes()})
    mount(
        tmp_path / "network",
        {name: node.genesis.with_name(name).read_bytes() for name in ("genesis", "policy", "copies")},
    )
    mount(tmp_path / "config", {"config.toml": relocate(objects["ConfigMap"]["data"]["config.toml"]).encode()})
    script = [*map(relocate, init["command"])]
    assert subprocess.run(script, env={"PATH": PATH, "POD": "log-1"}, check=False).returncode == 2
    assert not any((tmp_path / "data").iterdir())
    subprocess.run(script, env={"PATH": PATH, "POD": "log-0"}, check=True)

    # A new pod keeps a key that a command replaced, and does not bring back one that a command destroyed.
    replaced, destroyed = tmp_path / "data/keys/replaced.key", tmp_path / "keys/destroyed.key"
    for path in (replaced, tmp_path / "keys/replaced.key", destroyed):
        path.write_text(str(path))
    subprocess.run(script, env={"PATH": PATH, "POD": "log-0"}, check=True)
    assert (replaced.read_text(), replaced.with_name(destroyed.name).exists()) == (str(replaced), False)
    replaced.unlink()

    for path in node.data.parent.glob("data*") if node.on_demand else ():  # a lone node cannot recover from peers
        path.rename(tmp_path / "data/node" / path.name)
    for container in (main, public):
        network.start([*map(relocate, container["command"])], tmp_path)
        for kind in ("startupProbe", "readinessProbe", "livenessProbe"):
            probe = container[kind]["httpGet"]
            wait_until(lambda probe=probe: get_status(f"http://127.0.0.1:{ports[probe['port']]}{probe['path']}") == 200)
    assert get_status(f"http://127.0.0.1:{ports['probes']}/metrics") == 200
    headers = {"authorization": f"Bearer {token.read_text().strip()}", "content-type": "application/json"}
    urls = [f"http://127.0.0.1:{ports[name]}/v1/submissions" for name in ("api", "probes", "public")]
    api, *others = (httpx2.post(url, headers=headers, content=b"{", timeout=PATIENCE).status_code for url in urls)
    assert api == 400  # the token passed, and the body was read
    assert set(others) <= {404, 405}
    for process in network.processes[-2:]:
        process.terminate()
        assert process.wait(PATIENCE) == 0


def test_health_check_fails_on_a_failed_and_on_a_cut_off_node(network: Network) -> None:
    folder = network.testnet.validators[0].folder
    wait_until(lambda: check_health("node", folder) == (0, "ready\n"))

    def is_unhealthy(reason: str) -> bool:
        status, output = check_health("node", folder)
        return status == 1 and reason in output

    (folder / "full").touch()
    wait_until(lambda: is_unhealthy("the node is failed: DISK-01"))
    (folder / "full").unlink()
    wait_until(lambda: check_health("node", folder)[0] == 0)
    for peer in network.processes[:2]:
        peer.terminate()
    wait_until(lambda: is_unhealthy("the node is waiting: QUORUM-01"))
