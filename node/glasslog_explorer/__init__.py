"""The explorer: a web page that verifies a log in the browser, and the search index that is served with it."""
