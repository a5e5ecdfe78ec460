"""What deploy/run installs is what pyproject.toml asks for, pinned by hash, from nowhere in particular."""

from __future__ import annotations

import re
import shutil
import subprocess
import tomllib
from hashlib import sha256
from importlib.metadata import distribution
from pathlib import Path
from zipfile import ZipFile

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from release import build_wheel, write_list, write_page

ROOT = Path(__file__).parents[1]
DEPLOY = ROOT / "deploy"
PINNED = re.compile(r"^([a-z0-9-]+)==(\S+)(?: ; [^\\]+)? \\$")
HASH = re.compile(r"^    --hash=sha256:[0-9a-f]{64}( \\)?$")
LISTS = ("requirements-build", "requirements", "requirements-test", "requirements-check")


def read_lock(name: str) -> dict[str, str]:
    """Names and versions of a list; fails on any line that is neither a pin, a hash nor a comment."""
    pins = dict[str, str]()
    open_entry = False
    for line in (DEPLOY / f"{name}.lock").read_text().splitlines():
        if open_entry:
            matched = HASH.match(line)
            assert matched, line
            open_entry = bool(matched[1])
        elif not line.startswith("#"):
            pinned = PINNED.match(line)
            assert pinned, line
            pins[pinned[1]] = pinned[2]
            open_entry = True
    assert not open_entry
    return pins


def test_every_declared_requirement_is_locked_to_a_version_it_allows() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    extras, groups = project["project"]["optional-dependencies"], project["dependency-groups"]
    runtime = [*project["project"]["dependencies"], *extras["node"], *extras["lab"]]
    declared = dict(zip(LISTS, (groups["build"], runtime, groups["test"], groups["check"]), strict=True))
    for name, lines in declared.items():
        pins = read_lock(name)
        for requirement in map(Requirement, lines):
            assert requirement.specifier.contains(pins[canonicalize_name(requirement.name)]), (name, str(requirement))


def test_no_distribution_is_in_two_lists() -> None:
    names = [name for file in LISTS for name in read_lock(file)]
    assert len(names) == len(set(names))


def test_what_needs_a_compiler_is_left_out_with_its_reason() -> None:
    text = (DEPLOY / "requirements.lock").read_text()
    assert "fastecdsa" not in read_lock("requirements")
    assert "# Left out: fastecdsa " in text


def test_all_is_every_extra() -> None:
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    (everything,) = map(Requirement, extras["all"])
    assert everything.name == "glasslog"
    assert everything.extras == extras.keys() - {"all"}


def list_missing(text: str) -> set[str]:
    """What distributions in a list need that is not in it, by what is installed here; what is left out says so."""
    pins = set(re.findall(r"^([a-z0-9-]+)==", text, re.MULTILINE))
    left_out = set(re.findall(r"^# Left out: (\S+) ", text, re.MULTILINE))
    needs = [Requirement(line) for name in pins for line in distribution(name).requires or ()]
    needed = {canonicalize_name(one.name) for one in needs if one.marker is None or one.marker.evaluate({"extra": ""})}
    return {str(name) for name in needed} - pins - left_out


def test_release_is_the_same_bytes_wherever_it_is_made(tmp_path: Path) -> None:
    """Other folders, other times, other modes; and its list names the wheel that lies beside it."""
    made: list[bytes] = []
    for number, mode in enumerate((0o644, 0o600)):
        tree = tmp_path / f"tree-{number}"
        for name in ("protocol", "node"):
            left_out = shutil.ignore_patterns("__pycache__", "node_modules", "target")
            shutil.copytree(ROOT / name, tree / name, ignore=left_out, copy_function=shutil.copyfile)
        (tree / "node/glasslog_explorer/node_modules/some").mkdir(parents=True)
        (tree / "node/glasslog_explorer/node_modules/some/gyp.py").touch()
        for name in ("pyproject.toml", "README.md", "LICENSE"):
            shutil.copyfile(ROOT / name, tree / name)
        for path in tree.rglob("*.py"):
            path.chmod(mode)
        wheel = build_wheel(tree, tmp_path / f"dist-{number}", 1_800_000_000)
        made += [wheel.read_bytes(), write_list(wheel, DEPLOY).read_bytes()]
    assert made[:2] == made[2:]
    assert list_missing(made[1].decode()) == set()
    assert f"./{wheel.name} --hash=sha256:{sha256(made[0]).hexdigest()}\n".encode() in made[1]
    with ZipFile(wheel) as files:
        named = {name for name in files.namelist() if ".dist-info/" not in name}
    sources = {
        path.relative_to(tree) for top in ("protocol", "node") for path in (tree / top).rglob("*") if path.is_file()
    }
    shipped = re.compile(r"(?!glasslog_explorer/|kernel/).*|glasslog_explorer/(\w+\.py|py\.typed|built/.+)")
    assert named == set(filter(shipped.fullmatch, (Path(*path.parts[1:]).as_posix() for path in sources)))
    assert write_page(wheel).read_bytes() == (ROOT / "node/glasslog_explorer/built/explorer.html").read_bytes()


@pytest.mark.parametrize("script", ["run", "bare-debian-test"])
def test_script_is_posix_shell_and_executable(script: str) -> None:
    assert (DEPLOY / script).stat().st_mode & 0o111
    assert (DEPLOY / script).read_text().startswith("#!/bin/sh\n")
    subprocess.run(["sh", "-n", DEPLOY / script], check=True)
