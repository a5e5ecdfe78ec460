"""Commands that add an extra or a package to the running installation (specs/start/install.md).

The name ``glasslog`` on a package index is not this project's, so no command here asks an index for it. glasslog is
named by the wheel, git URL or directory that it was installed from, as recorded in ``direct_url.json`` (PEP 610).
Where that source is unknown or gone, the command names the extra's own requirements.

An installation that cannot be changed, such as a container image, supplies its own advice in ``GLASSLOG_INSTALL_HINT``.
"""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import join_words, quote_word
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from importlib.metadata import Distribution


NAME = "glasslog"
_EXTRAS = re.compile(r"\[([\w, -]+)\]")
# Top-level modules of third-party packages by the extra that provides them; and those that no extra provides.
_EXTRA_OF = {
    **dict.fromkeys(("fsspec", "gguf", "huggingface_hub", "tenacity", "yaml", "numpy", "warcio"), "lab"),
    **dict.fromkeys(("pathspec", "threadpoolctl"), "lab"),
    "pyarrow": "parquet",
    "s3fs": "s3",
    "pkcs11": "pkcs11",
    "distributed": "cluster",
}
_TRIAL_MODULES = ("glasslog_trials", "glasslog_cli.demo", "glasslog_cli.bench", "glasslog_cli.network.testnet")
_LAB_MODULES = (
    "glasslog_artifacts",
    "glasslog_lab",
    "glasslog_api",
    "glasslog_cli.publish",
    "glasslog_cli.investigate",
)
_FRAMEWORKS = frozenset({"jax", "lightning", "optax", "peft", "safetensors", "tokenizers", "torch", "transformers"})


def read_version() -> str:
    """Return the installed version of glasslog, or "not installed" when it runs from a source folder."""
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version(NAME)
    except PackageNotFoundError:
        return "not installed"


def advise_import(error: ModuleNotFoundError) -> str:
    """Return the install command for a module that failed to import, including related packages needed next."""
    from traceback import walk_tb

    module = (error.name or "").partition(".")[0]
    if module in _FRAMEWORKS:
        return advise_packages(module)
    importers = {str(frame.f_globals.get("__name__")) for frame, _ in walk_tb(error.__traceback__)}
    if any(name.startswith(_TRIAL_MODULES) for name in importers):  # these need several extras
        return advise_extra("all")
    is_lab = any(name.startswith(_LAB_MODULES) for name in importers)
    return advise_extra(_EXTRA_OF.get(module, "lab" if is_lab and module == "httpx" else "all"))


def advise_extra(*extras: str) -> str:
    """Return the command that adds extras, such as ``lab``, with the installer that installed glasslog."""
    if (installed := _find_installed()) is None:  # a source tree on PYTHONPATH
        return f"in glasslog's source tree: {format_install_command('.[' + ','.join(extras) + ']')}"
    source = _read_source(installed)
    if source is None:
        return advise_packages(*_list_requirements(installed, extras))
    if _is_editable(installed):
        return format_install_command("--editable", f"{_to_path(source)}[{','.join(extras)}]")
    if (command := _reinstall_uv_tool(source, extras, ())) is not None:
        return command
    if (pipx := _read_pipx()) is not None and not pipx.get("suffix"):
        before = _EXTRAS.search(pipx.get("package_or_url") or "")
        kept = before[1].replace(" ", "").split(",") if before else []
        return join_words(["pipx", "install", "--force", _name_glasslog(source, [*kept, *extras])])
    return format_install_command(_name_glasslog(source, extras))


def advise_packages(*packages: str) -> str:
    """Return the command that adds third-party packages, such as ``torch``, to glasslog's environment."""
    if _read_pipx() is not None:
        return join_words(["pipx", "inject", Path(sys.prefix).name, *packages])
    installed = _find_installed()
    source = None if installed is None or _is_editable(installed) else _read_source(installed)
    return (source and _reinstall_uv_tool(source, (), packages)) or format_install_command(*packages)


def format_install_command(*arguments: str) -> str:
    """Return ``pip install ARGUMENTS`` for glasslog's environment, in the spelling of its installer."""
    if hint := os.environ.get("GLASSLOG_INSTALL_HINT"):
        return hint.replace("{}", quote_word(" ".join(arguments)))
    installed = _find_installed()
    if _read_pipx() is not None:
        installer = ["pipx", "runpip", Path(sys.prefix).name, "install"]
    elif installed is not None and (installed.read_text("INSTALLER") or "").strip() == "uv":
        installer = ["uv", "pip", "install", "--python", sys.executable]  # uv's environments have no pip
    else:
        installer = [sys.executable, "-m", "pip", "install"]
    return join_words([*installer, *arguments])


def _reinstall_uv_tool(source: str, extras: Sequence[str], packages: Sequence[str]) -> str | None:
    """Return a ``uv tool install`` command that repeats all installed packages, because uv removes the rest.

    None outside a uv tool, and where uv's receipt has a requirement that is more than a name and a version.
    """
    import tomllib

    try:
        tool = tomllib.loads(Path(sys.prefix, "uv-receipt.toml").read_text(encoding="utf-8"))["tool"]
        requirements: dict[str, dict[str, Any]] = {entry["name"]: entry for entry in tool["requirements"]}
        own = requirements.pop(NAME)
    except OSError, ValueError, KeyError, TypeError:
        return None
    if any(entry.keys() - {"name", "specifier"} for entry in requirements.values()):
        return None
    others = [*(name + entry.get("specifier", "") for name, entry in requirements.items()), *packages]
    words = [word for other in others for word in ("--with", other)]
    return join_words(["uv", "tool", "install", _name_glasslog(source, [*own.get("extras", ()), *extras]), *words])


def _name_glasslog(source: str, extras: Iterable[str]) -> str:
    listed = ",".join(dict.fromkeys(extras))
    return f"{NAME}[{listed}] @ {source}" if listed else f"{NAME} @ {source}"


def _find_installed() -> Distribution | None:
    from importlib.metadata import PackageNotFoundError, distribution

    try:
        return distribution(NAME)
    except PackageNotFoundError:
        return None


def _read_json(text: str | None) -> dict[str, Any]:
    try:
        value: dict[str, Any] = dict(json.loads(text or "{}"))
    except ValueError, TypeError:
        return {}
    return value


def _read_pipx() -> dict[str, Any] | None:
    """Return what pipx recorded about this environment's main package; None outside pipx."""
    try:
        text = Path(sys.prefix, "pipx_metadata.json").read_text(encoding="utf-8")
    except OSError, ValueError:
        return None
    return _read_json(text).get("main_package") or {}


def _is_editable(installed: Distribution) -> bool:
    return bool(_read_json(installed.read_text("direct_url.json")).get("dir_info", {}).get("editable"))


def _read_source(installed: Distribution) -> str | None:
    """Return the URL that installs this same glasslog again; None if none was recorded or its path is gone."""
    recorded = _read_json(installed.read_text("direct_url.json"))
    url: str | None = recorded.get("url")
    if url is None or (url.startswith("file:") and not _to_path(url).exists()):
        return None
    if vcs := recorded.get("vcs_info"):
        url = re.sub("^file:///", "file://localhost/", url)  # pip 23 refuses a git URL without a host
        url = f"{vcs['vcs']}+{url}@{vcs['commit_id']}"  # the commit, so that adding an extra is no upgrade
    return f"{url}#subdirectory={recorded['subdirectory']}" if "subdirectory" in recorded else url


def _to_path(url: str) -> Path:
    from urllib.parse import urlsplit
    from urllib.request import url2pathname

    return Path(url2pathname(urlsplit(url).path))


def _list_requirements(installed: Distribution, extras: Iterable[str]) -> list[str]:
    """Return what extras require. The build backend has already expanded ``all`` into third-party packages."""
    markers = {f"extra == {quote}{extra}{quote}" for extra in extras for quote in "'\""}
    lines = (line.partition(";") for line in installed.requires or ())
    return list(dict.fromkeys(requirement.strip() for requirement, _, marker in lines if marker.strip() in markers))


def lacks_package(name: str, package: str) -> OperatingError:
    """Return the error for a file format that needs an optional package."""
    return OperatingError("EXTRA-01", f"{quote(name)} needs the Python package {package}", advise_packages(package))
