"""Build a virtual environment that has only `glasslog[lab]`, from links to the packages that are installed here."""

import sysconfig
import tomllib
import venv
from importlib.metadata import distribution
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from support.paths import ROOT


def list_lab_distributions():
    """Return the names of all that `pip install 'glasslog[lab]'` installs."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    waiting = [*project["dependencies"], *project["optional-dependencies"]["lab"]]
    names = {"glasslog"}
    while waiting:
        requirement = Requirement(waiting.pop())
        name = canonicalize_name(requirement.name)
        is_needed = requirement.marker is None or requirement.marker.evaluate({"extra": ""})
        if is_needed and name not in names:
            names.add(name)
            waiting += distribution(name).requires or ()
    return names


def create_environment(folder, names=()):
    """Create an environment with these distributions and no others, and return its Python."""
    venv.create(folder, symlinks=True)
    site = Path(sysconfig.get_path("purelib", "venv", {"base": str(folder)}))
    for installed in map(distribution, names):
        for entry in {file.parts[0] for file in installed.files} - {"..", "__pycache__"}:
            (site / entry).symlink_to(installed.locate_file(entry))
    return folder / "bin/python"


def create_lab_environment(folder):
    """Create the environment, and return the words that run its glasslog."""
    return str(create_environment(folder, list_lab_distributions())), "-m", "glasslog_cli"
