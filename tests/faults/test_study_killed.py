"""Each program is killed during the survey of tables and during Newton's steps."""

import pytest

from tests.support.cohorts import cohort, study, write_table
from tests.support.faults.local import Job, LiveJob
from tests.support.faults.points import Fault

CALLS = {
    ("fedjob", "call"): 24,
    ("fedjob", "status write"): 10,
    ("aggregator", "open"): 4,
    ("aggregator", "fold"): 6,
    ("aggregator", "rename"): 10,
    ("client-1", "survey"): 2,
    ("client-0", "upload"): 4,
}


def results(root, job, *faults):
    live = LiveJob(root, job, faults)
    try:
        assert live.finish() == 0, live.output
        assert live.happened() == len(faults)
        return [(record.digest, record.survey, record.fit, record.sums) for record in live.folder.rounds()]
    finally:
        live.stop()


@pytest.fixture(scope="module")
def baseline(tmp_path_factory):
    folder, south = tmp_path_factory.mktemp("study"), cohort(1)
    south["ward"] = ["west"] * 3 + ["east", "main", "main"] * 49  # a rare value, so that a second question follows
    job = Job(name="study", spec=study(folder, {"north": cohort(0), "south": south})["spec"])
    return job, results(folder / "baseline", job)


@pytest.mark.matrix
@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize(
    ("program", "point", "nth"), [(*place, nth) for place, count in CALLS.items() for nth in range(1, count + 1)]
)
def test_a_study_ends_with_the_same_survey_estimates_and_digest(baseline, tmp_path, program, point, when, nth):
    job, expected = baseline
    assert results(tmp_path, job, Fault(program=program, point=point, when=when, nth=nth)) == expected


def test_a_table_that_changes_during_the_fit_gives_no_estimates(tmp_path):
    job = Job(name="study", spec=study(tmp_path, {"north": cohort(0)})["spec"])
    fault = Fault(program="fedjob", point="call", when="after", nth=14)
    live = LiveJob(tmp_path, job, (fault,), lambda _: write_table(tmp_path / "north.csv", cohort(0, 200)))
    try:
        assert live.finish() == 1, live.output
    finally:
        live.stop()
    assert "the sites have 160 rows, but had 120 in the data check" in live.folder.status().message
