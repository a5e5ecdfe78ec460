"""The ``glasslog`` command line. Commands parse their arguments, call the Python API and print the result."""
