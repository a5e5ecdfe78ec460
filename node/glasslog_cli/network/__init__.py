"""Commands that bootstrap and reconfigure a network."""
