"""The first commands that a user types fit a real terminal of 80 columns, and are not wrapped in a pipe."""

import os
import pty
import re
import subprocess
import sys
import termios
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

import pytest

from support.approved_models import to_toml, weights
from support.command_line import COMMAND, run_cli
from support.hub_server import serve_hub
from support.single_operator import OPERATOR, OwnLog
from support.waiting import PATIENCE

COLUMNS = 80
REPOSITORY = "HuggingFaceTB/SmolLM2-135M"
MODEL = f"hf://{REPOSITORY}"
ESCAPE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
ERASED = re.compile(r".*\n.*\x1b\[1A")  # a finished progress bar moves the cursor up, and clears its line
UNBREAKABLE = re.compile(r"(?:Next: )?glasslog .*|`[^`]*`\S*|\(log index \d+\)\S*|\S+")


@pytest.fixture
def hub(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("GLASSLOG_CONTEXT", raising=False)
    for name, value in OwnLog(tmp_path).variables.items():
        monkeypatch.setenv(name, value)
    yield from serve_hub(tmp_path / "hub-cache")


def run_on_terminal(*command, status=0):
    """Return all that a process writes to a terminal."""
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(theirs, (24, COLUMNS))
    written = b""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=theirs, stderr=theirs) as process:
        os.close(theirs)
        with os.fdopen(ours, "rb", buffering=0) as screen, suppress(OSError):  # Linux reports the end as EIO
            while data := screen.read(4096):
                written += data
        assert process.wait(PATIENCE) == status, written.decode()
    return written.decode()


def list_faults(lines):
    """Return the lines that are too long, and those that end although the paragraph's next word would have fitted."""
    too_long = (line for line in lines if len(line) > COLUMNS)
    faults = [line for line in too_long if not UNBREAKABLE.fullmatch(line.rpartition("  ")[2])]
    for line, following in pairwise(lines):
        is_continued = re.match(r" {4,}\S", following) or (re.match(r"  \S", following) and "  " not in following[2:])
        if is_continued and len(f"{line} {UNBREAKABLE.search(following)[0]}") <= COLUMNS:
            faults.append(line)
    return faults


def show(*words, status=0):
    """Run a command on a terminal, check its layout, and return the lines that stay on the screen."""
    written = ESCAPE.sub("", ERASED.sub("", run_on_terminal(*COMMAND, *words, status=status)))
    lines = [line.rpartition("\r")[2] for line in written.split("\r\n")[:-1]]  # a progress bar is overwritten
    assert list_faults(lines) == [], "\n".join(lines)
    return lines


def test_the_layout_check_finds_a_line_that_was_wrapped_twice():
    indent = " " * 19
    first = "  withdrawn        acme.example withdrew its pin of this model as of 2026-12-30"
    assert list_faults([first, f"{indent}(log index 8),", f"{indent}reason: safety"]) == [f"{indent}(log index 8),"]
    assert list_faults([f"{first} and more"]) == [f"{first} and more"]


def test_the_first_commands_fit_a_terminal(hub):
    title = f"{MODEL}@{hub.push(REPOSITORY, weights('pinned'))[:12]}"
    Path("rules.toml").write_text(to_toml([{"pinned_by": [OPERATOR]}], isolate=True))
    serve = "verify", MODEL, "--allowlist", "rules.toml", "--", "true", "{}"
    show("init", OPERATOR)
    show("pin", MODEL)
    assert show(*serve)[0] == f"VERIFIED: {title}, pinned by {OPERATOR}"

    hub.push(REPOSITORY, weights("moved"), "other")
    assert show("verify", f"{MODEL}@other", "--pinned-by", OPERATOR, status=1)[0] == f"REFUSED: {MODEL}@other"

    show("withdraw", MODEL, "--reason", "safety", "--yes")
    headline, withdrawn, *_ = show(*serve, status=1)
    assert headline == f"REFUSED: {title}"
    assert re.fullmatch(rf"  withdrawn     by {OPERATOR} as of \S+, reason: safety \(log index \d+\)", withdrawn)

    publish = "publish", str(weights("model")), "--name", "my-model@1", "--license", "Apache-2.0"
    published = "".join(show(*publish))
    assert ("--base" in published, "orphan-weights" in published) == (True, False)
    verify = "verify", "model", "--publisher", OPERATOR
    assert len(show(*verify)) == len(run_cli(*verify).stdout.splitlines()) == 7
    assert ["/policy" in run_cli(*verify, *more).stdout for more in ([], ["--verbose"])] == [False, True]
    assert "pkg:generic/my-model@1" in run_cli(*publish, "--verbose").stdout
    assessed = show("model", "assess", "model")
    assert assessed[0] == f"NOT FLAGGED: my-model@1 by {OPERATOR}"
    unstated = " ".join(" ".join(assessed).split()).partition("not stated")[2]
    assert ("made from" in unstated, "evaluation" in unstated) == (True, True)


def test_short_help_fits_a_screen_and_names_only_real_options():
    short, complete = run_on_terminal(*COMMAND, "verify", "-h"), run_cli("verify", "--help").stdout
    assert len(short.splitlines()) <= 30
    assert max(map(len, short.splitlines())) <= COLUMNS
    options = [set(re.findall(r"--[a-z-]+", text)) for text in (short, complete)]
    assert options[0] < options[1]
    assert "--normal-field" in options[1]


def test_a_function_downloads_without_a_progress_bar(hub):
    hub.push(REPOSITORY, weights("pinned"))
    program = f"import glasslog; glasslog.publish('{MODEL}', name='m@1', license='MIT', proof='proof', dry_run=True)"
    assert run_on_terminal(sys.executable, "-c", program) == ""
    assert list(hub.cache.rglob("*.safetensors"))


@pytest.mark.usefixtures("hub")
@pytest.mark.parametrize("module", ["multiaddr", "starlette"])
def test_init_writes_nothing_if_a_package_is_missing(module, tmp_path):
    program = f"import sys; sys.modules['{module}'] = None; from glasslog_cli.__main__ import main; main()"
    assert "EXTRA-01" in run_on_terminal(sys.executable, "-c", program, "init", OPERATOR, status=2)
    assert not (tmp_path / "home").exists()
