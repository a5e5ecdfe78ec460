"""Publish and verify from a company network: Squid is the only route, and the servers use a private authority."""

import os
import shutil
import socket
import ssl
import subprocess
import tempfile
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from glasslog_host.free_ports import find_free_ports
from support.command_line import run_cli, run_process
from support.paths import ROOT
from support.waiting import PATIENCE, wait_until

HOST = "sponsor.invalid"  # no resolver knows this name, so only Squid, which has a hosts file, can reach it
PROXY_VARIABLES = ("http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY")


@dataclass
class Company:
    sponsor: str  # nginx, with the shipped configuration, in front of the public API
    private: str  # nginx in front of the private API
    env: dict[str, str]
    proxy_log: Path

    def run(self, *arguments, status=0, **variables):
        outcome = run_process(*arguments, env=self.env | variables)
        assert outcome.returncode == status, outcome
        return outcome


def find_tool(name):
    return shutil.which(name, path=f"{os.environ.get('PATH', '')}:/usr/sbin") or pytest.skip(f"needs {name}")


def issue_certificate(folder):
    """Write a private authority, ``ca.pem``, and the certificate that it issues for HOST."""
    request = [find_tool("openssl"), "req", "-x509", "-newkey", "ed25519", "-nodes"]
    authority = "-subj /CN=authority -keyout ca.key -out ca.pem"
    server = f"-subj /CN={HOST} -keyout privkey.pem -out fullchain.pem -CA ca.pem -CAkey ca.key"
    for options in (authority, f"{server} -addext subjectAltName=DNS:{HOST}"):
        subprocess.run([*request, *options.split()], cwd=folder, check=True, capture_output=True)


def configure_nginx(folder, http, public_port, private_port):
    site = (ROOT / "deploy/nginx-public.conf").read_text().replace("listen [::]:443 ssl;", "")
    site = site.replace("127.0.0.1:8002", http.public_bind).replace("listen 443", f"listen 127.0.0.1:{public_port}")
    site = site.replace("/etc/ssl/glasslog", str(folder))
    private = f"""server {{
        listen 127.0.0.1:{private_port} ssl; ssl_certificate fullchain.pem; ssl_certificate_key privkey.pem;
        access_log off; location / {{ proxy_pass http://{http.bind}; proxy_http_version 1.1; }}
    }}"""
    paths = "".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    head = "daemon off; master_process off; pid pid; error_log stderr; events {}"
    (folder / "nginx.conf").write_text(f"{head} http {{ {paths}\n{site}\n{private} }}")
    return [find_tool("nginx"), "-p", folder, "-c", folder / "nginx.conf"]


def configure_squid(folder, port):
    folder.chmod(0o777)  # started by root, Squid continues as another user
    (folder / "hosts").write_text(f"127.0.0.1 {HOST}\n")
    settings = [
        f"http_port 127.0.0.1:{port}",
        f"hosts_file {folder}/hosts",
        "dns_nameservers 127.0.0.1",
        f"acl sponsor dstdomain -n {HOST}",
        "http_access allow sponsor",
        "log_mime_hdrs on",  # logs every header that the proxy can read
        f"access_log stdio:{folder}/access.log",
        f"cache_log {folder}/cache.log",
        "pid_filename none",
        "pinger_enable off",
        "netdb_filename none",
        "visible_hostname proxy",
        "shutdown_lifetime 0 seconds",
    ]
    (folder / "squid.conf").write_text("\n".join(settings) + "\n")
    return [find_tool("squid"), "-N", "-n", f"test{port}", "-f", folder / "squid.conf"]


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture
def company(shared_network, tmp_path):
    sponsor = next(iter(shared_network.relays.values()))
    ports = public_port, private_port, proxy_port = find_free_ports(3)
    issue_certificate(tmp_path)
    with ExitStack() as stack:
        squid = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        nginx = configure_nginx(tmp_path, sponsor.config.http, public_port, private_port)
        for command in (nginx, configure_squid(squid, proxy_port)):
            process = subprocess.Popen(command)
            stack.callback(process.wait, PATIENCE)
            stack.callback(process.terminate)
        wait_until(lambda: all(map(is_listening, ports)))
        env = dict.fromkeys(PROXY_VARIABLES, f"http://127.0.0.1:{proxy_port}") | {"no_proxy": "", "NO_PROXY": ""}
        env |= {"SSL_CERT_FILE": str(tmp_path / "ca.pem"), "XDG_CONFIG_HOME": str(tmp_path), "GLASSLOG_CONTEXT": ""}
        yield Company(f"https://{HOST}:{public_port}", f"https://{HOST}:{private_port}", env, squid / "access.log")


def make_files(folder, text):
    folder.mkdir()
    (folder / "program").write_text(text)
    return folder


def test_a_publisher_publishes_withdraws_verifies_and_monitors(company, shared_network, tmp_path):
    sponsor, policy = next(iter(shared_network.relays.values())), shared_network.policy_path
    new = ("publisher", "new", "behind-a-proxy", "--sponsor", company.sponsor, "--policy", policy)
    untrusted = company.run(*new, status=2, SSL_CERT_FILE=ssl.get_default_verify_paths().openssl_cafile)
    assert "set SSL_CERT_FILE" in " ".join(untrusted.stderr.split())
    made = company.run(*new, "--json").json
    assert run_cli("publisher", "admit", made["request"], "--node", sponsor.config_path).returncode == 0

    files, log = make_files(tmp_path / "files", "published through a proxy"), ("--log", company.sponsor)
    company.run("publish", files, "--name", "proxied@1", "--license", "MIT")
    verify = ("verify", files, "--publisher", made["publisher"], "--policy", policy, *log)
    assert company.run(*verify).stdout.startswith("VERIFIED: proxied@1")
    company.run("withdraw", "proxied@1", "--reason", "safety", "--yes")
    assert company.run(*verify, status=1).stderr.startswith("REFUSED")
    watch = ("--once", "--state", tmp_path / "monitor", "--policy", policy, *log)
    assert "withdr" in company.run("monitor", "--depends-on", files / "glasslog.proof", *watch, status=5).stdout
    assert f"CONNECT {HOST}:" in company.proxy_log.read_text()


def test_the_proxy_never_sees_a_members_token(company, shared_network, tmp_path):
    sponsor = next(iter(shared_network.relays.values()))
    files, token = make_files(tmp_path / "files", "published by a member"), sponsor.config.token_path
    publish = ("publish", files, "--name", "proxied-member@1", "--license", "MIT", "--token-file", token)
    trust = ("--policy", shared_network.policy_path, "--log", company.sponsor)
    company.run(*publish, *trust, "--node", company.private)
    company.run("node", "status", "--node", company.private)

    plain = f"http://{HOST}:{sponsor.config.http.bind.rpartition(':')[2]}"
    company.run("node", "status", "--node", plain)
    refused = company.run(*publish, *trust, "--node", plain, status=2)
    assert "could read the credentials" in " ".join(refused.stderr.split())
    wait_until(lambda: "User-Agent: glasslog".lower() in company.proxy_log.read_text().lower())  # headers are logged
    assert token.read_text().strip() not in company.proxy_log.read_text()
