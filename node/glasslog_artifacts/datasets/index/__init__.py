"""Sort a dataset's record keys, hash their Merkle trees, and store them in the index file that proofs come from."""
