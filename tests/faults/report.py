"""Counts of fault runs by class: collected from the tests, written as JSON."""

import json
from collections import Counter
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest

from tests.faults.evidence import Evidence
from tests.faults.oracles import lost_rounds, repeated_work

PROPERTY = "fault run"
"""Name of the property that passes a run from a test to the collector."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FaultRun:
    """The checked result of one fault run."""

    fault_class: str
    where: str = "local"
    """The platform: ``local``, ``api`` or ``e2e``."""
    happened: bool
    """Whether the fault happened at all; there may be fewer calls than in another run."""
    lost: int
    """Rounds that were reported as committed but are missing."""
    repeated: int
    """Rounds that were committed again, and trainings by clients that had trained already."""
    violations: int
    """Violations reported by the oracles."""
    more_writes: int
    """Writes beyond those of the undisturbed run; negative where there were fewer."""


def count(
    test: pytest.Item,
    fault_class: str,
    before: Evidence,
    after: Evidence,
    problems: list[str],
    *,
    happened: bool = True,
    where: str = "local",
) -> None:
    """Pass a run to the collector."""
    run = FaultRun(
        fault_class=fault_class,
        where=where,
        happened=happened,
        lost=lost_rounds(after),
        repeated=repeated_work(after),
        violations=len(problems),
        more_writes=after.writes - before.writes,
    )
    test.user_properties.append(as_property(run))


def require_fault(happened: bool, *, may_miss: bool) -> None:
    """End a test whose fault never happened: skip it if timing decides on that, and fail it otherwise."""
    if not happened:
        (pytest.skip if may_miss else pytest.fail)("not reached: the job ended before the call that gets the fault")


class Collector:
    """A pytest plugin that collects fault runs from all workers.

    Args:
        path: Output file. Existing counts for other platforms are kept.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._runs: list[FaultRun] = []
        self._failed: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Record the result of a test phase."""
        self._failed[_platform(report.nodeid)] += report.failed
        if report.when == "call":
            self._runs += [FaultRun(**value) for name, value in report.user_properties if name == PROPERTY]

    def pytest_sessionfinish(self) -> None:
        """Write the counts."""
        document = json.loads(self._path.read_bytes()) if self._path.exists() else {}
        for where in {run.where for run in self._runs}:
            runs = [run for run in self._runs if run.where == where]
            document[where] = {"failedTests": self._failed[where], "classes": _summary(runs)}
        self._path.write_text(json.dumps(document, indent=1, sort_keys=True) + "\n", encoding="utf-8")


def _platform(test: str) -> str:
    """Return a test's platform, based on its folder."""
    return next((platform for platform in ("api", "e2e") if f"/{platform}/" in test), "local")


def as_property(run: FaultRun) -> tuple[str, dict[str, object]]:
    """Serialize a run so that pytest can pass it between processes."""
    return PROPERTY, asdict(run)


def _summary(runs: list[FaultRun]) -> dict[str, dict[str, int]]:
    """Sum the runs by class, excluding those whose fault never triggered."""
    classes = sorted({run.fault_class for run in runs})
    return {name: _sums([run for run in runs if run.fault_class == name]) for name in classes}


def _sums(runs: list[FaultRun]) -> dict[str, int]:
    return {
        "runs": sum(run.happened for run in runs),
        "notReached": sum(not run.happened for run in runs),
        "lost": sum(run.lost for run in runs),
        "repeated": sum(run.repeated for run in runs),
        "violations": sum(run.violations for run in runs),
        "mostWritesMore": max(run.more_writes for run in runs),
        "mostWritesFewer": max(-run.more_writes for run in runs),
    }
