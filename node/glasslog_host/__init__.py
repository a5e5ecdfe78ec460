"""Operating system helpers shared by all glasslog packages: errors, files, keys, HTTP and processes."""

from typing import TYPE_CHECKING

from glasslog.lazy_exports import export_lazily

# This keeps the old paths of this package's modules working (glasslog/_moved_modules.py).
if not TYPE_CHECKING:
    __getattr__ = export_lazily(__name__, {})
