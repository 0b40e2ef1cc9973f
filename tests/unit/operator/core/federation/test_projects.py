"""A job of a project has exactly its sites, and waits for no refusal to end."""

import pytest

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import Phase
from fedjob_operator._build.job_scope import analysis_of, pins_of
from fedjob_operator._core.federation.projects import failure_for_researcher
from fedjob_operator._core.state.actions import Announce
from fedjob_operator._core.state.observed import HubSeen
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._federation.admin_api import JobView, Participation, SiteView
from tests.support.builders import EPOCH, decided, seen, settled
from tests.unit.operator.core.federation.test_federation_decisions import SITES, changed, federated

HUB = HubSeen(
    sites=tuple(SiteView(name=name, state="Connected") for name in SITES),
    project_sites={"pair": ("east", "north"), "all": SITES},
)
LISTED = seen().checked().with_observed(hub=HUB)


def waiting(**external):
    """Return an accepted job, and what it asks of its sites."""
    job = federated(**external).build()
    while not job.status.layout:
        job = changed(job, decided(job, LISTED).status)
    return job, analysis_of(job, pins_of(job))


def test_the_sites_are_those_of_the_project_in_its_order():
    _, scope = waiting(project="pair")
    assert (scope.sites, scope.min_sites, scope.config.project) == (("east", "north"), 2, "pair")


@pytest.mark.parametrize(
    ("wanted", "cause"),
    [
        (federated(project="other"), "has no project other"),
        (federated(project="pair", members=["north", "east"]), "has the sites east, north"),
        (federated(project="all"), "secureAggregation: missing"),
        (federated(project="pair").having(roundPolicy={"minReports": 1}), "needs all its 2 sites"),
    ],
)
def test_a_job_that_does_not_fit_its_project_fails(wanted, cause):
    job, _ = settled(wanted, LISTED)
    assert (job.status.phase, job.status.reason) == (Phase.FAILED, "InvalidSpec")
    assert cause in job.status.message


@pytest.mark.parametrize(("project", "phase"), [("pair", Phase.FAILED), (None, Phase.AWAITING_APPROVAL)])
def test_one_refusal_ends_only_the_job_of_a_project(project, phase):
    job, scope = waiting(project=project, members=["east", "north"])
    sites = (
        Participation(name="east", verdict="Refused", message="barred"),
        Participation(name="north", verdict="Approved"),
    )
    digests = {"analysis": scope.digest, "keys": scope.digest}
    view = JobView(tag="1", uid="u", name="j", announced_at=EPOCH, state="Active", sites=sites, **digests)
    job, _ = settled(job, seen().with_observed(analysis=scope, hub=HubSeen(job=view)))
    assert job.status.phase is phase
    assert "east: refused (barred)" in job.status.message


def test_a_cancelled_analysis_is_no_refusal_by_its_sites():
    job, scope = waiting(project="pair")
    sites = tuple(Participation(name=name, verdict="Refused", message="gone") for name in ("east", "north"))
    fields = {"analysis": scope.digest, "keys": scope.digest, "cancellation": "ada has cancelled the analysis"}
    view = JobView(tag="1", uid="u", name="j", announced_at=EPOCH, state="Active", sites=sites, **fields)
    job, _ = settled(job, seen().with_observed(analysis=scope, hub=HubSeen(job=view)))
    assert (job.status.phase, job.status.reason) == (Phase.FAILED, "Cancelled")
    assert job.status.message == "ada has cancelled the analysis"


@pytest.mark.parametrize(
    ("code", "fails"), [(ErrorCode.FORBIDDEN, True), (ErrorCode.UNAVAILABLE, False), (None, False)]
)
def test_only_a_final_answer_of_the_hub_ends_the_job(code, fails):
    job, scope = waiting(project="pair")
    call = Announce(term=1, analysis=scope, state="Active")
    observed = seen().with_observed(analysis=scope).failing(call, code, "no (PUT http://hub/v1/jobs/u: forbidden)")
    job, _ = settled(job, observed)
    assert (job.status.message == "the hub refuses the job: no") == fails


@pytest.mark.parametrize(
    ("reason", "is_shown"), [("RefusedByProject", True), ("CheckpointLost", False), ("New", False)]
)
def test_a_researcher_reads_nothing_about_the_coordinators_machine(reason, is_shown):
    failure = failure_for_researcher("risk-1", FederatedJobStatus(reason=reason, message="the details"))
    assert ("the details" in failure.message) == is_shown
