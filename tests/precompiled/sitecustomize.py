"""Bytecode for the methods of dataclasses, for the commands and nodes that tests start.

Python writes these methods as text and compiles them at every start, which is a quarter of a command's start.
The tests' own process has compiled the same texts, and leaves them in a file (tests/conftest.py).
Code is found by its whole text, so a command runs just what it would have compiled.
"""

import marshal
import os
import sys

VARIABLE = "COMPILED_DATACLASSES"  # names the file
_COMMANDS = {"glasslog", "glasslog_cli", "glasslog_lab", "glasslog_node"}


def compile_once(compiled: dict[str, bytes]) -> None:
    """From now on dataclasses take their methods from here, and add those that are missing."""
    import dataclasses

    def run(text: str, names: dict[str, object], made: dict[str, object]) -> None:
        if text not in compiled:
            compiled[text] = marshal.dumps(compile(text, "<string>", "exec", dont_inherit=True))
        exec(marshal.loads(compiled[text]), names, made)

    vars(dataclasses)["exec"] = run


def _is_our_command() -> bool:
    return not _COMMANDS.isdisjoint(map(os.path.basename, sys.orig_argv[1:3]))


if __name__ == "sitecustomize" and _is_our_command() and os.access(os.environ.get(VARIABLE, ""), os.R_OK):
    with open(os.environ[VARIABLE], "rb") as file:  # noqa: PTH123 - pathlib is slow to load
        _version, _compiled = marshal.loads(file.read())
    if _version == sys.version:
        compile_once(_compiled)
