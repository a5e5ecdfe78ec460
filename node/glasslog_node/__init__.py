"""The node server: runs the pure consensus protocol on trio, with storage, networking and an HTTP API."""
