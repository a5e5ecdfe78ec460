"""Summarise one model for a reader: its lineage, the results of the custody rules, and missing information."""
