"""Check the commands and options in printed text against the real command line.

As a pytest plugin, it fails every test in which a command prints a `glasslog …` command that does not parse, or an
option that neither the running command nor a command named before it has.
"""

from __future__ import annotations

import re
import shlex
from functools import cache

import pytest

from glasslog_cli import command_dispatch, output
from glasslog_cli.command_table import build_tree

_OPTION = re.compile(r"(?<![\w/=-])--[a-z][a-z0-9-]*[a-z0-9]")
_START = re.compile(r"(?<![\w/.=-])(?:glasslog|deploy/run) (?=[a-z-])")
_END = re.compile(r"`|[,;.:](?: |$)|\)(?!\S)|\s(?:\||&&|--)\s|$")
_OTHER_PROGRAM = re.compile(
    r"\b(?:pip3?|pipx|uvx?|git|python3?|http\.server|openssl|cosign|cyclonedx|pkcs11-tool|hf|curl|install|kubectl|helm"
    r"|systemctl|journalctl|torchrun|accelerate|deepspeed|model_signing|vllm|bwrap|convmv)\b[^;`]*"
)
_QUOTED = re.compile(r"(?<!\w)'[^']*'")
_PROSE = re.compile(r"[a-z]+")
ANY_COMMAND = "*"  # stands for a command that has the options of all
faults: list[str] = []


@cache
def list_options(name):
    """Return a command's options."""
    entry = build_tree()
    if name == ANY_COMMAND:
        return {option for each in entry.list_descendants() for option in list_options(each.name)}
    for word in name.split():
        entry = entry.find(word)
    parameters = command_dispatch.load_command(entry).params if entry.target else []
    return {"--help", *(option for each in parameters for option in (*each.opts, *each.secondary_opts))}


def find_command(words):
    """Return the deepest command or group that the words name, and the remaining words."""
    entry, words = build_tree(), list(words)
    while words and not entry.target and (child := entry.find(words[0])) is not None:
        entry, words = child, words[1:]
    return entry, words


def check_command(text):
    """Return the command that the text after "glasslog" names, and what is wrong with it. Prose names none."""
    try:
        words = shlex.split(text)
    except ValueError:
        words = text.split()
    entry, rest = find_command(words)
    if not entry.name:
        return None, []
    if not entry.target and rest and _PROSE.fullmatch(rest[0].replace("-", "")) and entry.name != "help":
        return entry.name, [] if rest[0] == "--help" else [f"`glasslog {entry.name}` has no command {rest[0]}"]
    given = [word.partition("=")[0] for word in rest if _OPTION.match(word)]
    return entry.name, [
        f"`glasslog {entry.name}` has no {name}" for name in given if name not in list_options(entry.name)
    ]


def check_line(line, running, typed=()):
    """Return what is wrong with a line that the command ``running`` printed. Options in ``typed`` may be echoed."""
    found, named, rest = [], [], line
    for start in reversed(list(_START.finditer(line))):
        masked = _QUOTED.sub(lambda quoted: "x" * len(quoted[0]), rest[start.end() :])
        end = start.end() + _END.search(masked).start()
        name, problems = check_command(rest[start.end() : end])
        if name is not None:
            found, named = found + problems, [*named, name]
            wraps = rest[end : end + 4] == " -- "  # the rest is another program's
            rest = rest[: start.start()] + ("" if wraps else rest[end:])
    for span in re.findall(r"`([a-z][^`]*)`", rest):  # such as `attest model --run`
        name, problems = check_command(span)
        if name is not None:
            found, named, rest = found + problems, [*named, name], rest.replace(span, "")
    # Options alone in backticks belong to a command that the sentence describes.
    described = [option for span in re.findall(r"`--[^`]*`", rest) for option in _OPTION.findall(span)]
    typed = [*typed, *(option for option in described if option in list_options(ANY_COMMAND))]
    known = {option for name in (running, *named) for option in list_options(name)} | set(typed)
    loose = _OPTION.findall(_OTHER_PROGRAM.sub("", _QUOTED.sub("", rest)))
    return found + [f"`glasslog {running}` has no {option}" for option in loose if option not in known]


def check_output(arguments, text):
    """Record the faults in the text that a command line printed. JSON and help are checked elsewhere."""
    words = [*map(str, arguments)]
    entry, _ = find_command(words)
    if not entry.target or entry.name.startswith(("help", "completion")) or {"--help", "-h"} & set(words):
        return
    for line in text.replace("\\\n", " ").splitlines():
        if ("--" in line or "glasslog " in line) and not line.lstrip().startswith(("{", "[")):
            typed = _OPTION.findall(" ".join(words))
            faults.extend(f"{fault}: {line}" for fault in check_line(line, entry.name, typed))


@pytest.fixture(autouse=True)
def _check_printed_advice():
    """Watch what commands print in the test's process. ``run_process`` reports what other processes print."""
    resolve, render = command_dispatch.LazyGroup.resolve_command, output._render
    running, printed = [], []

    def resolve_command(group, ctx, args):
        running[:] = [*group.entry.name.split(), *args]
        return resolve(group, ctx, args)

    def note(text, *others, **options):
        if printed and printed[-1][1].endswith("\\"):  # a command continues on this line
            printed[-1] = (printed[-1][0], f"{printed[-1][1]}\n{text}")
        elif "--" in text or "glasslog " in text:
            printed.append((tuple(running), text))
        return render(text, *others, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(command_dispatch.LazyGroup, "resolve_command", resolve_command)
        patch.setattr(output, "_render", note)
        yield
    for arguments, text in printed:
        check_output(arguments, text)
    found = sorted(set(faults))
    faults.clear()
    assert not found, "printed advice does not work as typed:\n" + "\n".join(found)
