"""Prepare every Python process that a test starts. conftest.py puts this file on PYTHONPATH.

The process keeps to the ports of its pytest worker: `glasslog init`, `testnet` and `demo` choose ports that look free,
and another worker may have just chosen the same. If the test uses the fork server, that runs the process's command.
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

if "TEST_FORK_SERVER" in os.environ:
    from fork_client import run_in_fork

    run_in_fork()
