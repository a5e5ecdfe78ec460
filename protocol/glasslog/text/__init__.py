"""Format, quote and clean up text that people read or paste."""
