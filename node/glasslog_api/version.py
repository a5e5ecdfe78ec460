"""The value of ``glasslog.__version__``."""

from __future__ import annotations

from glasslog_host.install_command_hints import read_version

__version__ = read_version()
