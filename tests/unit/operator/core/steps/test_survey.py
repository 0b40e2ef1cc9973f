"""The operator's part in a job on tables: whom it asks, when round 0 opens, and how Newton's method ends."""

import pytest

from fedjob_operator._api.status_sites import SurveyStatus
from fedjob_operator._core.state.actions import AskClients, OpenRound
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._validation.tables import table_problems
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._steps.api import ClientAnswer, StepTask, StepView
from fedjob_protocol._tables.fit import Fit
from fedjob_protocol._tables.summary import Question
from tests.support.builders import a_job, at, of_type, only, pod, record, seen, settled
from tests.support.cohorts import cohort, trainers

JOB = a_job().having(model={"name": "logistic"}, data={"name": "table"})
NEWTON = JOB.having(strategy={"name": "Newton"})


def surveying(job=JOB):
    return job.in_round(0, 0).with_status(survey=SurveyStatus(clients=(0, 1, 2)))


@pytest.fixture
def answered(tmp_path):
    def answers(what, *indices, seed=0):
        infos = {key: info.model_copy(update={"has_table": True}) for key, info in what.observed.infos.items()}
        loaded = trainers(tmp_path, {f"client-{index}-0": cohort(seed + index) for index in indices})
        for index, trainer in zip(indices, loaded.values(), strict=True):
            task = StepTask(job_uid="job", purpose="Survey", round=0, clients=(index,))
            own = {index: ClientAnswer(value=trainer.summary(Question()))}
            view = StepView(purpose="Survey", round=0, state="Reported", answers=own)
            what = what.answered(AskClients(pod=pod(PodRole.CLIENT, index), task=task), view)
        return what.with_observed(infos=infos)

    return answers


ALL = seen().aggregator().ready(0, 1, 2)


def test_round_0_opens_once_all_have_answered(answered):
    _, step = settled(surveying(), answered(ALL, 1))
    assert ([action.pod.index for action in of_type(step, AskClients)], of_type(step, OpenRound)) == ([0, 2], [])
    _, step = settled(surveying(), answered(ALL, 0, 1, 2))
    assert [site.client for site in only(step, OpenRound).spec.survey.sites] == [0, 1, 2]


def test_other_answers_after_a_crash_need_another_attempt(answered):
    job, _ = settled(surveying(), answered(ALL, 0, 1, 2))
    attempts = [only(settled(job, answered(ALL, 0, 1, 2, seed=seed))[1], OpenRound).spec.attempt for seed in (0, 7)]
    assert attempts == [1, 2]


def test_a_lost_site_is_waited_for_unless_enough_are_left(answered):
    what = answered(seen().aggregator().ready(0, 1).lost(2), 0, 1)
    job, step = settled(surveying(), what)
    assert "the data check waits for clients-2" in job.status.condition("Progressing").message
    assert of_type(step, OpenRound) == []
    job, step = settled(surveying(JOB.having(minClients=2).policy(minReports=2)), what)
    assert job.status.survey.warnings[0].startswith("clients-2: absent from the data check")
    assert len(only(step, OpenRound).spec.survey.sites) == 2


def test_a_site_that_does_not_answer_is_given_up_at_the_deadline(answered):
    job, what = surveying(JOB.having(minClients=2).policy(minReports=2, deadlineSeconds=60)), answered(ALL, 0, 1)
    what = what.failing(only(settled(job, what)[1], AskClients))
    assert [settled(job, what, now=at(seconds))[0].status.survey.clients for seconds in (59, 61)] == [(0, 1, 2), (0, 1)]


@pytest.mark.parametrize(
    ("state", "rounds", "phase", "reason"),
    [
        ("Converged", 9, "Complete", "Converged"),
        ("Moving", 9, "Running", "RoundInProgress"),
        ("Moving", 1, "Failed", "NotConverged"),
        ("Separated", 9, "Failed", "Separation"),
        ("Collinear", 9, "Failed", "CollinearColumns"),
    ],
)
def test_only_a_fit_that_has_converged_is_complete(state, rounds, phase, reason):
    done = record(1, 0, 1, 2, fit=Fit(state=state, message="dose"))
    what = seen().aggregator(committed=0).ready(0, 1, 2).round(1, RoundState.COMMITTED, record=done)
    status = settled(NEWTON.rounds(rounds).in_round(1, 0, 1, 2), what)[0].status
    assert (status.phase, status.reason, "dose" in status.message) == (phase, reason, phase == "Failed")


@pytest.mark.parametrize(
    ("job", "path"),
    [
        (NEWTON.policy(minReports=2), "spec.roundPolicy.minReports"),
        (NEWTON.having(model={"name": "mlp"}), "spec.model.name"),
        (NEWTON.having(data={"name": "digits"}), "spec.clientGroups[0].data"),
    ],
)
def test_settings_that_cannot_be_honoured_are_refused(job, path):
    assert [problem.path for problem in table_problems(job.build().spec)] == [path]
