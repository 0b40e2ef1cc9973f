"""Strict sites outside a project in one process, with their real policies, histories and sums, but no network.

Masks are left out, but what they allow is not: the record then has only totals, with the noise of blinded entries.
"""

import json
import secrets
from collections import defaultdict
from datetime import UTC, datetime
from types import SimpleNamespace

import fedjob
from fedjob_agent._checks.member import disclosures
from fedjob_agent._policy.policy_file import read_site
from fedjob_client._policy.admission import permitted
from fedjob_client._program.service import load_job
from fedjob_client._tasks.answering_site import AnsweringSite
from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_operator._api.resolve import layout
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._statistics.interface import BLINDED, SCHEMA, Inquiry
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.aggregator_api import Contribution, RoundRecord, StrategySettings
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.schemas.plan import as_in_manifest
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.survey.statistic import SurveyStatistic
from fedjob_workloads._tables.survey.totals import pool_totals, survey_layout
from tests.support.disclosure.project import MAX_ROUNDS, Analysis, Exchange, run_recorded


class StrictSites:
    """Gives each ``site`` of a table its rows. Columns of words are categories, and ``id`` is not offered."""

    def __init__(self, folder, table, *, is_masked, statistics=None):
        self.is_masked = is_masked
        self.sites = tuple(table.site.unique())
        self.analyses = []
        self._folder = folder
        self._table = table.drop(columns="id")
        for site in self.sites:
            (folder / site).mkdir(parents=True)
            rows = self._table[table.site == site].drop(columns="site")
            rows.to_csv(folder / site / "patients.csv", index=False)
            data = {"patients": {"name": "table", "path": "patients.csv"}}
            policy = {"strict": True, "statistics": statistics or {}, "data": data}
            (folder / site / "site.yaml").write_text(json.dumps(policy))

    def ask(self, formula, **settings):
        """Run a study, unless a site refuses it."""
        parameters = as_in_manifest({"formula": formula, **settings})
        analysis = Analysis(f"{formula} {settings or ''}".strip(), self._job(parameters), cohorts={}, members={})
        try:
            analysis.members = {site: self.join(site, parameters) for site in self.sites}
        except RefusedError as error:
            analysis.refusal = str(error)
            return analysis
        tables = {site: member.table for site, member in analysis.members.items()}
        analysis.cohorts = {site: SimpleNamespace(table=table.site.train.table) for site, table in tables.items()}
        if self.is_masked:
            _masked_survey(analysis)
        else:
            analysis.survey, analysis.preparation = survey_here(tables)
        assert analysis.preparation, analysis.survey.errors
        run_recorded(analysis, Study(**parameters))
        self.analyses.append(analysis)
        return analysis

    def fit(self, formula, **settings):
        """Run a study that the sites must accept."""
        analysis = self.ask(formula, **settings)
        assert analysis.refusal is None, analysis.refusal
        return analysis

    def check(self, site, formula, **settings):
        """Return the lines of ``fedjob-client check``."""
        policy, config = self._permitted(site, as_in_manifest({"formula": formula, **settings}))
        return disclosures(policy, config, state=lambda: self._folder / site)

    def join(self, site, parameters):
        """Load a job, as a site does at its start and after each restart."""
        policy, config = self._permitted(site, parameters)
        return load_job(
            config, Settings(site=policy, server_urls=("http://127.0.0.1:1",), state_dir=self._folder / site)
        )

    def report(self, analysis):
        rows = [member.table.num_examples for member in analysis.members.values()]
        final = RoundRecord.model_construct(
            round=1,
            digest="sha256:" + "0" * 64,
            committed_at=datetime(2026, 1, 1, tzinfo=UTC),
            contributors=[Contribution.model_construct(client=index, examples=size) for index, size in enumerate(rows)],
            results=[analysis.result],
        )
        records = [RoundRecord.model_construct(survey=analysis.survey), final]
        results = JobResults(job=analysis.job, records=records, preparation=analysis.preparation, tensors={})
        return fedjob.Report(report_of(results))

    def _privacy(self, parameters):
        if not self.is_masked:
            return {}
        selections = Study(**parameters).selections().values()
        columns = []
        for name in sorted({key for selection in selections for key in selection.surveyed}):
            values = self._table[name].dropna()
            is_category = values.dtype.kind not in "if" or any(name in each.categorical for each in selections)
            columns.append({"name": name, "categories": sorted(set(map(str, values))) if is_category else None})
        return {"privacy": {"secureAggregation": {}, "columns": columns}}

    def _job(self, parameters):
        spec = {
            "rounds": MAX_ROUNDS,
            "model": {"name": "none"},
            "data": {"name": "patients"},
            "strategy": {"name": "Study", "parameters": parameters},
            "clientGroups": [{"name": "sites", "external": {"members": list(self.sites)}}],
        }
        spec = FederatedJobSpec.model_validate(spec | self._privacy(parameters))
        heading = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "study"}}
        return FederatedJob.model_validate(heading | {"spec": spec, "status": FederatedJobStatus(layout=layout(spec))})

    def _permitted(self, site, parameters):
        policy = read_site(self._folder / site / "site.yaml")
        about = {
            "jobUid": f"job-{len(self.analyses)}",
            "jobName": "study",
            "name": site,
            "index": self.sites.index(site),
        }
        job = {"model": {"name": "none"}, "data": {"name": "patients"}, "device": "CPU", **self._privacy(parameters)}
        naming = ClientConfig.naming(StrategySettings(name="Study", parameters=parameters))
        return policy, permitted(policy, ClientConfig.model_validate(about | job | naming))


def _masked_survey(analysis):
    def answer(member):
        site = AnsweringSite(member, policy=None, task=None, model=None, recorder=None)
        part = site.contribution(SurveyStatistic(model="none"), Inquiry(question=Question(), is_masked=True))
        return {**part, **{name: secrets.randbits(255) for name in part.get(BLINDED, ())}}

    parts = [answer(member) for member in analysis.members.values()]
    blank = parts[0][SCHEMA]
    totals = {name: sum(part.get(name, 0) for part in parts) for name in survey_layout(blank)}
    analysis.survey, analysis.preparation = pool_totals(blank, totals, "none")
    analysis.exchanges.append(Exchange("survey", totals, lambda member: defaultdict(int, answer(member))))
