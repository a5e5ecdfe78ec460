"""Start the command after ``--`` in place of this process, once its models are verified."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

from glasslog_api.verify.request import Loading, Request
from glasslog_api.verify.start.accepted_model import VerifiedFiles
from glasslog_cli.output import print_error
from glasslog_host.command_handover import replace_process
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import describe_os_error
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_api.verify.start.isolation import Naming

PLACEHOLDER = "{}"
_NAMES_SHOWN = 8


def takes_path(words: Sequence[str]) -> bool:
    """Return whether a command has the placeholder for the model's path."""
    return any(PLACEHOLDER in word for word in words)


def check_program(words: Sequence[str]) -> None:
    """Raise OperatingError VERIFY-11 if a command cannot be found, so that this is said before gigabytes are read."""
    if words and shutil.which(words[0]) is None and PLACEHOLDER not in words[0]:
        refuse("VERIFY-11", f"the command {quote(words[0])} was not found, or is not executable")


def choose_loading(words: Sequence[str], request: Request, *, warn_only: bool) -> Loading:
    """Return how a command will load its models. Isolation enforces the allowlist, so a rollout does without it."""
    if words and request.isolates and not warn_only:
        return Loading.ISOLATED
    if words and request.isolates:
        print_error("--warn-only is set, so the command is not isolated.")
    return Loading.BY_PATH if takes_path(words) else Loading.BY_NAME


def start(words: Sequence[str], path: Path | str | None) -> NoReturn:
    """Start a command that is not isolated, with the model's path, if there is one, in place of the placeholder."""
    if path is not None and not takes_path(words):
        print_error(f"The command has no {PLACEHOLDER}, so make sure that it loads {_spell(path)} and nothing else.")
    _replace_process(words, path, os.environ)


def start_isolated(words: Sequence[str], models: Sequence[VerifiedFiles], naming: Naming | None = None) -> NoReturn:
    """Start a command that finds only these models by name. The placeholder stands for the first one."""
    from glasslog_api.verify.start.isolation import make_private_cache

    with make_private_cache(words, naming) as cache:
        paths = cache.add(models)
        if not takes_path(words) and (folder := cache.find_shadowing_folder()) is not None:
            fact = f"the command would load the unverified folder {quote(folder)} in place of the model of that name"
            refuse("VERIFY-11", fact, "rename the folder, or start the command in another working directory")
        names = cache.repositories
        more = f" and {len(names) - _NAMES_SHOWN:,} more" if names[_NAMES_SHOWN:] else ""
        found = f"only {', '.join(names[:_NAMES_SHOWN])}{more}" if names else "no model"
        print_error(f"Isolated: the command finds {found} by name.")
        _replace_process(words, paths[0] if paths else None, cache.make_environment())


def _spell(path: Path | str) -> str:
    return path if isinstance(path, str) else str(path.absolute())


def _replace_process(words: Sequence[str], path: Path | str | None, environment: Mapping[str, str]) -> NoReturn:
    command = list(words) if path is None else [word.replace(PLACEHOLDER, _spell(path)) for word in words]
    sys.stdout.flush()
    sys.stderr.flush()
    try:
        replace_process(command, environment)
    except OSError as error:
        refuse("VERIFY-11", f"cannot run {quote(command[0])}: {describe_os_error(error)}")
