"""The operator's decision surveys real clients in memory, at today's route and at the released ones."""

import os
from contextlib import AsyncExitStack, asynccontextmanager
from unittest import mock

import pytest

from fedjob_agent._member.registration import call
from fedjob_client._program.routes import job_router
from fedjob_client._program.service import Service, load_job
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client.settings import Settings
from fedjob_operator._adapters.http import HttpPrograms
from fedjob_operator._api.status_rounds import SecureSum
from fedjob_operator._api.status_sites import SurveyStatus
from fedjob_operator._core.state.actions import AskClients, AskParty, CallRoll, FetchInfo, OpenRound
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._http.application import Application
from fedjob_protocol._messages.registration import MemberRequest
from tests.support.builders import UID, a_job, of_type, only, pod, seen, settled
from tests.support.cohorts import COLUMNS, cohorts, write_table
from tests.unit.client.builders import a_config

MASKED = {"secureAggregation": {}, "columns": COLUMNS}
DATA = {"name": "table", "parameters": {"label": "ill", "positive": [1], "heldOut": 0}}
SITES = cohorts()
SITES["north"]["ward"] = ["west", *["east", "main", "east"] * 33]  # a rare value, which takes a second question


class Surveyed(HttpPrograms):
    def __init__(self, clients, privacy):
        job = a_job().having(model={"name": "logistic"}, data=DATA, privacy=privacy)
        self.job = job.in_round(0, 0).with_status(survey=SurveyStatus(clients=(0, 1, 2)))
        self.clients, self.what, self.paths = clients, seen().aggregator().ready(0, 1, 2), []

    async def _send(self, action, request):
        self.paths.append(request.path.partition("?")[0])
        body = request.body.model_dump_json(by_alias=True) if request.body else ""
        status, answer = await call(
            self.clients[action.pod.index], MemberRequest(id="1", method=request.method, path=request.path, body=body)
        )
        assert status < 300, answer
        return answer

    async def survey(self, crash_at=None):
        """Make one call per pass, until round 0 opens."""
        for number in range(60):
            self.what = self.what.with_observed(replies={}) if number == crash_at else self.what
            self.job, step = settled(self.job, self.what)
            if not (calls := of_type(step, AskClients | AskParty | CallRoll)):
                break
            self.what = self.what.answered(calls[0], await self.perform(calls[0]))
        assert of_type(step, OpenRound), self.job.status.message
        return only(step, OpenRound).spec.survey


@asynccontextmanager
async def surveyed(folder, privacy):
    folder.mkdir(exist_ok=True)
    async with AsyncExitStack() as stack:
        stack.enter_context(mock.patch.dict(os.environ))
        operator, infos, settings = Surveyed([], privacy), {}, Settings(state_dir=folder)
        for index, (name, columns) in enumerate(SITES.items()):
            data = DATA | {"path": str(write_table(folder / f"{name}.csv", columns))}
            config = a_config(job_uid=UID, index=index, model={"name": "logistic"}, data=data, privacy=privacy)
            app, own = (
                Application("client", [job_router], lambda *_: None, is_documented=False),
                pod(PodRole.CLIENT, index),
            )
            app.state.service = Service(settings, load_job(config, settings), None, MetricsRecorder())
            stack.push_async_callback(app.state.service.close)
            operator.clients.append(app)
            infos[own.incarnation] = await operator.perform(FetchInfo(pod=own))
        operator.what = operator.what.with_observed(infos=infos)
        yield operator


@pytest.mark.costly
@pytest.mark.parametrize("crash_at", [None, 4, 9, 10, 16], ids=["undisturbed", "masking", "between", "asked", "sealed"])
async def test_the_comparison_follows_the_masked_survey_also_after_a_crash(tmp_path, monkeypatch, crash_at):
    monkeypatch.setitem(SITES["north"], "age", [12 * years for years in SITES["north"]["age"]])
    async with surveyed(tmp_path, MASKED) as operator:
        with pytest.raises(AssertionError, match="at least one site: column 'age' has a mean"):
            await operator.survey(crash_at)
    assert operator.job.status.reason == "TableMismatch"


@pytest.mark.costly
async def test_after_a_crash_the_survey_waits_for_a_site_that_was_in_its_sum(tmp_path):
    async with surveyed(tmp_path, MASKED) as operator:
        first = await operator.survey()
        job, step = settled(operator.job, seen().aggregator().ready(0, 1))
        assert (job.status.secure_sum.purpose, len(of_type(step, AskClients))) == ("Comparison", 0)
        assert await operator.survey(crash_at=0) == first


@pytest.mark.costly
async def test_an_error_of_the_comparison_fails_the_job(tmp_path, monkeypatch):
    monkeypatch.setitem(SITES["north"], "ill", [2 - ill for ill in SITES["north"]["ill"]])
    async with surveyed(tmp_path, MASKED) as operator:
        with pytest.raises(AssertionError, match="no label in common that counts as no"):
            await operator.survey()


@pytest.mark.costly
async def test_sites_answer_one_set_of_pooled_figures_in_a_job(tmp_path, monkeypatch):
    async with surveyed(tmp_path, MASKED) as operator:
        await operator.survey()
        monkeypatch.setattr("fedjob_workloads._tables.survey.rules.level_rows", lambda _: {"east": 7})
        forgetful = SecureSum(purpose="Survey", round=0, attempt=9)  # otherwise the operator itself refuses
        status = operator.job.status.model_copy(update={"secure_sum": forgetful})
        operator.job = operator.job.model_copy(update={"status": status})
        with pytest.raises(AssertionError, match=r"has revealed for round 0 \(Comparison\)"):
            await operator.survey(crash_at=0)
