"""Keep every process that a test starts to the ports of its pytest worker. conftest.py puts this file on PYTHONPATH.

`glasslog init`, `testnet` and `demo` choose ports that look free, and another worker may have just chosen the same.
Nothing of glasslog is imported here, because some tests check what a command imports.
"""

import os
import sys


class PortRestriction:
    """An import hook that narrows the range of ports when a command loads the module that chooses them."""

    def find_spec(self, name, path, target=None):
        if name != "glasslog_host.free_ports" or "TEST_WORKER_PORTS" not in os.environ:
            return None
        from importlib.machinery import PathFinder

        spec = PathFinder.find_spec(name, path)
        load = spec.loader.exec_module

        def load_and_restrict(module):
            load(module)
            start, stop = os.environ["TEST_WORKER_PORTS"].split()
            module.PORTS = range(int(start), int(stop))

        spec.loader.exec_module = load_and_restrict
        return spec


sys.meta_path.insert(0, PortRestriction())
