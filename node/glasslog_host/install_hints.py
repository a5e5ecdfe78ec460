"""The command that adds missing packages to the running installation (specs/start/install.md).

The name ``glasslog`` on a package index is not this project's, so the command names an extra's own requirements.
An installation that cannot be changed, such as a container image, supplies its own advice in ``GLASSLOG_INSTALL_HINT``.
"""

from __future__ import annotations

import os
import sys
lazy from importlib import metadata

from glasslog_host.errors import OperatingError
from glasslog_host.shell_commands import join_words, quote_word
from glasslog_host.text_files import quote
from glasslog_host.version import NAME

# Top-level modules of third-party packages, by the extra that provides them.
_EXTRA_OF = {
    **dict.fromkeys(("fsspec", "gguf", "huggingface_hub", "numpy", "pathspec"), "lab"),
    **dict.fromkeys(("threadpoolctl", "warcio", "yaml"), "lab"),
    "pyarrow": "parquet",
    "s3fs": "s3",
    **dict.fromkeys(("securesystemslib", "sigstore"), "signing"),
    "pkcs11": "pkcs11",
    "distributed": "cluster",
}
_IN_NO_EXTRA = frozenset({"jax", "lightning", "optax", "peft", "safetensors", "tokenizers", "torch", "transformers"})


def advise_import(error: ModuleNotFoundError) -> str:
    """Return the install command for a module that failed to import, with the other packages of its extra."""
    module = (error.name or "").partition(".")[0]
    if module in _IN_NO_EXTRA:
        return advise_packages(module)
    return advise_extra(_EXTRA_OF.get(module, "all"))


def advise_extra(extra: str) -> str:
    """Return the command that adds the packages of an extra, such as ``lab``."""
    try:
        lines = metadata.requires(NAME) or []
    except metadata.PackageNotFoundError:
        return f"install glasslog with the extra {extra}"

    # The build has already expanded `all` into third-party packages.
    parts = (line.partition(";") for line in lines)
    return advise_packages(*(package for package, _, marker in parts if marker.strip() == f"extra == '{extra}'"))


def advise_packages(*arguments: str) -> str:
    """Return ``pip install`` of these packages, such as ``torch``, for glasslog's environment."""
    if hint := os.environ.get("GLASSLOG_INSTALL_HINT"):
        return hint.replace("{}", quote_word(" ".join(arguments)))
    installers = [(each.read_text("INSTALLER") or "").strip() for each in metadata.distributions(name=NAME)]
    if "uv" in installers:
        return join_words(["uv", "pip", "install", "--python", sys.executable, *arguments])  # it installs no pip
    return join_words([sys.executable, "-m", "pip", "install", *arguments])


def lacks_package(name: str, package: str) -> OperatingError:
    """Return the error for a file format that needs an optional package."""
    return OperatingError("EXTRA-01", f"{quote(name)} needs the Python package {package}", advise_packages(package))
