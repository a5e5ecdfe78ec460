"""`glasslog demo`: labs train and publish models on a local network, and six tampering attempts are detected."""
