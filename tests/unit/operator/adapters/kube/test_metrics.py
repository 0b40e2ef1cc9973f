"""The operator's metrics and their bounded labels."""

import re

import pytest
from prometheus_client import generate_latest

from fedjob_operator._adapters.metrics import OperatorMetrics
from fedjob_operator._api.status_models import Metric
from fedjob_operator._api.status_rounds import RecentRound
from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.conditions import finish
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import a_job, at, chain_digest, pod


def figures(metrics):
    lines = generate_latest(metrics.registry).decode().splitlines()
    return dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))


@pytest.fixture
def world():
    return {"pods": [], "phases": [], "jobs": [], "leads": False}


@pytest.fixture
def metrics(world):
    return OperatorMetrics(
        pods=lambda: world["pods"],
        phases=lambda: world["phases"],
        jobs=lambda: world["jobs"],
        is_leading=lambda: world["leads"],
    )


def test_jobs_and_pods_are_counted_as_they_are(metrics, world):
    world["phases"] = [("lab", Phase.RUNNING), ("lab", Phase.RUNNING), ("ops", Phase.FAILED)]
    world["pods"] = [pod(PodRole.CLIENT, 0), pod(PodRole.CLIENT, 1, phase=PodPhase.EXITED), pod(PodRole.AGGREGATOR)]
    world["leads"] = True
    page = figures(metrics)
    assert page['fedjob_jobs{namespace="lab",phase="Running"}'] == "2.0"
    assert page['fedjob_jobs{namespace="lab",phase="Complete"}'] == "0.0"
    assert page['fedjob_pods{phase="Ready",role="client"}'] == "1.0"
    assert page["fedjob_leading"] == "1.0"
    world["phases"], world["pods"] = [], []
    page = figures(metrics)
    assert not [name for name in page if name.startswith("fedjob_jobs")]
    assert page['fedjob_pods{phase="Ready",role="client"}'] == "0.0"


def test_an_unfinished_job_has_metrics_of_its_own(metrics, world):
    row = RecentRound(number=2, digest=chain_digest(2), committed_at=at(5))
    values = (Metric(name="accuracy", value=0.9),)
    job = a_job().rounds(7).committed(2).with_status(recent_rounds=(row,), metrics=values, reason=Reason.EVALUATING)
    world["jobs"] = [job.build()]
    page = figures(metrics)
    assert page['fedjob_job_info{job_name="job",namespace="default",phase="Pending",reason="Evaluating"}'] == "1.0"
    assert page['fedjob_job_metric{job_name="job",metric="accuracy",namespace="default"}'] == "0.9"
    assert page['fedjob_job_rounds_committed{job_name="job",namespace="default"}'] == "2.0"
    assert page['fedjob_job_rounds{job_name="job",namespace="default"}'] == "7.0"
    assert (
        float(page['fedjob_job_last_round_timestamp_seconds{job_name="job",namespace="default"}']) == at(5).timestamp()
    )
    status = finish(world["jobs"][0].status, failed=False, reason=Reason.ROUNDS_COMPLETED, message="", now=at(6))
    world["jobs"] = [world["jobs"][0].model_copy(update={"status": status})]
    assert not [name for name in figures(metrics) if name.startswith("fedjob_job_rounds")]


def test_no_label_names_a_pod(metrics, world):
    world["pods"] = [pod(PodRole.CLIENT, index) for index in range(50)]
    world["phases"] = [("lab", Phase.RUNNING)] * 50
    before = len(figures(metrics))
    world["pods"] += [pod(PodRole.CLIENT, index) for index in range(1000)]
    assert len(figures(metrics)) == before
    labels = set(re.findall(r"(\w+)=", "".join(figures(metrics))))
    assert labels <= {"namespace", "phase", "role", "le", "verb", "code", "result"}
