"""Run the ``glasslog`` command as ``python -m glasslog_lab``, its original entry point."""

from glasslog_cli.__main__ import main

if __name__ == "__main__":
    main()
