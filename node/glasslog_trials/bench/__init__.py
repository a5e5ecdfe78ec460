"""Benchmarks that measure real processes from outside, including loopback networking and disks."""
