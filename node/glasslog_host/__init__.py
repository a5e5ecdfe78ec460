"""Operating system helpers shared by all glasslog packages: errors, files, keys, HTTP and processes."""
