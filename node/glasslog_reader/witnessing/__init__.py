"""Submit a log's checkpoints to public witnesses, and store their cosignatures (specs/protocol/witnessing.md)."""
