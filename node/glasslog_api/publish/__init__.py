"""``glasslog.publish``: find a model's lineage, plan its attestations, submit them and write the proof file."""
