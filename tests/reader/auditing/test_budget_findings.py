"""An audit that is split among runs or processes, and a monitor, know how much of a byte budget was spent (L18)."""

import pytest

from glasslog_reader.auditing import auditor
from support.audit_ledger import LAB, OTHER_LAB, make_author, write_tiles_folder
from support.budget_logs import make_spent_world, spend
from support.command_line import run_cli
from support.stored_ledger import write_store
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


@pytest.mark.extended
@pytest.mark.parametrize(("after_ms", "status"), [(30_000, 0), (1, 1)], ids=["within", "above"])
def test_worker_processes_report_what_one_process_does(tmp_path, monkeypatch, after_ms, status):
    monkeypatch.setattr(auditor, "PARALLEL_LEAVES_MIN", 0)
    world = make_spent_world()
    world.change(come=[make_author(OTHER_LAB)])
    for _ in range(3):  # so that the lab's last block is in another range than those that spent its budget
        world.add_height(world.make_blocks(OTHER_LAB, [3_000]))
    spend(world, 1, after_ms=after_ms)
    world.publish()
    (tmp_path / "policy").write_bytes(world.policy.format())
    log = "--log", write_store(tmp_path / "data", world), "--policy", tmp_path / "policy"
    alone = run_cli("audit", *log, "--processes", 1)
    assert alone.returncode == status
    # A slow audit also reports its progress on standard error.
    together = run_cli("audit", *log, "--processes", 2)
    assert (together.returncode, together.stdout) == (status, alone.stdout)
