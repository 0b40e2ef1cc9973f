import pytest

from fedjob_workloads._tables.cohort import changes, program
from fedjob_workloads._tables.offering import profiles, profiling


@pytest.fixture(autouse=True)
def _in_this_process(request, monkeypatch):
    """Save the start of a child process for each reading."""
    if not request.node.get_closest_marker("cold"):
        monkeypatch.setattr(changes, "_run_child", program.outcome_json)
        monkeypatch.setattr(
            profiles, "_in_child", lambda each: profiling.profiles_json(profiles.QUERIES.dump_json(each))
        )
