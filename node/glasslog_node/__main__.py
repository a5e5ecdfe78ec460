"""Run the ``glasslog`` command as ``python -m glasslog_node``, its original spelling."""

from glasslog_cli.__main__ import main

if __name__ == "__main__":
    main()
