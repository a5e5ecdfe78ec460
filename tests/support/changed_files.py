"""Ask git which files a developer has changed."""

from __future__ import annotations

import subprocess
from dataclasses import dataclass
from pathlib import Path

MAIN = "main"


class UnknownChangesError(Exception):
    """Git cannot say what has changed. The message gives the reason."""


@dataclass(frozen=True)
class Changes:
    """The files that differ from ``commit``, which is the last commit that HEAD shares with ``branch``."""

    branch: str
    commit: str
    files: list[str]


def run_git(root: Path, *arguments: str) -> str:
    """Return the output of a git command without its final line break."""
    try:
        done = subprocess.run(["git", *arguments], cwd=root, capture_output=True, check=False)
    except OSError as error:
        raise UnknownChangesError(f"git cannot be run ({error.strerror})") from None
    if done.returncode != 0:
        message = done.stderr.decode(errors="replace").partition("\n")[0]
        raise UnknownChangesError(f"`git {arguments[0]}` failed ({message})")
    return done.stdout.decode(errors="backslashreplace").removesuffix("\n")


def find_base_branch(root: Path) -> str:
    # The upstream of another branch is usually its own copy, which has all the changes once they are pushed.
    is_on_main = run_git(root, "branch", "--show-current") == MAIN
    for branch in ("@{upstream}", MAIN) if is_on_main else (MAIN, f"origin/{MAIN}", "@{upstream}"):
        try:
            return run_git(root, "rev-parse", "--verify", "--abbrev-ref", branch)
        except UnknownChangesError:
            continue
    raise UnknownChangesError("there is neither an upstream branch nor a main branch to compare with")


def find_changes(root: Path) -> Changes:
    """Return the committed, staged, unstaged and untracked changes. A renamed file counts under both names."""
    if run_git(root, "rev-parse", "--show-prefix"):
        raise UnknownChangesError("this folder is inside another project's git repository")
    branch = find_base_branch(root)
    try:
        commit = run_git(root, "merge-base", "HEAD", branch)
    except UnknownChangesError:
        is_shallow = run_git(root, "rev-parse", "--is-shallow-repository") == "true"
        advice = " in this shallow clone (`git fetch --unshallow` gets the history)" if is_shallow else ""
        raise UnknownChangesError(f"HEAD and {branch} share no commit{advice}") from None
    # Without -z, git would quote names that are not ASCII.
    listings = [
        run_git(root, "diff", "-z", "--name-only", "--no-renames", commit, "--"),
        run_git(root, "diff", "-z", "--name-only", "--no-renames", "--cached", commit, "--"),
        run_git(root, "ls-files", "-z", "--others", "--exclude-standard"),
    ]
    files = {file for listing in listings for file in listing.split("\0") if file}
    return Changes(branch, commit, sorted(files))
