"""The explorer: a web page that verifies a log in the browser."""
