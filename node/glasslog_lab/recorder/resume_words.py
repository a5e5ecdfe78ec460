"""Parse ``record --resume-with``, and add its words to a replayed command (specs/protocol/custody.md, C18)."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Iterator, Sequence
from itertools import takewhile

from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

PLACEHOLDER = "{}"
_ASSIGNMENT = re.compile(r"[\w.+-]+=")
_SHELLS = "sh", "bash", "dash", "zsh", "ksh"
_SHELL_SYNTAX = re.compile(r"[;&|<>]+|[12]>.*|.*(\$[({A-Za-z_]|`).*", re.DOTALL)


def parse_resume_words(text: str, command: Sequence[str]) -> tuple[str, ...]:
    """Split the value of ``--resume-with`` as a shell would, without its comment.

    Raises:
        OperatingError: RECORD-06 the words cannot make this command start from a checkpoint.
    """
    try:
        words = shlex.split(text)
    except ValueError as error:
        fact = f"--resume-with {quote(text)} cannot be split into words: {str(error).lower()}"
        refuse("RECORD-06", fact, "write it as you would in a shell, as in `--resume-with '--load {}'`")
    if not any(PLACEHOLDER in word for word in words):
        step = (
            "put {} where the checkpoint's path goes, as in `--resume-with '--load {}'`; if the script finds its newest"
            " checkpoint itself, put {} into a comment, as in `--resume-with '# {}'`"
        )
        refuse("RECORD-06", f"--resume-with {quote(text)} has no {{}}", step)
    words = list(takewhile(lambda word: not word.startswith("#"), words))
    if special := next(filter(_SHELL_SYNTAX.fullmatch, words), None):
        fact = f"--resume-with has {quote(special)}, but a replay adds its words to the command without a shell"
        refuse("RECORD-06", fact, "give only the script's own arguments, with the values of variables written out")
    if words and _ignores_added_words(command):
        fact = "the command is a shell's -c script, which would not receive the words of --resume-with"
        refuse("RECORD-06", fact, 'put the script into a file that passes "$@" on to the training program')
    return tuple(words)


def names_folder(words: Sequence[str]) -> bool:
    """Return whether the words name a file inside the checkpoint, so that the placeholder must be its folder."""
    return any(re.search(r"\{\}/(?!\.\.)", word) for word in words)


def add_resume_words(command: Sequence[str], words: Sequence[str], checkpoint: str) -> tuple[str, ...]:
    """Return a command that starts from ``checkpoint``. An option that the command already has gets the new value."""
    merged, parent = list(command), posixpath.dirname(checkpoint)
    filled = [word.replace(f"{PLACEHOLDER}/..", parent).replace(PLACEHOLDER, checkpoint) for word in words]
    for group in _group_options(filled):
        if not _set_option(merged, group, len(command)):
            merged += group
    return tuple(merged)


def _ignores_added_words(command: Sequence[str]) -> bool:
    if posixpath.basename(command[0]) not in _SHELLS:
        return False
    options = takewhile(lambda word: word.startswith("-"), command[1:])
    is_inline = any(re.fullmatch(r"-[a-z]*c[a-z]*", option) for option in options)
    return is_inline and not any(re.search(r"\$\{?[@*0-9]", word) for word in command)


def _group_options(words: Sequence[str]) -> Iterator[Sequence[str]]:
    """Yield each option together with its value, and every other word alone."""
    place = 0
    while place < len(words):
        is_option = words[place].startswith("-") and "=" not in words[place]
        size = 2 if is_option and place + 1 < len(words) and not words[place + 1].startswith("-") else 1
        yield words[place : place + size]
        place += size


def _set_option(command: list[str], group: Sequence[str], size: int) -> bool:
    """Give an option among the first ``size`` words of a command its new value; return whether it is there.

    The last occurrence is changed, because an earlier one may belong to a launcher.
    """
    if _ASSIGNMENT.match(group[-1]):  # --load=X, load=X or --set load=X
        name, _, value = group[-1].partition("=")
    elif len(group) == 2:
        name, value = group
    else:
        return group[0].startswith("-") and group[0] in command[1:size]
    for place in range(size - 1, 0, -1):
        if command[place].startswith(f"{name}="):
            command[place] = f"{name}={value}"
            return True
        has_value = place + 1 < size and not command[place + 1].startswith("-")
        if command[place] == name and name.startswith("-") and has_value:
            command[place + 1] = value
            return True
    return False
