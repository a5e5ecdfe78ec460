"""The ``node`` commands, which run and repair a node."""
