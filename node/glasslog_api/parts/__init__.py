"""The modules through which the core's commands use runs, fingerprints and model cards (architecture.md)."""
