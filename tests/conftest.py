"""Shared test configuration. No test depends on the speed of the machine."""

import gc
import logging
import os
from collections.abc import Iterator
from contextlib import closing, nullcontext
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from threadpoolctl import threadpool_limits

from fedjob_protocol._runtime.system import HAS_FORK_SERVER
from tests.suites import COUNTS_VARIABLE, Recorder
from tests.support import sampling
from tests.support.forks.starts import Launcher, forking
from tests.support.processor_time import ProcessorTime

COLD_SUITES = ("install", "portable", "e2e")
"""These test programs as users start them."""
ANY_MACHINE = "any machine"
IS_THOROUGH = COUNTS_VARIABLE in os.environ
"""`make test-all` gives property tests their full number of examples."""

settings.register_profile(
    ANY_MACHINE,
    settings(),
    max_examples=100 if IS_THOROUGH else 25,
    derandomize=True,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile(ANY_MACHINE)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options of several suites."""
    parser.addoption("--cold", action="store_true", help="start every program in a new interpreter")
    parser.addoption("--processor-time", type=int, metavar="N", help="list the N files that use the most of it")
    help_ = "write counts of fault runs by class as JSON"
    parser.addoption("--faults-report", type=Path, metavar="PATH", help=help_)
    parser.addoption("--whole", action="store_true", help="run all cases of each matrix, instead of a sample")
    parser.addoption("--subset", action="store_true", help="has no effect, since a sample is the default")
    parser.addoption("--without-public-data", action="store_true", help="skip the tests that read public data sets")


def pytest_configure(config: pytest.Config) -> None:
    """Register the plugins."""
    config.pluginmanager.register(sampling, "sampling")
    if counts_file := os.environ.get(COUNTS_VARIABLE):
        config.pluginmanager.register(Recorder(counts_file), "test-all")
    if shown_files := config.getoption("--processor-time"):
        config.pluginmanager.register(ProcessorTime(shown_files), "processor-time")
    path = config.getoption("--faults-report")
    if path is not None and not hasattr(config, "workerinput"):
        from tests.faults.report import Collector  # noqa: PLC0415 - needs the programs, which few tests do

        config.pluginmanager.register(Collector(path), "faults-report")


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test on public data, if asked to."""
    if item.get_closest_marker("public") and item.config.getoption("--without-public-data"):
        pytest.skip("--without-public-data")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """Keep modules and collected tests from the garbage collector, which a client runs before each new trainer."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.fixture(scope="session", autouse=True)
def _launcher(request: pytest.FixtureRequest) -> Iterator[None]:
    """Fork our programs, also those that fixtures start."""
    is_wanted = HAS_FORK_SERVER and not request.config.getoption("--cold")
    with closing(Launcher()) as launcher, forking(launcher if is_wanted else None):
        if is_wanted:
            launcher.start()  # not within a test, which would count it among its children
        yield


@pytest.fixture(scope="session", autouse=True)
def _one_thread() -> Iterator[None]:
    """Limit BLAS in this process, as a client does. Its idle threads spin, and take the cores from other workers."""
    with threadpool_limits(1, user_api="blas"):
        yield


@pytest.fixture(autouse=True)
def _cold_starts(request: pytest.FixtureRequest) -> Iterator[None]:
    is_cold = request.node.get_closest_marker("cold") or request.path.parent.name in COLD_SUITES
    with forking(None) if is_cold else nullcontext():
        yield


@pytest.fixture(autouse=True)
def _no_identity() -> Iterator[None]:
    """Remove the identity of a client that was loaded in this process, which later programs would inherit."""
    yield
    for name in ("INDEX", "NAME", "GROUP"):
        os.environ.pop(f"FEDJOB_CLIENT_{name}", None)


@pytest.fixture(autouse=True)
def _no_log_of_a_command() -> Iterator[None]:
    """Remove the handler of a command that ran in this process. Its stream is closed, so later tests would fail."""
    root = logging.getLogger()
    handlers, level = list(root.handlers), root.level
    yield
    for handler in list(root.handlers):
        if type(handler) is logging.StreamHandler and handler not in handlers:
            root.removeHandler(handler)
            root.setLevel(level)
