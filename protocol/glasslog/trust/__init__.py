"""Decide whether a reader trusts a checkpoint: trust policies, witnesses, and proofs that are verified with them."""
