"""The ``demo`` command, which runs a network and its users on one machine."""
