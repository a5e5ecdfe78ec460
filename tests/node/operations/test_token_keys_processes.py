"""A validator's log key and cosigning keys in a PKCS#11 token, with real nodes (threat-model.md, T6).

The token is SoftHSM2. Version 2.6 has no ML-DSA; set GLASSLOG_TEST_SOFTHSM to the module of a build that has it.
"""

import json
import os
import shutil
import subprocess
from pathlib import Path

import httpx2
import psutil
import pytest

from glasslog_host.free_ports import find_free_ports
from glasslog_node.config import load_config
from glasslog_trials.testnet import new_testnet
from support.command_line import run_cli
from support.consortium import Consortium, SteadyLoad, succeed
from support.published_models import save_model
from support.single_operator import OPERATOR, init_log
from support.waiting import PATIENCE, wait_until

MODULES = [
    os.environ.get("GLASSLOG_TEST_SOFTHSM"),
    "/usr/lib/softhsm/libsofthsm2.so",
    "/usr/lib64/pkcs11/libsofthsm2.so",
]
MODULE = next((path for path in MODULES if path and Path(path).exists()), None)
PIN = "pin-of-the-node"


@pytest.fixture
def uri(tmp_path, monkeypatch):
    """The URI of an empty token in the folder `tokens`, whose PIN is in the file `pin`."""
    if MODULE is None or not (shutil.which("softhsm2-util") and shutil.which("pkcs11-tool")):
        pytest.skip("needs SoftHSM2 and pkcs11-tool (Debian: softhsm2, opensc)")
    monkeypatch.chdir(tmp_path)
    Path("tokens").mkdir()
    Path("softhsm.conf").write_text(f"directories.tokendir = {tmp_path / 'tokens'}\n")
    monkeypatch.setenv("SOFTHSM2_CONF", str(tmp_path / "softhsm.conf"))
    Path("pin").write_text(f"{PIN}\n")
    words = "--module", MODULE, "--init-token", "--free", "--label", "node", "--so-pin", "9999", "--pin", PIN
    subprocess.run(["softhsm2-util", *words], check=True, capture_output=True)
    return f"pkcs11:token=node?module-path={MODULE}&pin-source={tmp_path / 'pin'}"


def has_mldsa():
    words = "pkcs11-tool", "--module", MODULE, "--token-label", "node", "--list-mechanisms"
    listed = subprocess.run(words, check=True, capture_output=True, text=True).stdout
    return "mechtype-0x1D," in listed or "ML-DSA" in listed


def check_only_token_has_keys(config):
    """Check the key files of a node, and what `node check` says about them."""
    keys = load_config(config).keys
    files = [path.name for pattern in ("log.key", "cosign-*") for path in keys.rglob(pattern)]
    said = run_cli("node", "check", "--node", config).stdout
    if has_mldsa():
        assert (files, "no file has a key that readers trust" in " ".join(said.split())) == ([], True), said
    else:
        assert files == ["cosign-mldsa44.key"]
        assert "a copy of that file is not enough to cosign as this validator" in " ".join(said.split()), said


def test_a_single_operator_starts_in_a_token_and_rotates_within_it_and_out_of_it(tmp_path, uri):
    log = init_log(tmp_path, "--checkpoint-keys", uri)
    check_only_token_has_keys(log.config)
    first = shutil.copy(log.policy, tmp_path / "first.policy")
    for epoch, options in ((3, ()), (4, ("--checkpoint-keys", "files"))):
        change, approval = f"change-{epoch}", f"approval-{epoch}"
        log.run("network", "change", "propose", "--self", "--close", *options, "-o", change, "--node", log.config)
        fingerprint = log.run_json("network", "change", "show", change)["fingerprint"]
        answers = "--fingerprint", fingerprint, "--validator", "closed", "--nothing-above"
        log.run("network", "change", "approve", change, *answers, "--governance", log.governance, "-o", approval)
        log.run("network", "change", "apply", change, approval, "--node", log.config)
        assert (log.folder / f"keys/epoch-{epoch}/log.key").exists() == bool(options)
    save_model(tmp_path / "model", "model")
    log.run("publish", "model", "--name", "model@1", "--license", "MIT")
    # The first policy leads here only if the token has cosigned the end of each epoch.
    log.run("verify", "model", "--publisher", OPERATOR, "--policy", first)


def test_a_command_says_that_the_pin_of_its_node_is_wrong(tmp_path, uri):
    log = init_log(tmp_path, "--checkpoint-keys", uri)
    Path("pin").write_text("wrong\n")
    with log.start("log", "mirror", "export", "site") as export:
        printed = "".join(filter(None, export.communicate(timeout=PATIENCE)))
    assert (export.returncode, "PKCS11-04" in printed) == (2, True), printed


def test_a_single_operator_ends_an_epoch_only_with_its_token(tmp_path, uri):
    log = init_log(tmp_path, "--checkpoint-keys", uri)

    def list_causes():
        return [cause["code"] for cause in run_cli("node", "status", "--json", "--node", log.config).json["causes"]]

    with log.start("node", "run", "--node", log.config) as node:
        try:
            log.run("node", "status", "--wait")
            succeed("network", "change", "propose", "--self", "--close", "-o", "change", "--node", log.config)
            fingerprint = succeed("network", "change", "show", "change", "--json").json["fingerprint"]
            answers = "--fingerprint", fingerprint, "--validator", "closed", "--nothing-above"
            succeed(
                "network", "change", "approve", "change", *answers, "--governance", log.governance, "-o", "approval"
            )

            # The module crashes, and its next login is refused.
            Path("pin").write_text("wrong\n")
            (worker,) = psutil.Process(node.pid).children()
            worker.kill()
            with log.start("network", "change", "apply", "change", "approval", "--node", log.config) as applying:
                wait_until(lambda: "PKCS11-04" in list_causes())
                assert run_cli("node", "status", "--json", "--node", log.config).json["epoch"] == 2
                Path("pin").write_text(f"{PIN}\n")
                assert "is in epoch 3" in applying.communicate(timeout=PATIENCE)[0]
            succeed("network", "change", "status", "--wait", "--node", log.config)
            succeed("log", "policy", "update", "--policy", log.policy, "--log", log.folder / "data", "-o", "updated")
        finally:
            node.terminate()
            node.communicate(timeout=PATIENCE)


def test_a_founder_creates_its_keys_in_a_token_and_a_mistake_is_explained(uri):
    listen, bind = (f"127.0.0.1:{port}" for port in find_free_ports(2))
    new = "network", "member", "new", "a", "--jurisdiction", "DE", "--address", listen, "--waive-consortium-rules"
    for wrong, said in (
        (("--checkpoint-keys", uri.replace("node?", "node;object=log?")), "remove object"),
        (("--checkpoint-keys", uri.replace("token=node", "token=other")), "--checkpoint-keys 'pkcs11:token=node"),
        (("--checkpoint-keys", uri, "--governance", uri.replace("node?", "node;object=g?")), "in another token"),
    ):
        assert said in run_cli(*new, *wrong).stderr
    succeed(*new, "--checkpoint-keys", uri)
    succeed("network", "genesis", "create", "net", "a.card")
    succeed("network", "genesis", "sign", "genesis", "a.card", "--governance", "a.governance")
    init = "node", "init", "a", "a.card", "genesis", "a.signature", "--listen", listen, "--bind", bind
    assert "add --checkpoint-keys" in run_cli(*init).stderr
    succeed(*init, "--checkpoint-keys", uri)
    config = Path("a/config.toml")
    check_only_token_has_keys(config)

    Path("pin").write_text("wrong\n")
    checked = run_cli("node", "check", "--node", config)
    assert (checked.returncode != 0, "PKCS11-04" in checked.stdout) == (True, True)
    config.write_text(config.read_text().replace("pin-source=", "pin-value=secret"))
    checked = run_cli("node", "check", "--node", config)
    assert ("pin-value exposes" in checked.stdout + checked.stderr, "secret" in checked.stdout + checked.stderr) == (
        True,
        False,
    )


def test_a_validator_moves_to_a_token_under_load_and_outlasts_its_failures(tmp_path, monkeypatch, uri):
    new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)
    monkeypatch.chdir(tmp_path / "net")
    with Consortium(tmp_path / "net") as network:
        first, second, _, mover = network.validators
        for name in network.validators:
            network.start(name)
        network.wait_for_epoch(2)

        def rotate(file, epoch, *options):
            network.change(mover, "propose", "--self", *options, "-o", file)
            network.change(mover, "check", file, "--wait")
            network.change(first, "apply", file, *network.approve(file, network.validators[:3]))
            network.wait_for_epoch(epoch)
            network.change(mover, "status", "--wait")

        def wait_for_cause(code):
            wait_until(lambda: code in json.dumps(network.status(mover)["causes"]), lambda: network.status(mover))
            ready = httpx2.get(f"{network.url(mover)}/ready")
            assert (ready.status_code, "this validator cannot cosign" in ready.text) == (503, True)

        def wait_for_more(field):
            before = network.status(mover)[field]
            wait_until(lambda: network.status(mover)[field] > before + 10, lambda: network.status(mover))

        with SteadyLoad(network, first).running() as load:
            rotate("move", 3, "--checkpoint-keys", uri)
            network.change(mover, "status", "--destroy-old-keys")
            check_only_token_has_keys(network.config(mover))

            (worker,) = psutil.Process(network.processes[mover].pid).children()
            worker.suspend()
            try:
                wait_for_cause("PKCS11-11")
                load.wait_for_growth()
            finally:
                worker.resume()
            network.wait_for_epoch(3)

            (tmp_path / "tokens").rename(tmp_path / "removed")
            (tmp_path / "tokens").mkdir()
            wait_for_cause("PKCS11-03")
            load.wait_for_growth()

            # From here on, every height needs the mover's vote, and every checkpoint its cosignature.
            network.stop(mover)
            network.start(mover)
            wait_until(lambda: network.status(mover))
            wait_for_cause("PKCS11-03")
            network.stop(second)
            wait_for_more("size")
            (tmp_path / "removed").replace(tmp_path / "tokens")
            network.wait_for_epoch(3)
            wait_for_more("published")

            network.start(second)
            network.wait_for_epoch(3)
            rotate("again", 4)
            load.wait_for_growth()

        wait_until(lambda: set(load.acknowledged) <= set(network.count_logged(mover)))
        succeed("audit", "--log", f"{mover}/data", "--policy", "policy")
        printed = "".join(path.read_text() for path in network.folder.glob("*.log"))
        assert ("violated" in printed, "without cosigning" in printed) == (False, False)
