"""The released runners and actions work on top of today's steps."""

from importlib import import_module

import numpy as np
from fedjob_client.program.service import Service, load_job
from fedjob_client.site import NO_SITE, Site
from fedjob_client.tasks.metrics import MetricsRecorder
from fedjob_client.tasks.transfer import open_session
from fedjob_operator.core.observed import Observed
from fedjob_operator.observations import Observations
from fedjob_protocol.client_api import EvaluateTask, SurveyTask, SurveyView, TrainTask
from fedjob_protocol.host_api import HostEvaluateTask, HostEvaluations
from fedjob_protocol.privacy.party_api import PartyView

from fedjob_client.settings import Settings
from tests.integration.client_support import an_aggregator
from tests.support.waiting import WAIT_SECONDS, async_wait_until
from tests.unit.client.builders import a_config
from tests.unit.operator.adapters.test_http_programs import EVALUATED, QUESTION, client, connected, document


async def test_a_task_runner_uploads_and_a_service_evaluates():
    job, notes = load_job(a_config(), Settings()), []
    async with an_aggregator() as aggregator, open_session(None) as session:
        aggregator.serve(w=np.zeros((64, 10), np.float32), b=np.zeros(10, np.float32))
        service, task = Service(Settings(), job, session, MetricsRecorder()), TrainTask(**aggregator.task(1))
        parts = job, service.worker, service.transfer, service.recorder, NO_SITE
        runner = import_module("fedjob_client.task_runner").TaskRunner(
            *parts, lambda kind, number, _refused, _size: notes.append((kind, number))
        )
        runner.post(1, task)
        await async_wait_until(lambda: runner.view(1).state == "Reported", "the upload")
        question = EvaluateTask(job_uid=task.job_uid, base=task.base, model_url=task.model_url)
        view = await service.evaluations.post(question, wait_seconds=WAIT_SECONDS)
        await runner.close()
        await service.close()
    assert (len(aggregator.uploads), notes, view.state) == (1, [("train", 1)], "Done")


async def test_the_action_evaluate_has_its_key_and_its_answer():
    async with connected(document(EVALUATED)) as (peer, programs):
        action = import_module("fedjob_operator.core.actions").Evaluate(pod=client(peer.url), task=QUESTION)
        assert (action.key.partition("/")[0], await programs.perform(action)) == ("evaluate", EVALUATED)
    assert Observed().parties == Observed().summaries == {}


async def test_a_task_runner_notes_a_refusal():
    job, notes, site = load_job(a_config(), Settings()), [], Site(limits={"epochsPerRound": 1})
    async with an_aggregator() as aggregator, open_session(None) as session:
        aggregator.serve(w=np.zeros((64, 10), np.float32), b=np.zeros(10, np.float32))
        service = Service(Settings(), job, session, MetricsRecorder())
        parts = job, service.worker, service.transfer, service.recorder, site
        runner = import_module("fedjob_client.task_runner").TaskRunner(*parts, lambda *line: notes.append(line))
        runner.post(1, TrainTask(**aggregator.task(1) | {"config": {"epochs": 2}}))
        await async_wait_until(lambda: aggregator.failures, "the report")
        await runner.close()
    assert notes == [("train", 1, runner.view(1).message, 0)]


def test_observations_keep_the_answers_to_released_actions():
    actions, pod, observations = import_module("fedjob_operator.core.actions"), client(""), Observations()
    refusal = SurveyView(question={}, reason="RefusedBySite", message="too few rows")
    observations.learn(actions.AskSummary(pod=pod, task=SurveyTask(job_uid="job")), refusal)
    assert observations.look(()).summaries == {pod.incarnation: refusal}
    observations.learn(actions.Evaluate(pod=pod, task=QUESTION), EVALUATED)
    hosted = HostEvaluateTask(**dict(QUESTION), clients=(7, 8))
    observations.learn(actions.Evaluate(pod=pod, task=hosted), HostEvaluations(clients={8: EVALUATED}))
    assert observations.look(()).client_evaluations == {pod.index: EVALUATED, 8: EVALUATED}


def test_observed_takes_its_released_arguments():
    refusal = SurveyView(question={}, reason="RefusedBySite", message="too few rows")
    arguments = {
        "evaluation": EVALUATED,
        "client_evaluations": {2: EVALUATED},
        "summaries": {"a": refusal, "b": refusal},
        "host_summaries": {"a": {3: refusal}},
        "parties": {"a": PartyView(sum={"purpose": "Update", "round": 1, "attempt": 2})},
    }
    assert {name: getattr(Observed(**{name: value}), name) for name, value in arguments.items()} == arguments
