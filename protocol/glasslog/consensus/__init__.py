"""Byzantine fault-tolerant consensus: the Simplex protocol, by the rules of specs/protocol/consensus.md."""
