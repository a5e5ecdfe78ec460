"""The HTTP client that all packages share, with its proxies, certificate authorities and limits."""
