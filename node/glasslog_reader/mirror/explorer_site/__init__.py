"""The explorer of a mirror: write its files (``update``), and check them (``check``).

The code of mirrors uses the explorer only through these names.
"""

from glasslog_explorer.page import read_copies
from glasslog_host.files.page_settings import Copy
from glasslog_reader.mirror.explorer_site.check import CheckedSite, check_site
from glasslog_reader.mirror.explorer_site.update import Site, SiteOptions, choose_copies, update_site
from glasslog_store.site.mirror_site_builder import PAGE, POLICY

__all__ = [
    "PAGE",
    "POLICY",
    "CheckedSite",
    "Copy",
    "Site",
    "SiteOptions",
    "check_site",
    "choose_copies",
    "read_copies",
    "update_site",
]
