"""Process submissions: parse and validate them, queue them on disk (the spool) and batch them into signed blocks."""
