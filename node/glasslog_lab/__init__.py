"""Publisher-side tools: hash models and datasets, record training runs, detect reuse, submit attestations."""
