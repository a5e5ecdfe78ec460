"""Create a publisher, check its record in the verified log, and change its keys and sponsor (PB16)."""
