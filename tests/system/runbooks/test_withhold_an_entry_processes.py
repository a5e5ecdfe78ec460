"""A validator withholds an entry, its author restates it, and the order is lifted, with the runbook's commands."""

import json
import os
import shlex
import subprocess

import pytest

from glasslog.crypto.tiles import TILE_WIDTH
from support.command_line import COMMAND, run_process
from support.published_models import save_model
from support.waiting import PATIENCE
from system.lying_disk.network import run_network
from system.runbooks.runbook import DRILLS, STRICT, read_steps
from system.withholding import rig
from system.withholding.rig import REFERENCE, find_in_files, find_in_responses, succeed

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]

RUNBOOK = DRILLS / "withhold-an-entry.md"


def follow_runbook(heading, network, name, blocks=slice(None), **variables):
    """Run a section's blocks in a member's folder, at a terminal whose user agrees."""
    commands = "".join(step.commands for step in read_steps(RUNBOOK, heading)[blocks])
    keyboard, terminal = os.openpty()
    try:
        os.write(keyboard, b"y\n")
        done = subprocess.run(
            ["sh", "-c", f'glasslog() {{ {shlex.join(COMMAND)} "$@"; }}\n{STRICT}\n{commands}'],
            cwd=network.config(name).parent,
            env=os.environ | {key: str(value) for key, value in variables.items()},
            stdin=terminal,
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            check=False,
        )
    finally:
        os.close(keyboard)
        os.close(terminal)
    assert done.returncode == 0, done.stdout + done.stderr


def test_an_entry_is_withheld_restated_and_served_again(tmp_path):
    """WH3, WH6 and WH8 to WH11."""
    word, model, export = rig.make_word(), tmp_path / "model", tmp_path / "export"
    save_model(model, "toy")
    with run_network(tmp_path / "net") as network:
        lab, name, policy = network.lab, network.validators[-1], network.folder / "policy"
        url = network.url(name)
        (network.config(name).parent / "policy").write_bytes(policy.read_bytes())  # a testnet's nodes share one
        network.start(lab)
        network.log_entries(lab, "tile", TILE_WIDTH)
        described = "--name", "toy@1", "--license", "MIT", "--description", f"{word} lives next door"
        succeed("publish", model, *described, "--node", network.config(lab), "--policy", policy)
        network.log_entries(lab, "later", 1)
        secret = rig.find_secret(network.data(name), word)
        order = {"INDEX": secret.index, "REFERENCE": REFERENCE, "EXPORT": export, "LOG": url}

        def verify(run=succeed):
            network.log_entries(lab, rig.make_word(), 1)
            return run("verify", model, "--log", url, "--policy", policy, "--publisher", lab)

        def find_text():
            network.wait_until_ready(name)
            files = find_in_files(secret.words, network.data(name).parent), find_in_files(secret.words, export)
            return [*map(bool, files), bool(find_in_responses(network.client, url, secret))]

        succeed("log", "mirror", "export", export, "--log", network.data(name), "--policy", policy)
        assert find_text() == [True] * 3
        verify()
        follow_runbook("Restate it", network, lab, slice(1), **order)

        follow_runbook("Withhold it", network, name, **order)
        assert find_text() == [False] * 3
        network.wait(lambda: len(rig.list_notices(network.data(name), secret.index)) == 4, "the others confirm it")
        assert rig.read_as_standard_client(network.client, url, policy) == {secret.index // TILE_WIDTH}
        refused = verify(run_process)
        assert refused.returncode != 0
        assert "withh" in refused.stdout + refused.stderr

        statement = json.loads(network.config(lab).with_name("entry.json").read_text())["statement"]
        del statement["predicate"]["description"]
        network.config(lab).with_name("restated.json").write_text(json.dumps(statement))
        follow_runbook("Restate it", network, lab, slice(1, None))
        assert find_text() == [False] * 3
        verify()

        follow_runbook("Lift the order", network, name, **order)
        assert find_text() == [True] * 3
        network.require_no_accusation()
