"""The explorer: a page that verifies a log in its reader's browser, and what a copy of the log needs for it."""
