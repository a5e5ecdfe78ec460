"""Byzantine fault-tolerant consensus: the Simplex protocol, by the rules of specs/consensus.md."""
