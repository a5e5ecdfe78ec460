"""Run the Python adapter with one module changed in memory. The first arguments are the module, old and new code."""

import sys
from importlib.machinery import SourceFileLoader

from python_adapter import answer

module, old, new, *arguments = sys.argv[1:]
get_original_code = SourceFileLoader.get_code


def get_code(loader, name):
    if name != module:
        return get_original_code(loader, name)
    return compile(loader.get_source(name).replace(old, new), loader.path, "exec")


SourceFileLoader.get_code = get_code
answer(*arguments)
