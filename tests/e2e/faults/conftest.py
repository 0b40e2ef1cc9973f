"""A kind cluster with two workers, and fixtures that check runs on it."""

from collections.abc import Callable, Iterator

import pytest

from tests.e2e.conftest import kind_cluster
from tests.e2e.faults.nodes import Nodes
from tests.e2e.faults.run import Run, running
from tests.e2e.installation import Installation
from tests.faults.allowances import Allowance
from tests.faults.evidence import Evidence
from tests.faults.oracles import violations
from tests.faults.report import count
from tests.support.kubectl import Kubectl

OWN_CLUSTER = "fedjob-faults"
WORKERS = 2
UNCOUNTED = "O5 few writes"
"""Writes are not counted for an in-cluster operator; the API server fault runs cover them."""

Judge = Callable[[str, Run], None]


@pytest.fixture(scope="session")
def cluster() -> Iterator[str]:
    """Name of the cluster."""
    with kind_cluster(OWN_CLUSTER, workers=WORKERS) as name:
        workers = Nodes(Kubectl()).workers()
        if len(workers) < WORKERS:
            pytest.fail(f"fault runs on a cluster need {WORKERS} worker nodes; {name} has {len(workers)}")
        yield name


@pytest.fixture
def nodes(kubectl: Kubectl) -> Iterator[Nodes]:
    """The cluster's nodes, restored to ready and schedulable after the test."""
    nodes = Nodes(kubectl)
    yield nodes
    for node in nodes.workers():
        if not nodes.is_ready(node):
            nodes.start(node)
        nodes.uncordon(node)


@pytest.fixture(scope="session")
def undisturbed(installation: Installation) -> Evidence:
    """The job's run without a fault."""
    with running(installation.kubectl, "undisturbed") as run:
        run.until_complete()
        return run.evidence()


@pytest.fixture
def judge(undisturbed: Evidence, request: pytest.FixtureRequest) -> Judge:
    """Wait for a run to finish, check it against the oracles, and record it."""

    def ask(fault_class: str, run: Run) -> None:
        run.until_complete()
        evidence = run.evidence()
        problems = [line for line in violations(undisturbed, evidence, Allowance()) if not line.startswith(UNCOUNTED)]
        count(request.node, fault_class, undisturbed, evidence, problems, where="e2e")
        assert not problems, "\n".join(problems)

    return ask
