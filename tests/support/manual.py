"""Read the code blocks of the README and the manual, and run them as a reader would.

Every ``sh`` and ``python`` block runs, each page in one shell in an empty folder. In a ``console`` block, each command
after ``$`` runs, and the lines below it must be printed.

HTML comments, which readers do not see, tell the test what to do:

    needs: examples     the page gets model/ and data.jsonl
    needs: network      it gets a shared net/, and the context `lab`
    needs: frameworks   `deploy/run frameworks` runs it
    tested by: PATH     another test runs it
    setup: COMMANDS     hidden commands create what a reader would bring
    file: NAME          the next block is saved as a file
    background          the next block keeps running
    exit: CODE          the next block must exit with this code
    output              the previous block must have printed the next one, apart from numbers, digests and "…"
    run by: PATH        that test runs the next block
    not run: REASON     the next block cannot run in a test
"""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import subprocess
import sys
import zlib
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from textwrap import dedent

from glasslog_trials.digits.perceptron import Perceptron
from glasslog_trials.digits.weights_file import write_tensors
from support.paths import ROOT, SPECS
from support.waiting import PATIENCE

RUNNABLE = {"sh", "python"}
_PART = re.compile(
    r"^ *<!-- (?P<marker>[a-z ]+?)(?::(?P<value>.*?))? ?-->$"
    r"|^(?P<indent> *)```(?P<language>\w*)\n(?P<code>.*?)^(?P=indent)```$",
    re.DOTALL | re.MULTILINE,
)
_PROMPTED = re.compile(
    r"^\$ (?P<command>.*<<(?P<end>\w+)\n(?:.*\n)*?(?P=end)\n|(?:.*\\\n)*.*\n)(?P<output>(?:(?!\$ ).*\n)*)", re.MULTILINE
)
_PAGE_MARKERS = {"needs", "tested by"}
_BLOCK_MARKERS = {"not run", "run by", "file", "exit", "background", "output"}
_DISGUISED = {"bash", "shell", "zsh", "py", "python3", "pycon", ""}
_SHIM = '#!/bin/sh\nexec {python} {words} "$@"\n'


@dataclass(frozen=True)
class Block:
    """A code block with the markers above it. A ``setup`` comment is a shell block that readers do not see."""

    line: int
    language: str
    code: str
    markers: dict[str, str]

    @property
    def is_skipped(self) -> bool:
        return "not run" in self.markers or "run by" in self.markers


@dataclass(frozen=True)
class Page:
    path: Path
    blocks: list[Block]
    markers: dict[str, str]

    @property
    def name(self) -> str:
        return str(self.path.relative_to(ROOT)).removeprefix("specs/").removesuffix(".md")

    @property
    def needs(self) -> set[str]:
        return set(self.markers.get("needs", "").split())

    @property
    def is_runnable(self) -> bool:
        return "tested by" not in self.markers and any(
            block.language in RUNNABLE and not block.is_skipped for block in self.blocks
        )

    def list_lines_for(self, test_file: str, language: str) -> list[str]:
        """Return the lines of the blocks that ``run by`` leaves to this test, which sets up what they need."""
        test = Path(test_file).resolve().relative_to(ROOT).as_posix()
        own = [block for block in self.blocks if block.markers.get("run by") == test and block.language == language]
        assert own, f"{self.path} has no {language} block for {test}"
        return [line for block in own for line in block.code.splitlines()]


def read_page(path: Path) -> Page:
    """Parse a page. A misspelt marker or language fails, because it would hide a block from the test."""
    text = path.read_text()
    blocks, of_page, pending = list[Block](), dict[str, str](), dict[str, str]()
    for part in _PART.finditer(text):
        line = text.count("\n", 0, part.start()) + 1
        marker, value = part["marker"], dedent(part["value"] or "").strip()
        if marker is None:
            assert part["language"] not in _DISGUISED, f"{path}:{line}: call the language sh, console, python or text"
            block = Block(line, part["language"], dedent(part["code"]), pending)
            blocks += _split_transcript(block, path) if block.language == "console" else [block]
            pending = {}
        elif marker == "setup":
            blocks.append(Block(line, "sh", value + "\n", {}))
        else:
            assert marker in _PAGE_MARKERS | _BLOCK_MARKERS, f"{path}:{line}: unknown marker {marker!r}"
            assert value or marker in {"background", "output"}, f"{path}:{line}: {marker!r} needs a value"
            (of_page if marker in _PAGE_MARKERS else pending)[marker] = value
    assert not pending, f"{path}: no block follows {pending}"
    return Page(path, blocks, of_page)


def _split_transcript(transcript: Block, path: Path) -> list[Block]:
    """Return each ``$`` command of a ``console`` block, and the output below it. ``exit`` is about the last command."""
    assert transcript.code.startswith("$ "), f"{path}:{transcript.line}: a console block begins with a prompt"
    assert transcript.markers.keys() <= {"exit"}, f"{path}:{transcript.line}: a console block takes only 'exit'"
    blocks = list[Block]()
    for step in _PROMPTED.finditer(transcript.code):
        line = transcript.line + 1 + transcript.code.count("\n", 0, step.start())
        is_last = step.end() == len(transcript.code)
        blocks.append(Block(line, "sh", step["command"], transcript.markers if is_last else {}))
        if step["output"]:
            blocks.append(Block(line + step["command"].count("\n"), "text", step["output"], {"output": ""}))
    return blocks


def list_pages() -> list[Page]:
    """Return the README, the tutorials, the guides and the HTTP example."""
    paths = [ROOT / "README.md", *sorted(SPECS.glob("start/*.md")), *sorted(SPECS.glob("guides/**/*.md"))]
    return [read_page(path) for path in (*paths, SPECS / "reference/http-api.md")]


def write_examples(page: Page, folder: Path) -> None:
    """Write the files that guides assume: a small model, which differs from page to page, and a dataset."""
    (folder / "model").mkdir()
    write_tensors(folder / "model/model.safetensors", Perceptron.initial(zlib.crc32(page.name.encode())).parameters)
    texts = ["A transparency log only grows.", "Validators cosign each checkpoint.", f"This is {page.name}."]
    (folder / "data.jsonl").write_text("".join(json.dumps({"text": text}) + "\n" for text in texts))


def run_page(page: Page, folder: Path, network: Path | None = None) -> None:
    """Run a page's blocks in one shell, in ``folder / "work"``, and compare the output that the page quotes."""
    work = folder / "work"
    work.mkdir()
    script = ["set -eo pipefail"]
    if "examples" in page.needs:
        write_examples(page, work)
    if network is not None:
        (work / "net").symlink_to(network)
        script.append("glasslog context add lab --node net/lab-1.example/config.toml --policy net/policy >/dev/null")
    script += [_to_shell(block, folder) for block in page.blocks]
    (folder / "script").write_text("\n".join(script) + "\n")
    status = _run_script(folder, work)
    printed, last = "", None
    for block in page.blocks:
        if (output := folder / f"line-{block.line}").exists():
            printed, last = output.read_text(errors="replace"), block
        elif "output" in block.markers and status == 0:
            missing = [line for line in block.code.splitlines() if not is_quoted(line, printed)]
            assert not missing, f"{page.path}:{block.line}: not printed: {missing}\n{printed}"
    assert status == 0, f"{page.path}:{last and last.line}: exit code {status}\n{last and last.code}\n{printed}"


def is_quoted(line: str, printed: str) -> bool:
    """Return whether a quoted line was printed, apart from spacing, numbers, digests and what ``…`` leaves out."""

    def normalise(text: str) -> str:
        return re.sub(r"\s+", " ", re.sub(r"\b[0-9a-f]{8,}\b|\d+(?:[.,]\d+)*(?:e[-+]\d+)?", "0", text)).strip()

    pieces = [re.escape(normalise(piece)) for piece in line.split("…")]
    return re.search(".*?".join(pieces), normalise(printed)) is not None


def _to_shell(block: Block, folder: Path) -> str:
    code, output = block.code, shlex.quote(str(folder / f"line-{block.line}"))
    source = folder / f"source-{block.line}"
    if block.is_skipped or ("file" not in block.markers and block.language not in RUNNABLE):
        return ""
    source.write_text(code)
    if name := block.markers.get("file"):
        return f"cp {shlex.quote(str(source))} {shlex.quote(name)}"
    if block.language == "python":
        code = f"python - <{shlex.quote(str(source))}\n"
    if "background" in block.markers:
        return f"(\n{code}) >{output} 2>&1 &"
    if expected := block.markers.get("exit"):
        check = f'echo "exited with $ended" >>{output}; [ "$ended" = {expected} ]'
        return f"set +e\n(\nset -e\n{code}) >{output} 2>&1\nended=$?\nset -e\n{check}"
    return f"{{\n{code}}} >{output} 2>&1"


def _run_script(folder: Path, work: Path) -> int:
    """Run the script with this interpreter as ``python`` and ``glasslog``, then stop what it left running."""
    tools = folder / "bin"
    tools.mkdir()
    for name, words in (("python", ""), ("glasslog", "-P -m glasslog_cli")):
        (tools / name).write_text(_SHIM.format(python=shlex.quote(sys.executable), words=words))
        (tools / name).chmod(0o755)
    (work / "deploy").mkdir()
    (work / "deploy/run").write_text(f'#!/bin/sh\nexec {shlex.quote(str(ROOT / "deploy/run"))} "$@"\n')
    (work / "deploy/run").chmod(0o755)
    environment = {
        **os.environ,
        "PATH": f"{tools}:{os.environ['PATH']}",
        "XDG_CONFIG_HOME": str(folder / "config"),
        "XDG_DATA_HOME": str(folder / "data"),
        "CHECKOUT": str(ROOT),
        "COLUMNS": "100",
        "OMP_NUM_THREADS": "1",  # PyTorch's threads spin while they wait for a core that a node is using
    }
    reader, writer = os.pipe()  # every descendant that the shell starts inherits the writing end
    command = ["bash", str(folder / "script")]
    with subprocess.Popen(
        command, cwd=work, env=environment, stdin=subprocess.DEVNULL, start_new_session=True, pass_fds=[writer]
    ) as shell:
        os.close(writer)
        try:
            return shell.wait(3 * PATIENCE)  # a page runs many commands
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGTERM)
            with os.fdopen(reader, "rb") as ended:
                ended.read()
