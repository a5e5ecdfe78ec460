"""The value of ``glasslog.__version__``."""

from __future__ import annotations

from glasslog_host.version import read_version

__version__ = read_version()
