"""Find a dataset's files, detect their formats, and split each into chunks of records."""
