"""``glasslog record`` around real processes: its inputs, its warning, and the command's exit status (C12, C13)."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.training import ModelRole, TrainingRun
from glasslog_api.attest.dataset import attest_dataset
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.artifact_locations import BaseInput, OtherModel, RunInputs
from glasslog_lab.recorder.attestations import RunDetails, run_statement
from glasslog_lab.recorder.environment import DATASETS, TIED
from glasslog_lab.recorder.journal import read_start
from glasslog_lab.recorder.recorder_options import DATASETS_MAX
from support.command_line import run_cli
from support.hub_server import Hub, serve_hub
from support.waiting import PATIENCE
from support.weights_files import make_raw_safetensors

pytestmark = pytest.mark.processes

RECORD = [sys.executable, "-m", "glasslog_cli", "record"]
PYTHON = shlex.quote(sys.executable)
TRAIN = """
from glasslog_lab.recorder import Recorder
with Recorder("own records").begin(bytes(32)) as recorder:
    recorder.step(bytes(range(32)))
"""
COUNT_SIGNALS = """
import signal, time
for number in signal.SIGUSR1, signal.SIGUSR2:
    signal.signal(number, lambda received, _: print(signal.Signals(received).name))
print("ready")
time.sleep(9999)
"""
FAILING_CALL = """
import errno, fcntl, os
def fail(*arguments, **options):
    raise OSError(errno.{code}, os.strerror(errno.{code}))
{call} = fail
"""
WEIGHTS = make_raw_safetensors({"w": {"dtype": "F32", "shape": [1], "data_offsets": [0, 4]}}, bytes(4))
SHOW_OPTIONS = [sys.executable, "-c", "import os; print(os.environ['GLASSLOG_RECORD'])"]


def record(folder: Path, *words: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "XDG_CACHE_HOME": str(folder / "cache")}
    return subprocess.run(
        [*RECORD, *words], cwd=folder, env=environment, capture_output=True, text=True, timeout=PATIENCE, check=False
    )


@pytest.mark.parametrize(
    ("command", "status", "cause"),
    [
        (f"{PYTHON} -c 'raise SystemExit(4)'", 4, "no Python process that loaded the recorder imported torch"),
        (f"{PYTHON} -W ignore -uI -c pass", 3, "python -I does not load the recorder"),
        (f"{PYTHON} -S -c pass", 3, "python -S does not load the recorder"),
        ("sh -c 'exit 5'", 5, "'sh' ended before any Python process had loaded the recorder"),
        (f"{PYTHON} -c 1/0", 1, "Python ended with ZeroDivisionError"),
        (f"{PYTHON} -c 'import os; os.kill(os.getpid(), 9)'", -signal.SIGKILL, "the command was killed"),
    ],
    ids=["no torch", "-I", "-S", "no Python", "exception", "killed"],
)
def test_a_command_that_records_nothing_gets_one_warning_and_does_not_succeed(
    tmp_path: Path, command: str, status: int, cause: str
) -> None:
    done = record(tmp_path, "--", *shlex.split(command))
    assert (done.returncode, done.stdout) == (status, "")
    assert done.stderr.count("RECORD-13") == 1
    assert f"glasslog recorded nothing: {cause}" in done.stderr
    assert "\nNext: " in done.stderr
    assert "glasslog publish" not in done.stderr
    assert not any((tmp_path / "glasslog-records").iterdir())


@pytest.mark.parametrize(
    ("call", "code", "cause"),
    [
        ("fcntl.flock", "ENOSYS", "the file system does not support file locks"),
        ("fcntl.flock", "EOPNOTSUPP", "the file system does not support file locks"),
        ("fcntl.flock", "ENOLCK", "the file system does not support file locks"),
        ("os.mkdir", "EROFS", "read-only file system"),
        ("os.open", "EACCES", "permission denied"),
        ("os.fsync", "ENOSPC", "no space left on device"),
    ],
)
def test_a_folder_that_cannot_have_a_journal_is_refused_before_the_command_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str, code: str, cause: str
) -> None:
    (tmp_path / "sitecustomize.py").write_text(FAILING_CALL.format(call=call, code=code))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    done = record(tmp_path, "--folder", "records", "--", "touch", "started")
    assert done.returncode == 2
    assert f"cannot record into records: {cause}" in done.stderr
    assert "--folder" in done.stderr
    assert not (tmp_path / "started").exists()
    assert not list(tmp_path.glob("records/*"))


def test_each_rank_can_start_its_own_record_on_one_new_folder(tmp_path: Path) -> None:
    with ThreadPoolExecutor() as pool:
        ranks = list(pool.map(lambda rank: record(tmp_path, "--", "touch", f"rank-{rank}"), range(3)))
    assert [done.returncode for done in ranks] == [3, 3, 3]
    assert not any((tmp_path / "glasslog-records").iterdir())


def test_a_wrapper_that_replaces_pythonpath_is_told_to_extend_it(tmp_path: Path) -> None:
    replaced = record(tmp_path, "--", "sh", "-c", f"PYTHONPATH=lib {PYTHON} -c pass")
    assert "a wrapper script must extend PYTHONPATH, not replace it" in replaced.stderr
    extended = record(tmp_path, "--", "sh", "-c", f'PYTHONPATH="$PYTHONPATH:lib" {PYTHON} -c pass')
    assert "no Python process that loaded the recorder imported torch" in extended.stderr


@pytest.mark.parametrize("launcher", ["sh", "python"])
def test_a_child_that_trains_is_enough_and_its_idle_siblings_raise_no_alarm(tmp_path: Path, launcher: str) -> None:
    (tmp_path / "train.py").write_text(TRAIN)
    script = f"{PYTHON} -c pass; {PYTHON} train.py; {PYTHON} -c pass; exit 0"
    command = ["sh", "-c", script] if launcher == "sh" else [sys.executable, "-c", f"import os; os.system({script!r})"]
    done = record(tmp_path, "--", *command)
    (line,) = done.stderr.splitlines()
    assert line.endswith(" publish FOLDER --name NAME@VERSION --license SPDX --run 'own records'")


@pytest.mark.parametrize(
    ("declared", "options"),
    [("", "--data-source SOURCE --data-license SPDX"), ('source = "synthetic"', "SPDX --data-license SPDX")],
)
def test_the_suggestion_asks_for_what_is_not_declared_about_a_dataset(tmp_path: Path, declared: str, options: str):
    (tmp_path / "train.jsonl").write_text('{"text": "one"}\n')
    (tmp_path / "glasslog.toml").write_text(f'[datasets."train.jsonl"]\n{declared}')
    done = record(tmp_path, "--data", "train.jsonl", "--", sys.executable, "-c", TRAIN)
    assert done.stderr.endswith(f" {options} --run 'own records'\n")


def test_a_requeued_job_with_nothing_left_to_do_succeeds(tmp_path: Path) -> None:
    with Recorder(tmp_path / "glasslog-records", "run").begin(bytes(32)) as recorder:
        recorder.step(bytes(range(32)))
    assert record(tmp_path, "--", "true").returncode == 0
    assert record(tmp_path, "--name", "ru", "--", "true").returncode == 3


@contextmanager
def start_counting_signals(folder: Path) -> Iterator[subprocess.Popen[str]]:
    """Yield a `record` whose command prints each SIGUSR1 and SIGUSR2 that it gets."""
    command = [*RECORD, "--", sys.executable, "-uc", COUNT_SIGNALS]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=folder, text=True, start_new_session=True, **pipes) as process:
        try:
            assert process.stdout.readline() == "ready\n"
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.parametrize("send", [os.kill, os.killpg], ids=["to record", "to the job"])
def test_the_command_gets_each_signal_once(tmp_path: Path, send) -> None:
    with start_counting_signals(tmp_path) as process:
        send(process.pid, signal.SIGUSR1)
        assert process.stdout.readline() == "SIGUSR1\n"
        process.send_signal(signal.SIGUSR2)  # a repetition of the first signal would come before this one
        assert process.stdout.readline() == "SIGUSR2\n"
        send(process.pid, signal.SIGTERM)
        rest, errors = process.communicate(timeout=PATIENCE)
    assert (process.returncode, rest) == (-signal.SIGTERM, "")
    assert "the command was killed" in errors


def test_the_command_does_not_outlive_a_record_that_is_killed(tmp_path: Path) -> None:
    with start_counting_signals(tmp_path) as process:
        process.kill()
        assert process.communicate(timeout=PATIENCE)[0] == "", "the pipe closes only when the command has ended"


def test_a_table_that_needs_an_option_is_attested_first_as_the_next_step_says(tmp_path: Path) -> None:
    (tmp_path / "numbers.csv").write_text("1,2\n3,4\n")
    refused = run_cli("record", "--data", "numbers.csv", "--", "true", cwd=tmp_path).stderr
    assert "`glasslog attest dataset --no-header`" in refused
    assert "then give its attestation with --dataset" in refused
    run_cli("attest", "dataset", "numbers.csv", "--no-header", "--source", "other", "-o", "data.json", cwd=tmp_path)
    assert record(tmp_path, "--dataset", "data.json", "--", sys.executable, "-c", TRAIN).returncode == 0


def test_inputs_are_hashed_first_and_a_dataset_can_be_attested_after_it_changed(tmp_path: Path) -> None:
    (tmp_path / "base.safetensors").write_bytes(WEIGHTS)
    (tmp_path / "a.jsonl").write_text('{"text": "a"}\n')
    (tmp_path / "b.jsonl").write_text('{"text": "b"}\n')
    folder = tmp_path / "glasslog-records"
    words = ["--base", "base.safetensors", "--data", "a.jsonl", "--data", "b.jsonl", "--data", "./a.jsonl"]
    options = json.loads(record(tmp_path, *words, "--", *SHOW_OPTIONS).stdout)
    inputs = RunInputs.from_value(options["inputs"], folder)
    assert inputs.base is not None
    assert inputs.base.location == str(tmp_path / "base.safetensors")
    assert inputs.base.root == measure(tmp_path / "base.safetensors").content_root
    first, second = inputs.datasets
    assert options["environment"] == {"datasets": f"{first.root.hex()} {second.root.hex()}"}

    (tmp_path / "a.jsonl").write_text('{"text": "changed"}\n')
    again = RunInputs.from_value(json.loads(record(tmp_path, *words, "--", *SHOW_OPTIONS).stdout)["inputs"], folder)
    assert again.datasets[0].root != first.root
    assert again.datasets[1] == second, "a restarted run commits to the same root"
    attested = attest_dataset(from_index=first.index, secret=first.secret, source="synthetic")
    assert attested.records_root == first.root.hex()
    assert str(tmp_path) not in json.dumps(attested.statement)


def test_teachers_and_evaluators_are_named_by_weights_attestation_name_or_url(tmp_path: Path) -> None:
    (tmp_path / "teacher.safetensors").write_bytes(WEIGHTS)
    root, url = measure(tmp_path / "teacher.safetensors").content_root, "https://api.example/v1/judge"
    attested = run_cli("attest", "model", tmp_path / "teacher.safetensors", "-o", tmp_path / "teacher.json")
    assert attested.returncode == 0, attested.stderr
    words = "--teacher teacher.safetensors --teacher teacher.json --teacher gpt-5 --evaluator"
    done = record(tmp_path, *words.split(), url, "--", *SHOW_OPTIONS)
    assert "no file or folder is called gpt-5" in done.stderr
    weights, cited, named, judge = RunInputs.from_value(json.loads(done.stdout)["inputs"], tmp_path).models or ()
    assert weights == OtherModel(str(tmp_path / "teacher.safetensors"), root, ModelRole.TEACHER)
    assert (cited.cited.digest[TENSORS], STATEMENT in cited.cited.digest) == (root, True)
    assert (named.cited, judge.cited, judge.role) == (Resource(name="gpt-5"), Resource(uri=url), ModelRole.EVALUATOR)


def test_a_dataset_that_is_named_by_its_attestation_keeps_that_reference(tmp_path: Path) -> None:
    (tmp_path / "rows.jsonl").write_text('{"text": "a"}\n')
    attested = attest_dataset(tmp_path / "rows.jsonl", index=tmp_path / "rows.records", source="synthetic")
    (tmp_path / "rows.json").write_text(json.dumps(attested.statement))
    done = record(tmp_path, "--dataset", "rows.json", *declare(1), "--", *SHOW_OPTIONS)
    (cited,) = RunInputs.from_value(json.loads(done.stdout)["inputs"], tmp_path).cited_datasets
    assert cited.digest == {RECORDS: bytes.fromhex(attested.records_root), STATEMENT: bytes.fromhex(attested.id)}


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--base missing", "FILE-01 cannot read missing"),
        ("--base data", "WEIGHTS-07 data holds no weights"),
        ("--data missing.jsonl", "FILE-01 cannot read missing.jsonl"),
        ("--data .", "is inside the dataset"),
        ("--teacher ./missing", "FILE-01 cannot read "),
        ("--teacher data", "WEIGHTS-07 data holds no weights"),
        ("--evaluator ''", "RECORD-06 --evaluator is empty"),
        ("--teacher gpt-5 --evaluator gpt-5", "named both as a teacher and as an evaluator"),
        ("--data ''", "RECORD-06 --base or --data is empty"),
    ],
)
def test_a_bad_input_is_refused_before_the_command_starts(tmp_path: Path, words: str, message: str) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "rows.txt").write_text("a\n")
    done = record(tmp_path, *shlex.split(words), "--", "touch", "started")
    assert done.returncode == 2
    assert message in done.stderr
    assert "RECORD-13" not in done.stderr
    assert not (tmp_path / "started").exists()


@pytest.fixture
def hub(tmp_path: Path) -> Iterator[Hub]:
    yield from serve_hub(tmp_path / "hub")


def test_inputs_from_the_hub_are_pinned_to_their_commits(tmp_path: Path, hub: Hub) -> None:
    for name in ("model", "data"):
        (tmp_path / name).mkdir()
    (tmp_path / "model" / "model.safetensors").write_bytes(WEIGHTS)
    (tmp_path / "data" / "train.jsonl").write_text('{"text": "a"}\n')
    commits = hub.push("lab/tiny", tmp_path / "model"), hub.push("datasets/lab/rows", tmp_path / "data")
    done = record(tmp_path, "--base", "hf://lab/tiny", "--data", "hf://datasets/lab/rows", "--", *SHOW_OPTIONS)
    assert done.returncode == 3, done.stderr  # it only shows its options, and records nothing
    options = json.loads(done.stdout)
    inputs = RunInputs.from_value(options["inputs"], tmp_path / "glasslog-records")
    assert inputs.base == BaseInput(f"hf://lab/tiny@{commits[0]}", measure(tmp_path / "model").content_root)
    (dataset,) = inputs.datasets
    assert (dataset.location, dataset.root.hex()) == (f"hf://datasets/lab/rows@{commits[1]}", options["dataset"])


def declare(count: int) -> list[str]:
    return [f"--dataset={sha256(b'%d' % number).hexdigest()}" for number in range(count)]


def test_the_largest_mixture_is_recorded_and_attested_with_a_few_lines(tmp_path: Path) -> None:
    done = record(tmp_path, *declare(DATASETS_MAX), "--", *SHOW_OPTIONS)
    assert done.stderr.count("is taken as a root") == 3
    assert f"{DATASETS_MAX - 3} more lines" in done.stderr
    environment = json.loads(done.stdout)["environment"] | {TIED: "first=second;" * 2_000}
    with Recorder(tmp_path, strict=True, environment=environment).begin(bytes(range(32))) as recorder:
        roots = [bytes.fromhex(root) for root in recorder.start.environment[DATASETS].split()]
    cited = tuple(Resource(digest={RECORDS: root, STATEMENT: root[::-1]}) for root in roots)
    run = TrainingRun.read(run_statement(read_start(tmp_path / "run.journal"), RunDetails(datasets=cited)))
    assert [dataset.digest for dataset in run.datasets] == [{RECORDS: root} for root in roots]
    assert len(roots) == DATASETS_MAX


def test_a_larger_mixture_is_refused_before_any_data_is_read(tmp_path: Path) -> None:
    done = record(tmp_path, *(f"--data=absent-{number}" for number in range(1_000)), "--", *SHOW_OPTIONS)
    assert (done.returncode, done.stdout) == (2, "")
    assert f"RECORD-06 the run declares 1,000 datasets, and at most {DATASETS_MAX} fit" in done.stderr


def test_inputs_that_are_too_long_for_a_variable_reach_the_command(tmp_path: Path) -> None:
    datasets = [{"location": f"/{n}" + "x" * 200, "root": "ab" * 32, "index": None, "secret": None} for n in range(600)]
    options = {"folder": str(tmp_path), "inputs": {"base": None, "datasets": datasets, "outputs": []}}
    code = (
        "import json, sys; from glasslog_lab.recorder.launch import launch;"
        "launch([sys.executable, '-c', 'pass'], json.load(sys.stdin))"
    )
    done = subprocess.run(
        [sys.executable, "-c", code],
        input=json.dumps(options),
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
    )
    assert "no Python process that loaded the recorder imported torch" in done.stderr
    assert "RECORD-05" not in done.stderr
