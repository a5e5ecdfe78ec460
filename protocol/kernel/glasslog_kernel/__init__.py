"""The optional native (Rust) extension that digests datasets and reads log entries faster, with identical results.

It is internal to glasslog, which detects it in ``glasslog_host.native_extension``. The modules here are typed
wrappers of the Rust functions. All functions release the GIL and are thread-safe.
"""

from glasslog_kernel.boundary import KernelError

# Increase this, here and in glasslog_host/native_extension.py, when a function's inputs or outputs change.
INTERFACE = 6

__all__ = ["INTERFACE", "KernelError"]
