"""Enables pytester, pytest's fixture for testing plugins."""

pytest_plugins = ["pytester"]
