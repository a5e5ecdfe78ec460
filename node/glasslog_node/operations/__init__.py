"""Tasks of running a node: bootstrap, pre-start checks, health, telemetry, reconfiguration and the explorer."""
