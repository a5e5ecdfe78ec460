"""The ``dataset`` commands: proofs about records and texts, and estimates of overlap."""
