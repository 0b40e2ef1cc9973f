"""``clientPods: PerRound``: clients take turns at the survey and at an evaluation."""

from dataclasses import replace

import pytest

from fedjob_operator._api.status_sites import SurveyStatus
from fedjob_operator._core.state.actions import AskClients, OpenRound, RecordEvaluation
from fedjob_operator._core.state.conditions import is_progress_only
from fedjob_operator._core.state.context import LOCAL, Context
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_operator._core.steps.csv_columns import compare_columns
from fedjob_operator._observations import Observations
from fedjob_protocol._messages.client_api import EvaluationView
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._steps.api import ClientAnswer, StepTask, StepView
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.aggregator_api import ModelReference
from tests.support.builders import a_job, at, chain_digest, of_type, only, pod, seen, settled
from tests.support.cohorts import cohort, trainers
from tests.unit.operator.core.scheduling.test_on_demand_pods import made, queued, released

JOB = a_job().rounds(1).clients(4, gpus=1, device="CPU").policy(clientsPerRound=2).having(clientPods="PerRound")
EVALUATING = JOB.evaluated(modes=["Clients"], deadlineSeconds=100).in_round(1, 2, 3)
TABLES = JOB.having(model={"name": "logistic"}, data={"name": "table"}).policy(deadlineSeconds=100)
SURVEYING = TABLES.in_round(0, 0).with_status(survey=SurveyStatus(clients=(0, 1, 2, 3)))


def evaluated_by(*indices):
    """Return a committed round with the answers of clients whose pods are gone."""
    what = seen().aggregator(committed=0).round(1, RoundState.COMMITTED, reported=[2, 3])
    base = ModelReference(round=1, digest=chain_digest(1))
    for index in indices:
        view = EvaluationView(base=base, state="Done", metrics={"accuracy": index / 4}, examples=10)
        what = what.evaluated_by(pod(index=index), view)
    return what


def skipped_at(job, what, *seconds):
    job, _ = settled(job, what)
    return [settled(job, what, now=at(each))[0].status.current_round.turns.skipped for each in seconds]


# Evaluation


def test_participants_keep_their_pods_to_evaluate_first():
    training = seen().aggregator(committed=0).ready(2, 3).round(1, reported=[2])
    for what in (training, evaluated_by().ready(2, 3)):
        _, step = settled(EVALUATING, what)
        assert (made(step), released(step)) == (set(), set())
    assert [action.pod.index for action in of_type(step, AskClients)] == [2, 3]


def test_each_answer_passes_one_pod_on_and_needs_no_write_of_its_own():
    before, _ = settled(EVALUATING, evaluated_by().ready(2, 3))
    job, step = settled(before, evaluated_by(2).ready(2, 3), now=at(5))
    assert (released(step), made(step)) == ({2}, {0})
    assert "1 of 4 clients have evaluated it" in job.status.message
    assert is_progress_only(before.status, job.status)


def test_a_host_keeps_its_pod_until_all_its_clients_have_answered():
    job = EVALUATING.clients(4, clientsPerPod=2).policy(clientsPerRound=1)
    steps = [settled(job, evaluated_by(*done).ready(2))[1] for done in ([2], [2, 3])]
    assert [(released(step), made(step)) for step in steps] == [(set(), set()), ({2}, {0})]


def test_answers_outlive_their_pods_and_lost_clients_are_left_out():
    report = only(settled(EVALUATING, evaluated_by(1, 2, 3).lost(0))[1], RecordEvaluation).evaluation
    assert (report.metrics, report.examples, report.problem) == ({"accuracy": 0.5}, 30, None)


def test_a_client_has_the_whole_deadline_however_long_it_waited():
    assert skipped_at(EVALUATING, evaluated_by(1, 2, 3).ready(0, since=at(800)), 899, 900) == [(), (0,)]


def test_time_without_an_operator_does_not_count():
    what = evaluated_by().ready(2, 3).with_observed(began_at=at(5000))
    assert skipped_at(EVALUATING, what, 5099, 5100) == [(), (2, 3)]


def test_a_client_that_hangs_leaves_its_gpu_to_the_next_and_is_named():
    what = queued(evaluated_by(2, 3).ready(0), 1)
    job, step = settled(EVALUATING, what)
    assert step.wake_at == at(100)
    job, step = settled(job, what, now=at(100))
    assert (released(step), of_type(step, RecordEvaluation)) == ({0}, [])
    _, step = settled(job, evaluated_by(1, 2, 3), now=at(150))
    assert (made(step), only(step, RecordEvaluation).evaluation.problem) == (set(), "client 0 did not answer in time")


def test_a_client_that_hangs_does_not_take_its_pod_into_the_next_round():
    what = evaluated_by(1, 2, 3).ready(0, 1, 2, 3)
    job, _ = settled(EVALUATING.rounds(2).policy(clientsPerRound=4), what)
    assert released(settled(job, what, now=at(100))[1]) == {0}


def test_a_client_without_room_is_skipped_only_if_the_quorum_can_spare_it():
    what = queued(evaluated_by(1, 2, 3), 0)
    assert skipped_at(EVALUATING, what, 899, 900) == [(), (0,)]
    job, _ = settled(EVALUATING.policy(clientsPerRound=4), what)
    job, step = settled(job, what, now=at(100_000))
    assert (job.status.reason, of_type(step, RecordEvaluation)) == ("GpuUnavailable", [])


def test_a_pod_that_never_starts_is_skipped():
    assert skipped_at(EVALUATING, queued(evaluated_by(2, 3).starting(0), 1), 899, 900) == [(), (0,)]


def test_skipped_clients_are_asked_again_if_stop_has_no_metrics():
    what = evaluated_by().ready(0, 1, 2, 3)
    job, _ = settled(EVALUATING.policy(clientsPerRound=4).objective().having(stop={"patienceRounds": 2}), what)
    job, step = settled(job, what, now=at(100))
    assert (job.status.reason, len(of_type(step, AskClients))) == ("EvaluationFailed", 4)


def test_the_evaluator_follows_the_clients_with_a_deadline_of_its_own():
    job, step = settled(EVALUATING.evaluated(modes=["Evaluator", "Clients"], gpus=1), evaluated_by(1, 2, 3))
    assert (made(step), made(step, PodRole.EVALUATOR)) == ({0}, set())
    _, step = settled(job, evaluated_by(0, 1, 2, 3), now=at(5000))
    assert (made(step, PodRole.EVALUATOR), of_type(step, RecordEvaluation), step.wake_at) == ({0}, [], at(5600))


def test_turns_keep_their_pods_until_a_new_operator_has_seen_the_round():
    job, _ = settled(EVALUATING, evaluated_by(2, 3).ready(0, 1))
    _, step = settled(job, seen().aggregator(committed=1).ready(0, 1))
    assert (made(step), released(step)) == (set(), set())


def test_a_suspension_forgets_answers_and_skipped_clients():
    what = evaluated_by(2, 3).ready(0, 1)
    job, _ = settled(settled(EVALUATING, what)[0], what, now=at(100))
    suspended, _ = settled(replace(EVALUATING.edited(suspend=True), status=job.status), what)
    assert (job.status.current_round.turns.skipped, suspended.status.current_round.turns) == ((0, 1), None)
    observations = Observations()
    observations.update(replies=what.observed.replies)
    assert observations.look((pod(PodRole.AGGREGATOR),)).client_evaluations.keys() == {2, 3}
    assert observations.look((pod(phase=PodPhase.EXITED),)).client_evaluations == {}


# Survey


@pytest.fixture(scope="module")
def surveyed(tmp_path_factory):
    loaded = trainers(tmp_path_factory.mktemp("tables"), {f"site-{index}": cohort(index) for index in range(4)})
    summaries = [trainer.summary(Question()) for trainer in loaded.values()]

    def observed(*indices, ready=()):
        what = seen().aggregator().ready(*ready)
        for index in indices:
            task = StepTask(job_uid="job", purpose="Survey", round=0, clients=(index,))
            answers = {index: ClientAnswer(value=summaries[index])}
            view = StepView(purpose="Survey", round=0, state="Reported", answers=answers)
            what = what.answered(AskClients(pod=pod(index=index), task=task), view)
        infos = {key: info.model_copy(update={"has_table": True}) for key, info in what.observed.infos.items()}
        return what.with_observed(infos=infos)

    return observed


def test_the_first_client_starts_a_survey_of_all(surveyed):
    job, step = settled(TABLES.accepted(), surveyed(ready=[0]))
    assert (job.status.survey.clients, len(made(step)), only(step, AskClients).pod.index) == ((0, 1, 2, 3), 1, 0)
    assert job.status.message == "surveying the tables; 0 of 4 clients have answered"


def test_a_first_client_without_a_table_is_named():
    job, _ = settled(TABLES.accepted(), seen().aggregator().ready(0))
    assert (job.status.reason, job.status.message.partition(":")[0]) == ("TableMismatch", "clients-0")


def test_a_long_survey_costs_the_initial_model_no_attempt(surveyed):
    job, _ = settled(SURVEYING, surveyed(0, 1, 2, ready=[3]))
    job, step = settled(job, surveyed(0, 1, 2, 3, ready=[3]), now=at(5000))
    assert made(step) == {0}
    spec = only(settled(job, surveyed(0, 1, 2, 3, ready=[0]), now=at(5200))[1], OpenRound).spec
    permanent = settled(SURVEYING.having(clientPods="PerJob"), surveyed(0, 1, 2, 3, ready=range(4)))[1]
    assert spec == only(permanent, OpenRound).spec


def test_a_new_operator_surveys_again_even_if_round_0_has_expired(surveyed):
    job, _ = settled(SURVEYING, surveyed(0, 1, 2, 3, ready=[0]))
    assert len(made(settled(job, surveyed().round(0, RoundState.ABANDONED), now=at(5000))[1])) == 2


def test_the_survey_goes_on_without_a_site_that_has_no_room_and_says_so(surveyed):
    what = queued(surveyed(0, 1, 2), 3)
    job, _ = settled(SURVEYING, what)
    assert settled(job, what, now=at(899))[0].status.survey.digest is None
    assert settled(job, what, now=at(900))[0].status.survey.warnings[0].startswith("clients-3: absent")


def test_a_site_that_hangs_and_cannot_be_spared_gets_the_last_turn(surveyed):
    what = queued(surveyed(0, 1, ready=[2]), 3)
    job, _ = settled(SURVEYING.having(minClients=4), what)
    job, step = settled(job, what, now=at(100))
    assert (released(step), job.status.phase) == ({2}, "WaitingForClients")
    assert made(settled(job, surveyed(0, 1, 3), now=at(200))[1]) == {2}
    job, step = settled(job, surveyed(0, 1, 2, 3, ready=[0]), now=at(300))
    assert len(only(step, OpenRound).spec.survey.sites) == 4


# Columns

FILES = [{"name": name, "replicas": 1, "data": {"name": "csv", "path": f"/{name}.csv"}} for name in "bc"]
LISTED = [group | {"data": group["data"] | {"parameters": {"features": ["x", "y"]}}} for group in FILES]


@pytest.mark.parametrize(("groups", "fails"), [(FILES, True), (FILES[:1], False), (LISTED, False)])
def test_files_whose_order_no_client_has_fixed_fail_the_job(groups, fails):
    job = JOB.having(clientGroups=[{"name": "a", "replicas": 1}, *groups]).committed(0).build()
    step = compare_columns(Context(job=job, seen=seen().observed, now=at(0), platform=LOCAL))
    assert ("fixes the order of csv columns" in str(step)) == fails
