"""The ``network`` commands, which bootstrap and reconfigure a network."""
