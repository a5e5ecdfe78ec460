"""A register is written only for an intact log, never loses the earlier one, and keeps authors' text as text."""

import csv
import os
import resource
import shutil
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

import glasslog
from api.register.register_story import FORMULAS, StoryMirror, make_story
from support.audit_ledger import LAB, flip
from support.command_line import run_cli
from support.monitored_log import withdraw
from support.waiting import PATIENCE
from support.web_server import Reply, serve
from support.witnessed_log import WitnessedReleases, cosign

COPY = ("--log", "mirror", "--policy", "policy")
FORMS = {"database": ("register.db",), "csv": ("tables", "--csv")}
STATE_OF_TUNED = "SELECT state FROM releases WHERE name = 'tuned'"


@pytest.fixture
def log(tmp_path, monkeypatch):
    return StoryMirror(tmp_path, monkeypatch)


@pytest.fixture(params=FORMS)
def words(request):
    return "log", "register", *FORMS[request.param], *COPY


def read_outputs():
    return {path.name: path.read_bytes() for path in (*Path().glob("register.db*"), *Path().glob("tables/*.csv"))}


def test_an_altered_mirror_or_a_missing_policy_gives_no_register(log, words):
    assert "REGISTER-01" in run_cli(*words[:-2]).stderr
    bundle = max(Path("mirror/tile/entries").rglob("*"), key=lambda path: path.is_file())
    data = bundle.read_bytes()
    bundle.write_bytes(flip(data, data.index(b"safety")))
    done = run_cli(*words)
    assert (done.returncode, "REGISTER-01" in done.stderr, read_outputs()) == (2, True, {})


@pytest.mark.parametrize(("other", "cause"), [("fork", "may have forked"), ("older", "use a newer copy")])
def test_a_log_that_does_not_extend_the_register_leaves_it_as_it_is(log, words, other, cause, tmp_path, monkeypatch):
    assert run_cli(*words).returncode == 0
    earlier = read_outputs()
    shutil.rmtree("mirror")
    without_recall = StoryMirror(tmp_path, monkeypatch, make_story().drop("recall"))
    for _ in range(2 * (other == "fork")):
        without_recall.withdraw_corpus()
    without_recall.write()
    done = run_cli(*words)
    assert (done.returncode, "REGISTER-02" in done.stderr, cause in done.stderr) == (2, True, True)
    assert read_outputs() == earlier


def test_nothing_but_a_register_is_replaced(log):
    Path("notes.txt").write_text("mine")
    with closing(sqlite3.connect("own.db")) as database:
        database.execute("CREATE TABLE checkpoint (origin, size, root)")
    for arguments in (["notes.txt"], ["own.db"], ["notes.txt", "--csv"], ["mirror"], ["mirror", "--csv"]):
        assert "REGISTER-03" in run_cli("log", "register", *arguments, *COPY).stderr
    assert Path("notes.txt").read_text() == "mine"

    # A killed first run also leaves a folder without a checkpoint.
    assert run_cli("log", "register", "tables", "--csv", *COPY).returncode == 0
    Path("tables/checkpoint.csv").unlink()
    assert run_cli("log", "register", "tables", "--csv", *COPY).returncode == 0
    for _ in range(2):
        Path("tables/datasets.csv").write_text("my,only,copy")
        assert "REGISTER-03" in run_cli("log", "register", "tables", "--csv", *COPY).stderr
        assert Path("tables/datasets.csv").read_text() == "my,only,copy"
        Path("tables/checkpoint.csv").unlink(missing_ok=True)


def test_an_update_reads_only_the_new_entries(log):
    def answer(path, _):
        file = Path("mirror" + path)
        return Reply(body=file.read_bytes()) if file.is_file() else Reply(404)

    log.world.add_height(log.world.make_blocks(LAB, [1_000]))
    log.write()
    with serve(answer) as (url, asked):
        glasslog.register("register.db", log=url, policy="policy")
        assert ("/tile/entries/001" in asked, log.query(STATE_OF_TUNED)) == (True, [("not-flagged",)])
        asked.clear()
        log.withdraw_corpus()
        log.write()
        listed = []
        glasslog.register("register.db", log=url, policy="policy", on_progress=lambda *step: listed.append(step))
    assert ("/tile/entries/001" in asked, log.query(STATE_OF_TUNED)) == (False, [("flagged",)])
    stage, _, described = listed[-1]
    assert (stage, described < len(FORMULAS) + 1) == ("listing", True), "unrelated releases are not described again"


@pytest.mark.usefixtures("real_age_limits")
def test_an_old_copy_clears_nobody_and_hides_no_flag(log):
    glasslog.register("register.db", log="mirror", policy="policy")
    log.wait(2 * 86_400)
    result = glasslog.register("register.db", log="mirror", policy="policy")
    states = log.query("SELECT state FROM releases UNION SELECT state FROM datasets")
    assert states == [("flagged",), ("unknown",), ("withdrawn",)]
    assert "too long ago" in result.notes[0]


def test_a_withdrawal_that_no_witness_has_cosigned_makes_the_state_unknown(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    log = WitnessedReleases(tmp_path)
    log.release(1)
    log.release(2)
    witnessed, size = cosign(log.world.note), log.world.state.size
    log.attest(LAB, withdraw(log.latest))
    monkeypatch.setattr("time.time", lambda: log.world.state.time / 1_000)
    result = glasslog.register(tmp_path / "register.db", log=log.serve(witnessed), policy=log.required)
    with closing(sqlite3.connect(tmp_path / "register.db")) as database:
        states = database.execute("SELECT state FROM releases ORDER BY log_index").fetchall()
    assert (result.size, states) == (size, [("not-flagged",), ("unknown",)])


def test_no_cell_of_a_csv_file_is_empty(log):
    glasslog.register("tables", log="mirror", policy="policy", csv=True)
    assert len(read_outputs()) == 7
    for path in Path("tables").iterdir():
        with path.open(encoding="utf-8-sig", newline="") as file:
            rows = list(csv.reader(file))
        assert len(rows) > 1
        assert all(map(all, rows))


@pytest.mark.extended
@pytest.mark.skipif(not shutil.which("soffice"), reason="needs LibreOffice")
def test_names_stay_text_in_libreoffice(log, tmp_path):
    glasslog.register("tables", log="mirror", policy="policy", csv=True)
    # Split at commas, semicolons and tabs, as its dialogue does by default, and evaluate formulas.
    options = "--infilter=CSV:44/59/9,34,76,1,,0,false,true,false,false,false,-1,true"
    profile = f"-env:UserInstallation={(tmp_path / 'office').as_uri()}"
    command = ["soffice", profile, "--headless", options, "--convert-to", "fods", "tables/releases.csv", "control.csv"]
    Path("control.csv").write_text("x;=2+2\n")
    subprocess.run(command, check=True, capture_output=True, timeout=5 * PATIENCE)
    assert "table:formula" in Path("control.fods").read_text()
    assert "table:formula" not in Path("releases.fods").read_text()
    cells = {"".join(cell.itertext()).strip() for cell in ET.parse("releases.fods").findall(".//{*}table-cell")}
    assert {"'=1+1", "x;=2+2", "模型, «ü»"} <= cells


KILLED = """
import os, signal, sys
from glasslog_cli.__main__ import main
left = int(sys.argv.pop(1))
def count(event, _):
    global left
    if event in ("os.rename", "sqlite3.connect") or (event == "open" and ".glasslog-partial" in str(_[0])):
        left -= 1
        if left == 0:
            os.kill(os.getpid(), signal.SIGKILL)
sys.addaudithook(count)
main()
"""


@pytest.mark.processes
def test_a_kill_at_any_step_leaves_whole_files_and_a_rerun_completes(log, words):
    def run(step):
        command = [sys.executable, "-c", KILLED, str(step), *words]
        return subprocess.run(command, capture_output=True, timeout=PATIENCE, check=False).returncode

    assert run(0) == 0
    earlier = read_outputs()
    log.withdraw_corpus()
    log.write()
    seen = []
    for step in range(1, 99, 1 if "--csv" not in words else 2):
        status = run(step)
        seen.append(read_outputs())
        if status == 0:
            break
        assert status == -signal.SIGKILL
    later = seen[-1]
    assert (status, len(seen) > 3, later != earlier) == (0, True, True)
    for files in seen:
        assert files.keys() == earlier.keys()
        assert all(content in (earlier[name], later[name]) for name, content in files.items())


@pytest.mark.processes
@pytest.mark.parametrize("has_cache", [True, False])
def test_a_full_disk_is_an_error_that_leaves_the_earlier_register(log, words, has_cache):
    def limit_files():
        signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
        resource.setrlimit(resource.RLIMIT_FSIZE, (8_192, 8_192))

    assert run_cli(*words).returncode == 0
    earlier = read_outputs()
    log.withdraw_corpus()
    log.write()
    environment = os.environ | ({} if has_cache else {"XDG_CACHE_HOME": str(Path("policy").absolute())})
    command = [sys.executable, "-m", "glasslog_cli", *words]
    done = subprocess.run(
        command, env=environment, preexec_fn=limit_files, capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    assert (done.returncode, done.stderr[:8].strip()) == (2, "STATE-01" if has_cache else "FILE-08")
    assert read_outputs() == earlier
    assert run_cli(*words).returncode == 0
