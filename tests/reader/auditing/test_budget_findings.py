"""The commands that keep a state between runs remember how much of a byte budget was spent (L18)."""

import pytest

from support.audit_ledger import LAB, OTHER_LAB, write_tiles_folder
from support.budget_logs import make_spent_world, spend
from support.command_line import run_cli
from support.web_server import serve_folder


@pytest.mark.parametrize("command", [("audit",), ("monitor", "--once", "--me", OTHER_LAB)], ids=["audit", "monitor"])
def test_a_block_above_a_budget_that_an_earlier_run_saw_spent_is_reported(tmp_path, command):
    world = make_spent_world()
    mirror = tmp_path / "mirror"
    mirror.mkdir()
    (tmp_path / "policy").write_bytes(world.policy.format())

    with serve_folder(mirror) as url:

        def read():
            write_tiles_folder(world, mirror)
            done = run_cli(*command, "--log", url, "--policy", tmp_path / "policy", "--state", tmp_path / "state")
            return done.returncode, done.stdout + done.stderr

        assert "AUDIT-09" not in read()[1]
        assert not spend(world, 1)
        world.publish()
        status, printed = read()
    assert f"{LAB} exceeds its byte budget in height {world.state.height}" in printed
    assert "BROKEN" in printed
    assert status == 1
