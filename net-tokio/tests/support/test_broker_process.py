"""Tests the reservation of ports. Each test takes so many that unreserved ones would collide."""

import subprocess
import sys
import unittest
from pathlib import Path

from broker_process import free_port

COUNT = 400


class FreePort(unittest.TestCase):
    def test_one_process_gets_no_port_twice(self) -> None:
        self.assertEqual(len({free_port() for _ in range(COUNT)}), COUNT)

    def test_another_process_gets_other_ports(self) -> None:
        own = {free_port() for _ in range(COUNT)}
        script = f"from broker_process import free_port; print(*(free_port() for _ in range({COUNT})))"
        output = subprocess.check_output([sys.executable, "-B", "-c", script], cwd=Path(__file__).parent)
        self.assertEqual(own & {int(port) for port in output.split()}, set())


if __name__ == "__main__":
    unittest.main()
