"""The optional native (Rust) extension that digests datasets faster, with identical results (datasets.md).

It is internal to glasslog, which detects it in ``glasslog_host.native_extension``. The modules here are typed
wrappers of the Rust functions. All functions release the GIL and are thread-safe.
"""

from glasslog_kernel.boundary import KernelError

# Increase this, here and in glasslog_host/native_extension.py, when a function's inputs or outputs change.
INTERFACE = 5

__all__ = ["INTERFACE", "KernelError"]
