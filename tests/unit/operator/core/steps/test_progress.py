"""The figures of a long round: who is asked, and what of the answers enters the status."""

from dataclasses import replace

import pytest

from fedjob._page.data import progress_rows
from fedjob._results.description import description, facts
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.types import dump
from fedjob_operator._core.state.actions import ReadProgress
from fedjob_operator._core.steps.progress import follow_progress
from fedjob_operator._observations import Observations
from fedjob_protocol._steps.api import StepView
from tests.support.builders import a_job, at, decided, of_type, seen, settled

JOB = a_job().in_round(1, 0, 1, 2)
OPEN = seen().aggregator(committed=0, term=1).ready(0, 1, 2).round(1)


def shown(views, job=JOB, observed=OPEN):
    """Return the job after its pods have answered with some views; ``None`` is a failed call."""
    calls = of_type(settled(job, observed, now=at(40))[1], ReadProgress)
    observations = Observations()
    for call, view in zip(calls, views, strict=True):
        if view is None:
            observations.fail(call, code="not-found", message="no such route", now=at(40))
        else:
            observations.learn(call, StepView(**{"round": 1, "state": "Training"} | view))
    learned = observations.look(observed.observed.pods)
    assert learned.failures == {}
    observed = observed.with_observed(progress=learned.progress)
    job, step = settled(job, observed, now=at(41))
    assert of_type(step, ReadProgress) == []
    assert FederatedJobStatus.model_validate(dump(job.status)) == job.status
    return job


def rows(job):
    return [row.model_dump(exclude_none=True, exclude={"state"}) for row in job.status.current_round.progress.clients]


def test_describe_and_the_page_show_steps_or_the_epochs_of_an_older_client():
    older = {"epoch": 2, "epochs": 5, "metrics": {"validation_loss": 9, "loss": 0.5}}
    job = shown([{"client": 0, "step": 120, "steps": 400, "loss": 0.25}, older, None])
    assert [text for title, text in facts(job, description(job, "j", at(42))) if title == "training"] == [
        "client 0: training on the CPU, step 120 of 400, loss 0.2500",
        "client 1: training on the CPU, after epoch 2 of 5, loss 0.5000",
        f"as of {at(41):%H:%M:%S} UTC, for 2 of the 3 clients that have not reported",
    ]
    assert [row["position"] for row in progress_rows(job)["clients"]] == ["step 120 of 400", "after epoch 2 of 5"]
    assert "training" not in dict(facts(job, description(job, "j", at(42), is_running=False)))


def test_absurd_answers_leave_a_valid_status():
    job = shown([{"step": 10**30, "epoch": -1}, {"step": 9, "steps": 3}, {"client": 0, "step": 1, "loss": 1}])
    assert [row.keys() - {"client", "device"} for row in rows(job)] == [set(), {"step"}, set()]
    assert [row["client"] for row in rows(job)] == [0, 1, 2]


def test_a_thousand_clients_on_hosts_get_a_row_for_each_of_the_first_hosts():
    job = a_job().clients(1000, clientsPerPod=10).in_round(1, *range(1000))
    observed = seen().aggregator(committed=0, term=1).ready(*range(0, 1000, 10)).round(1)
    views = [{"client": 10 * host + 3, "step": 7} for host in range(31)]
    found = rows(shown([*views, {"epoch": 1}], job, observed))
    assert found[0] == {"client": 3, "device": "cpu", "step": 7}
    assert found[31:] == [{"client": 310, "device": "cpu"}], "an older host does not say whose epoch it is"


@pytest.mark.parametrize(
    "privacy", [{"secureAggregation": {}}, {"differential": {"unit": "Record", "noiseMultiplier": 1, "maxEpsilon": 9}}]
)
def test_a_private_job_shows_no_figure_even_if_a_client_tells_it(privacy, monkeypatch):
    private = JOB.having(privacy=privacy).build()

    def as_private(context, *arguments):
        return follow_progress(replace(context, job=private), *arguments)

    monkeypatch.setattr("fedjob_operator._core.steps.rounds.follow_progress", as_private)
    job = shown([{"step": 5, "loss": 0.5, "epoch": 1, "metrics": {"loss": 0.5}}] * 3)
    assert rows(job) == [{"client": index, "device": "cpu"} for index in range(3)]


def test_a_suspension_drops_the_figures():
    job = shown([{"step": 5}] * 3)
    suspended = job.model_copy(update={"spec": job.spec.model_copy(update={"suspend": True})})
    assert decided(suspended, OPEN, now=at(50)).status.current_round.progress is None
