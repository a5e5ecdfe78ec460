"""The long-distance benchmark: real nodes in network namespaces, with delay, loss and limited bandwidth."""
