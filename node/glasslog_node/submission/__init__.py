"""The path of a submission: parsing, validation, spooling and batching into signed blocks."""
