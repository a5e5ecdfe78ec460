"""`glasslog demo`: a lab trains and logs a model on a local network, and six tampering attempts are detected."""
