"""Shared test configuration. No test depends on the speed of the machine."""

from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

ANY_MACHINE = "any machine"

settings.register_profile(ANY_MACHINE, settings(), deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile(ANY_MACHINE)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options shared by all fault suites."""
    help_ = "write counts of fault runs by class as JSON"
    group = parser.getgroup("faults")
    group.addoption("--faults-report", type=Path, metavar="PATH", help=help_)
    group.addoption("--subset", action="store_true", help="inject faults at only a sample of the points")


def pytest_configure(config: pytest.Config) -> None:
    """Register the fault run collector in the controlling process."""
    path = config.getoption("--faults-report")
    if path is not None and not hasattr(config, "workerinput"):
        from tests.faults.report import Collector  # noqa: PLC0415 - needs the programs, which few tests do

        config.pluginmanager.register(Collector(path), "faults-report")
