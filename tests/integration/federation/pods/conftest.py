import pytest

from tests.integration.federation.pods.jobs import KINDS, PODS, PROCESSES, federation, job, outcome
from tests.support.shared_results import once_per_run


@pytest.fixture(scope="session")
def in_processes(tmp_path_factory):
    """The outcome of each kind of job at sites without pods, with nothing disturbed."""

    def compute(folder):
        with federation(folder, PROCESSES) as heart:
            return {kind: outcome(heart, heart.approved(job(kind, kind, group={}))) for kind in KINDS}

    return once_per_run(tmp_path_factory, "jobs of site pods in processes", compute)


@pytest.fixture(scope="module")
def heart(tmp_path_factory):
    """A federation with pods at north and south, and a process at east."""
    with federation(tmp_path_factory.mktemp("heart"), PODS) as consortium:
        yield consortium
