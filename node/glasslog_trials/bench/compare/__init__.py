"""Every goal of speed beside its floor or peer, measured in turn in one run (specs/speed.md)."""
