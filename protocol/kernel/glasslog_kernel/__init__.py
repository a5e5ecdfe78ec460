"""Native code with which glasslog measures data sets faster, to the same bytes (specs/datasets.md).

glasslog finds it by ``glasslog_lab.datasets.kernel``, and nothing else should rely on it. Each module here gives types
to the functions of the Rust module of its name. All let go of the GIL, and may run in many threads at once.
"""

from glasslog_kernel.boundary import KernelError

# Raised with every change of what a function takes or makes, here and in glasslog_lab/datasets/kernel.py.
INTERFACE = 4

__all__ = ["INTERFACE", "KernelError"]
