"""Store keys in files or PKCS#11 tokens, and sign membership requests and approvals with them."""
