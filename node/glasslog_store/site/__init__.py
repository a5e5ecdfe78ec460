"""Build the files that a mirror serves beside the log: the search index, the explorer page and the trust policy."""
