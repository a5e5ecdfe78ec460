"""Find glasslog's folder among the user's configuration, state, data or caches.

platformdirs (4.17) would lose what users have stored. On Windows it ignores the XDG variables: its ``Windows``
class does not read them, and its ``Unix`` class takes a path with a drive letter for a relative one. A recorded
training run also needs the cache, and can import no library from glasslog's environment but blake3.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path


def find_user_folder(variable: str, default: str, on_windows: str = "") -> Path | None:
    """Return glasslog's folder under an XDG variable, a Windows one or a default; None without a home folder.

    Relative paths are ignored: they lead into the working directory, which may be a repository or a download.
    """
    folders = (
        os.environ.get(variable, ""),
        os.environ.get(on_windows, "") if os.name == "nt" else "",
        os.path.expanduser(default),  # noqa: PTH111 - Path.expanduser raises if there is no home folder
    )
    return next((Path(folder, "glasslog") for folder in folders if Path(folder).is_absolute()), None)


def find_config_folder() -> Path | None:
    """Return the folder of the user's contexts; None if the user has no home folder."""
    return find_user_folder("XDG_CONFIG_HOME", "~/.config", "APPDATA")


def find_cache_folder() -> Path | None:
    """Return glasslog's folder among the user's caches, as ``find_user_folder`` does."""
    return find_user_folder("XDG_CACHE_HOME", "~/Library/Caches" if sys.platform == "darwin" else "~/.cache")
