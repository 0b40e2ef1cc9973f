import pytest

from fedjob_workloads._tables.offering import profiles, profiling


@pytest.fixture(autouse=True)
def reads_in_this_process(monkeypatch):
    """Save the start of an interpreter; one test runs the child."""
    monkeypatch.setattr(profiles, "_in_child", lambda asked: profiling.profiles_json(profiles.QUERIES.dump_json(asked)))
