"""Operating system helpers shared by all glasslog packages: errors, files, keys, HTTP and processes."""

from glasslog._moved_modules import keep_old_paths

keep_old_paths()
