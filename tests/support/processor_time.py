"""``--processor-time N``: list the test files that use the most processor time, with the processes that they wait for.

On a busy machine, durations mostly show who else was running.
"""

import os
from collections import Counter

import pytest


def seconds_used():
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


class ProcessorTime:
    def __init__(self, shown_files):
        self._shown_files = shown_files
        self._by_file = Counter()
        self._last_reading = 0.0

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self):
        self._last_reading = seconds_used()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self):
        report = yield
        reading = seconds_used()
        report.processor_seconds = reading - self._last_reading  # xdist passes it to the controlling process
        self._last_reading = reading
        return report

    def pytest_runtest_logreport(self, report):
        self._by_file[report.fspath] += getattr(report, "processor_seconds", 0)

    def pytest_terminal_summary(self, terminalreporter):
        terminalreporter.section(f"processor time: {self._by_file.total():.0f} s")
        for file, seconds in self._by_file.most_common(self._shown_files):
            terminalreporter.write_line(f"{seconds:8.1f} s  {file}")
