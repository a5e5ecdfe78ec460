"""Statistical tests for distillation and dataset overlap, repeatable from files alone.

Each test produces a finding, graded by its strength, with a bound on its false-positive rate. Its inputs were committed
in the log before the suspect existed. ``glasslog_lab`` takes the measurements; this package evaluates them.
"""
