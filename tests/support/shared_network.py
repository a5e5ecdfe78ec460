"""A pytest plugin with one running testnet for all tests that neither kill nor reconfigure nodes."""
