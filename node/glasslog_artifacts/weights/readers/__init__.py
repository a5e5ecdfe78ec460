"""Locate the tensors in each weight file format, without executing anything in the file."""
