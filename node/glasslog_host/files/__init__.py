"""Read and write files safely, with size limits, atomic replacement, and the right owner and permissions."""
