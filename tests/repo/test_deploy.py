"""What deploy/run installs is what pyproject.toml asks for, pinned by hash, from nowhere in particular."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
import tomllib
from hashlib import sha256
from importlib.metadata import distribution, packages_distributions
from importlib.util import cache_from_source
from pathlib import Path
from zipfile import ZipFile

import pytest
from bundle_libp2p import TARGET
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from release import build_wheel, write_list, write_node_list, write_page

from glasslog_node.network import libp2p_imports
from support.paths import ROOT

DEPLOY = ROOT / "deploy"
LOCKS = DEPLOY / "locks"
PINNED = re.compile(r"^([a-z0-9-]+)==(\S+)(?: ; [^\\]+)? \\$")
HASH = re.compile(r"^    --hash=sha256:[0-9a-f]{64}( \\)?$")
LISTS = ("runtime", "checkout", "development", "frameworks", "stacks")  # each omits the packages of those before it


def read_lock(name: str) -> dict[str, str]:
    """Names and versions of a list; fails on any line that is neither a pin, a hash nor a comment."""
    pins = dict[str, str]()
    open_entry = False
    for line in (LOCKS / f"{name}.lock").read_text().splitlines():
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
    included = extras.keys() - {"all", "s3"}
    runtime = [*project["project"]["dependencies"], *(line for extra in included for line in extras[extra])]
    declared = {
        "runtime": runtime,
        "checkout": [*groups["build"], *groups["libp2p"], *groups["pytest"]],
        "development": [*extras["s3"], *groups["test"], *groups["check"], *groups["docs"]],
        "frameworks": groups["released"],
    }
    pins = dict[str, str]()
    for name, lines in declared.items():
        pins |= read_lock(name)
        for requirement in map(Requirement, lines):
            assert requirement.specifier.contains(pins[canonicalize_name(requirement.name)]), (name, str(requirement))


@pytest.mark.parametrize("group", ["stacks", "separate-stacks"])
def test_the_training_stacks_are_locked_to_versions_that_their_group_allows(group: str) -> None:
    pins = read_lock(group)
    for requirement in map(
        Requirement, tomllib.loads((ROOT / "pyproject.toml").read_text())["dependency-groups"][group]
    ):
        assert requirement.specifier.contains(pins[requirement.name])


def test_no_distribution_is_in_two_lists() -> None:
    names = [name for file in LISTS for name in read_lock(file)]
    assert len(names) == len(set(names))


def test_what_needs_a_compiler_is_left_out_with_its_reason() -> None:
    assert not any("fastecdsa" in read_lock(name) for name in LISTS)
    assert not {"libp2p", "s3fs"} & read_lock("runtime").keys()  # the wheel carries one, no node needs the other
    assert re.search(r"^fastecdsa +# needs a compiler", (DEPLOY / "tools/lock").read_text(), re.MULTILINE)


def test_all_is_every_extra() -> None:
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    (everything,) = map(Requirement, extras["all"])
    assert everything.name == "glasslog"
    assert everything.extras == extras.keys() - {"all"}


def list_missing(text: str) -> set[str]:
    """What distributions in a list need that is not in it, by what is installed here."""
    lines = map(Requirement, re.findall(r"^([a-z0-9-]+==.*) \\$", text, re.MULTILINE))
    pins = {pin.name for pin in lines if pin.marker is None or pin.marker.evaluate()}
    needs = [Requirement(line) for name in pins for line in distribution(name).requires or ()]
    needed = {canonicalize_name(one.name) for one in needs if one.marker is None or one.marker.evaluate({"extra": ""})}
    return {str(name) for name in needed} - pins


def test_node_list_is_complete_and_has_nothing_for_labs_or_reports(tmp_path: Path) -> None:
    (wheel := tmp_path / "glasslog-1-py3-none-any.whl").touch()
    text = write_node_list(wheel, LOCKS).read_text()
    names = set(re.findall(r"^([a-z0-9-]+)==", text, re.MULTILINE))
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    declared = [*project["dependencies"], *project["optional-dependencies"]["node"]]
    assert {canonicalize_name(Requirement(line).name) for line in declared} <= names
    assert list_missing(text) == set()
    assert not names & {"pyarrow", "typst", "numpy", "dask", "huggingface-hub"}


def test_release_list_is_complete_and_has_none_of_our_tools(tmp_path: Path) -> None:
    (wheel := tmp_path / "glasslog-1-py3-none-any.whl").touch()
    text = write_list(wheel, LOCKS).read_text()
    names = set(re.findall(r"^([a-z0-9-]+)==", text, re.MULTILINE))
    assert list_missing(text) == set()
    assert not names & {"hatchling", "setuptools", "pytest", "hypothesis", "mypy", "playwright"}


NODE_IMPORTS = """
import json, sys
sys.path.insert(0, sys.argv[1])
from glasslog_node.network import libp2p_imports
libp2p_imports.install()
sys.modules["Crypto"] = None  # py-multihash uses it only if it is there
before = set(sys.modules)
from glasslog_node.network import gossip, libp2p_host, noise
import libp2p.utils.connection_shutdown  # imported lazily, when a service fails
print(json.dumps([sys.modules["libp2p.abc"].__file__, sorted(sys.modules.keys() - before)]))
"""


def check_bundled_libp2p(site: Path) -> None:
    """A node of an unpacked wheel loads the bundled libp2p, and through it only what the extra `node` installs."""
    done = subprocess.run([sys.executable, "-c", NODE_IMPORTS, site], stdout=subprocess.PIPE, check=True)
    file, modules = json.loads(done.stdout)
    assert Path(file).is_relative_to(site / TARGET)
    providers = packages_distributions()
    loaded = {canonicalize_name(name) for module in modules for name in providers.get(module, ())}
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    pending, installed = [*project["dependencies"], *project["optional-dependencies"]["node"]], {"libp2p"}
    while pending:
        wanted = Requirement(pending.pop())
        name = canonicalize_name(wanted.name)
        if name not in installed and (wanted.marker is None or wanted.marker.evaluate({"extra": ""})):
            installed.add(name)
            pending += distribution(name).requires or ()
    assert "noiseprotocol" in loaded
    assert loaded <= installed


@pytest.mark.extended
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
        (tree / "deploy/tools").mkdir(parents=True)
        (tree / "deploy/locks").mkdir()
        for name in (
            "pyproject.toml",
            "README.md",
            "LICENSE",
            "deploy/tools/bundle_libp2p.py",
            "deploy/locks/checkout.lock",
        ):
            shutil.copyfile(ROOT / name, tree / name)
        for path in tree.rglob("*.py"):
            path.chmod(mode)
        wheel = build_wheel(tree, tmp_path / f"dist-{number}", 1_800_000_000)
        made += [wheel.read_bytes(), write_list(wheel, LOCKS).read_bytes()]
    assert made[:2] == made[2:]
    assert list_missing(made[1].decode()) == set()
    assert f"./{wheel.name} --hash=sha256:{sha256(made[0]).hexdigest()}\n".encode() in made[1]
    with ZipFile(wheel) as files:
        named = {name for name in files.namelist() if ".dist-info/" not in name and not name.startswith(TARGET)}
        assert f"{TARGET}/libp2p-{libp2p_imports.VERSION}.dist-info/licenses/LICENSE-MIT" in files.namelist()
        files.extractall(tmp_path / "site")
    check_bundled_libp2p(tmp_path / "site")
    assert not re.search(rb"^--(no|only)-binary .*,", made[1], re.MULTILINE)  # uv takes one name a line
    sources = {
        path.relative_to(tree) for top in ("protocol", "node") for path in (tree / top).rglob("*") if path.is_file()
    }
    shipped = re.compile(r"(?!glasslog_explorer/).*|glasslog_explorer/(\w+\.py|py\.typed|built/.+)")
    assert named == set(filter(shipped.fullmatch, (Path(*path.parts[1:]).as_posix() for path in sources)))
    assert write_page(wheel).read_bytes() == (ROOT / "node/glasslog_explorer/built/explorer.html").read_bytes()


@pytest.mark.parametrize("script", ["run", "tools/lock"])
def test_script_is_posix_shell_and_executable(script: str) -> None:
    assert (DEPLOY / script).stat().st_mode & 0o111
    assert (DEPLOY / script).read_text().startswith("#!/bin/sh\n")
    subprocess.run(["sh", "-n", DEPLOY / script], check=True)


def test_an_editable_installation_compiles_the_checkout(tmp_path):
    sources = ["protocol/glasslog/crypto/merkle.py", "node/glasslog_cli/__main__.py"]
    for name in ("pyproject.toml", "README.md", "LICENSE", "deploy/tools/bundle_libp2p.py", *sources):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / name, tmp_path / name)
    build = "from hatchling.build import build_editable; build_editable('dist')"
    subprocess.run([sys.executable, "-B", "-c", build], cwd=tmp_path, check=True)
    assert [name for name in sources if not Path(cache_from_source(tmp_path / name)).exists()] == []
