"""Fault runs on a real API server. All selected runs are queued with the first test and run concurrently."""

from collections.abc import Callable, Iterator

import pytest

from tests.faults.allowances import ALLOWANCES
from tests.faults.api.campaign import UNDISTURBED, Campaign, Case
from tests.faults.api.stage import Stage
from tests.faults.oracles import violations
from tests.faults.report import count, require_fault
from tests.support.cluster.apiserver import find_assets
from tests.support.repository import ROOT

FOLDER = ROOT / "tests/faults/api"
SECONDS = 900
"""Timeout of each test, whose run may be queued behind others."""


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark the tests in this folder, and run those that need exclusive CPU access first."""
    items.sort(key=lambda item: item.path != FOLDER / "test_freezes.py")
    for item in items:
        if item.path.is_relative_to(FOLDER):
            item.add_marker(pytest.mark.api)
            item.add_marker(pytest.mark.timeout(SECONDS))


@pytest.fixture(scope="session")
def stage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    """The API server and its supporting processes."""
    with Stage.open(tmp_path_factory.mktemp("faults"), find_assets()) as stage:
        yield stage


@pytest.fixture(scope="session")
def campaign(stage: Stage, request: pytest.FixtureRequest) -> Iterator[Campaign]:
    """The runs of all tests that were selected."""
    found = (getattr(item, "callspec", None) for item in request.session.items)
    cases = [spec.params["case"] for spec in found if spec is not None and isinstance(spec.params.get("case"), Case)]
    campaign = Campaign(stage, cases)
    yield campaign
    campaign.close()


@pytest.fixture
def judge(campaign: Campaign, request: pytest.FixtureRequest) -> Callable[[Case], None]:
    """Check a fault run against all oracles and record it."""

    def ask(case: Case) -> None:
        outcome = campaign.outcome(case)
        before = campaign.outcome(UNDISTURBED[case.job]).evidence
        found = violations(before, outcome.evidence, ALLOWANCES[case.fault_class]) + outcome.problems
        count(request.node, case.fault_class, before, outcome.evidence, found, happened=not outcome.missed, where="api")
        assert outcome.happened, "the fault was not triggered"
        assert not found, "\n".join([*found, *outcome.happened])
        require_fault(not outcome.missed, may_miss=True)

    return ask
