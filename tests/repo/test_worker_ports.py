"""Tests on different workers never choose the same port, also when a command chooses it for them."""

import subprocess
import sys

from glasslog_host import free_ports


def test_a_started_process_chooses_among_the_ports_of_its_worker():
    program = "from glasslog_host.free_ports import find_free_ports; print(*find_free_ports(20))"
    chosen = [int(port) for port in subprocess.check_output([sys.executable, "-c", program]).split()]
    assert len(chosen) == 20
    assert set(chosen) <= set(free_ports.PORTS)
