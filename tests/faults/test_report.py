"""Statistics of fault runs and recovery times."""

import json

import pytest

from tests.faults.recovery import GOALS, percentile, rows
from tests.faults.report import Collector, FaultRun, as_property


class Report:
    """A stand-in for pytest's report of a test phase."""

    def __init__(self, *runs, when="call", failed=False, nodeid="tests/faults/test_something.py::test_it"):
        self.nodeid = nodeid
        self.user_properties = [as_property(run) for run in runs]
        self.when = when
        self.failed = failed


def a_run(**fields):
    values = {"fault_class": "client killed", "happened": True, "lost": 0, "repeated": 0, "violations": 0}
    values |= {"more_writes": 0}
    return FaultRun(**{**values, **fields})


def counted(tmp_path, *reports):
    collector = Collector(tmp_path / "report.json")
    for report in reports:
        collector.pytest_runtest_logreport(report)
    collector.pytest_sessionfinish()
    return json.loads((tmp_path / "report.json").read_text())["local"]


def test_runs_are_summed_by_class(tmp_path):
    summary = counted(
        tmp_path,
        Report(a_run()),
        Report(a_run(lost=1, violations=2)),
        Report(a_run(fault_class="operator killed", repeated=3)),
    )
    counts = ("runs", "notReached", "lost", "repeated", "violations")
    sums = {kind: [found[name] for name in counts] for kind, found in summary["classes"].items()}
    assert sums == {"client killed": [2, 0, 1, 0, 2], "operator killed": [1, 0, 0, 3, 0]}


def test_the_largest_differences_in_writes_are_kept(tmp_path):
    summary = counted(tmp_path, Report(a_run(more_writes=4)), Report(a_run(more_writes=-3)), Report(a_run()))
    found = summary["classes"]["client killed"]
    assert (found["mostWritesMore"], found["mostWritesFewer"]) == (4, 3)


def test_a_run_whose_fault_did_not_trigger_is_not_counted(tmp_path):
    summary = counted(tmp_path, Report(a_run(happened=False)))
    assert summary["classes"]["client killed"]["runs"] == 0
    assert summary["classes"]["client killed"]["notReached"] == 1


def test_a_test_that_fails_anywhere_is_counted_and_its_run_only_once(tmp_path):
    summary = counted(
        tmp_path, Report(a_run(), when="setup"), Report(a_run(), failed=True), Report(a_run(), when="teardown")
    )
    assert summary["failedTests"] == 1
    assert summary["classes"]["client killed"]["runs"] == 1


def test_platforms_are_counted_separately_and_those_not_run_are_kept(tmp_path):
    file = tmp_path / "report.json"
    file.write_text(json.dumps({"e2e": {"failedTests": 0, "classes": {}}}))
    here, there = Report(a_run()), Report(a_run(where="api"), failed=True, nodeid="tests/faults/api/test_x.py::test_it")
    assert counted(tmp_path, here, there)["failedTests"] == 0
    summary = json.loads(file.read_text())
    assert sorted(summary) == ["api", "e2e", "local"]
    assert summary["api"]["failedTests"] == 1


@pytest.mark.parametrize(
    ("count", "share", "expected"), [(1, 0.5, 1), (2, 0.5, 1), (20, 0.5, 10), (20, 0.95, 19), (100, 0.95, 95)]
)
def test_percentiles_use_the_nearest_rank(count, share, expected):
    assert percentile([float(number) for number in range(count, 0, -1)], share) == expected


def test_the_recovery_report_has_each_goal():
    summary = rows({name: [1.0, 2.0, 3.0] for name in GOALS}, GOALS)
    assert [row["goalSeconds"] for row in summary.values()] == list(GOALS.values())
    assert {(row["times"], row["p50Seconds"], row["p95Seconds"]) for row in summary.values()} == {(3, 2.0, 3.0)}
