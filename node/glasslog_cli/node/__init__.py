"""Commands that operate a node or talk to one."""
