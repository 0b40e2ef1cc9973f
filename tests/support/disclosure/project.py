"""A project in one process, with the sites' real policies, cohorts, screening and sums, but no network or masks."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import NamedTuple
from unittest import mock

import numpy as np

import fedjob
from fedjob_agent._policy.policy_file import read_site
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.job_policy import under_mandate
from fedjob_client._policy.mandate import Mandate, ProjectMandate
from fedjob_client._policy.policy import SecureRule
from fedjob_client._program.service import load_job
from fedjob_client._secure.job import site_identity
from fedjob_client._tasks.answering_site import AnsweringSite
from fedjob_client._training.simulation import run_rounds
from fedjob_client._training.site import ClientSite
from fedjob_client.settings import Settings
from fedjob_operator._api.resolve import layout
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._build.job_scope import Pins, analysis_of
from fedjob_operator._build.requested_job import parse_analysis, requested_job
from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._messages.screening_api import AskedCounts, Transcript
from fedjob_protocol._statistics.interface import SCHEMA, Inquiry, with_findings
from fedjob_protocol._statistics.known import survey_checks
from fedjob_protocol._statistics.screening import COUNTING_STATISTICS, Screening
from fedjob_protocol._steps.step import RoundStep
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.aggregator_api import Contribution, RoundRecord
from fedjob_protocol.algorithms import Totals
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.schemas.plan import as_in_manifest
from fedjob_workloads._tables.cohort import changes
from fedjob_workloads._tables.cohort.program import outcome_json
from fedjob_workloads._tables.project.gate import ProjectGate
from fedjob_workloads._tables.reading.frozen import load_cohort
from fedjob_workloads._tables.survey.statistic import SurveyStatistic

KEY = f"ed25519:{'0' * 64}"
MAX_ROUNDS = 200


class Exchange(NamedTuple):
    """One secure sum."""

    name: str
    totals: dict
    answer: Callable
    """Computes the part of a member's loaded job again, for the same question."""
    state: dict | None = None
    """The arrays that all sites have received for a round."""


@dataclass
class Analysis:
    """A job, and all that its hub has read."""

    formula: str
    job: object
    cohorts: dict
    members: dict
    screening: Transcript = None
    refusal: str = None
    clearance: object = None
    preparation: object = None
    survey: object = None
    result: object = None
    exchanges: list = field(default_factory=list)
    """The sums after the screening."""

    def totals(self, name):
        """Return the totals of a sum such as ``model.score``, from each exchange that has it."""
        return [exchange.totals[name] for exchange in self.exchanges if name in exchange.totals]

    @property
    def report(self):
        final = RoundRecord.model_construct(
            round=1,
            digest="sha256:" + "0" * 64,
            committed_at=datetime(2026, 1, 1, tzinfo=UTC),
            contributors=[Contribution.model_construct(client=index, examples=1) for index in range(len(self.members))],
            results=[self.result],
        )
        records = [RoundRecord.model_construct(survey=self.survey), final]
        results = JobResults(job=self.job, records=records, preparation=self.preparation, tensors={})
        return fedjob.Report(report_of(results))


class LocalProject:
    """Freezes a table with the columns ``site`` and ``id``. Columns of words are its declared categories."""

    def __init__(self, folder, table, statistics=None, **proposal):
        self._statistics = {"allowQuantiles": True, **(statistics or {})}
        self.folder = folder
        self.analyses = []
        self.sites = tuple(table.site.unique())
        columns = table.drop(columns=["site", "id"])
        self.categories = {
            name: None if values.dtype.kind in "if" else sorted(values.dropna().unique())
            for name, values in columns.items()
        }
        self._proposal = {"name": "risk", "purpose": "Risks", "researchers": ["ada"], "until": "2999-01-01", **proposal}
        self._policies = {}
        self._revision = 0
        self.freeze(table)

    def freeze(self, table, **amendment):
        """Let all sites export their rows, and approve the next revision."""
        self._revision += 1
        declared = [
            {"name": name, "kind": "Category" if levels else "Number", "categories": levels}
            for name, levels in self.categories.items()
        ]
        of_hub = {"hub": KEY, "revision": self._revision, "keys": {"ada": KEY}, "declared": declared}
        proposal = self._proposal | amendment
        self.document = Project(**proposal, **of_hub, data="patients", columns=[*self.categories], sites=self.sites)
        offer = {name: {"categories": levels} for name, levels in self.categories.items()}
        data = {"patients": {"name": "table", "path": "patients.csv", "group": "id", "offer": offer}}
        models = ("linear", "logistic", "poisson", "negbin", "ordinal", "cox", "finegray")
        trainers = [f"builtin:{name}" for name in models]
        for site in self.sites:
            self._folder_of(site).mkdir(parents=True, exist_ok=True)
            state = self.folder / site
            table[table.site == site].drop(columns="site").to_csv(state / "patients.csv", index=False)
            policy = {"strict": True, "statistics": self._statistics, "data": data, "trainers": trainers}
            (state / "site.yaml").write_text(json.dumps(policy))
            self._policies[site] = read_site(state / "site.yaml")
            with mock.patch.object(changes, "_run_child", outcome_json):
                changes.freeze(self._policies[site], self.document, self._folder_of(site), state)

    def forget(self, site, patient):
        with mock.patch.object(changes, "_run_child", outcome_json):
            outcome = changes.forget(self._policies[site], self._folder_of(site).parent, "patients", [patient])
        return outcome.removals[self.document.name]

    def declare(self, column, **rule):
        """Let all sites add keys to the rule of a column, without a new cohort."""
        for site in self.sites:
            file = self.folder / site / "site.yaml"
            policy = json.loads(file.read_text())
            policy["data"]["patients"]["offer"][column] |= rule
            file.write_text(json.dumps(policy))
            self._policies[site] = read_site(file)

    def ask(self, formula, *, is_exception=False, may_fail_check=False, **settings):
        """Run a study as far as the sites allow."""
        parameters = as_in_manifest({"formula": formula, **settings})
        analysis = self._screened(formula, settings, is_exception=is_exception)
        if analysis.clearance:
            _survey(analysis, parameters)
            assert may_fail_check or not analysis.survey.errors, analysis.survey.errors
        if analysis.preparation:
            run_recorded(analysis, Study(**parameters))
        return analysis

    def tried(self, *models, trial="first"):
        """Return the refusal of each formula in a trial, or ``None``."""
        refusals = []
        for formula in models:
            analysis = self._screened(formula, {}, trial=trial)
            assert analysis.clearance is None
            refusals.append(analysis.refusal)
        return refusals

    def _screened(self, formula, settings, **granted):
        job = self._job(as_in_manifest({"formula": formula, **settings}))
        scope = analysis_of(job, Pins(job.spec.rounds, code=None, init_from=None))
        cohorts = {site: load_cohort(self._folder_of(site)) for site in self.sites}
        members = {site: self._member(site, scope, cohorts[site], granted) for site in self.sites}
        analysis = Analysis(f"{formula} {settings or ''}".strip(), job, cohorts, members)
        self.analyses.append(analysis)
        _screen(analysis)
        return analysis

    def fit(self, formula, **settings):
        """Run a study that the sites must accept."""
        analysis = self.ask(formula, **settings)
        assert analysis.refusal is None, analysis.refusal
        return analysis

    def _folder_of(self, site):
        return self.folder / site / "projects" / self.document.name

    def _job(self, parameters):
        read = {key for model in Study(**parameters).selections().values() for key in model.read}
        columns = [{"name": name, "categories": levels} for name, levels in self.categories.items() if name in read]
        asked = {"model": {"name": "none"}, "strategy": {"name": "Study", "parameters": parameters}}
        job = requested_job(parse_analysis(asked | {"columns": columns, "rounds": MAX_ROUNDS}), self.document, "heart")
        metadata = job.metadata.model_copy(update={"uid": f"{self.document.name}-{len(self.analyses)}"})
        return job.model_copy(update={"metadata": metadata, "status": FederatedJobStatus(layout=layout(job.spec))})

    def _member(self, site, scope, cohort, granted):
        state = self.folder / site
        folder = state / scope.config.job_uid
        folder.mkdir()
        project = ProjectMandate(
            document=self.document,
            researcher="ada",
            folder=self._folder_of(site),
            cohort=cohort.state.version,
            **granted,
        )
        rule = SecureRule(parties={name: site_identity(self.folder / name).public for name in self.sites})
        columns = self.document.columns
        mandate = Mandate(site=site, analysis=scope, folder=folder, rule=rule, columns=columns, project=project)
        policy = under_mandate(self._policies[site], mandate)
        settings = Settings(site=policy, server_urls=("http://127.0.0.1:1",), state_dir=state)
        member = load_job(permitted(policy, scope.config_of(site)), settings)
        ProjectGate(mandate, state).watch(member)
        return member


def _contribution(statistic, state, member):
    site = AnsweringSite(member, policy=None, task=None, model=None, recorder=None)
    return site.contribution(statistic, state)


def _add_up(analysis, statistic, question):
    """Return the result of a masked statistic, and its exchange."""
    state = Inquiry(question=question, is_masked=True)
    parts = [_contribution(statistic, state, member) for member in analysis.members.values()]
    state = Inquiry(question=question, is_masked=True, schemas=dict(enumerate(part.get(SCHEMA) for part in parts)))
    names = statistic.layout(state)
    totals = {name: sum(part.get(name, 0) for part in parts) for name in names}

    def answer(member):
        part = _contribution(statistic, state, member)
        return {name: part.get(name, 0) for name in names}

    result = statistic.update(state, Totals(totals, dict.fromkeys(range(len(parts)), 1), len(parts))).result
    return result, Exchange(statistic.purpose.value, totals, answer)


def _screen(analysis):
    def step_after(transcript):
        state = Inquiry(question=transcript)
        steps = [member.screener.next_step(transcript) for member in analysis.members.values()]
        return Screening().update(state, Totals({"answer": dict(enumerate(steps))}, {}, len(steps))).result

    transcript = Transcript(terms=step_after(Transcript()).terms)
    while (step := step_after(transcript)).size:
        counting = COUNTING_STATISTICS[len(transcript.totals)]
        transcript, _ = _add_up(analysis, counting, AskedCounts(transcript=transcript, size=step.size))
    analysis.screening = transcript
    analysis.refusal = step.refusal
    analysis.clearance = step.clearance
    for member in analysis.members.values() if step.clearance else ():
        member.screener.open_for_survey(step.digest)
        member.screener.commit()


def _survey(analysis, parameters):
    (survey, preparation), exchange = _add_up(analysis, SurveyStatistic(model="none"), Question())
    analysis.exchanges.append(exchange)
    checks = survey_checks("none", "Study", parameters, {})
    for check in checks:
        if not survey.errors and (question := check.question_after(survey, preparation)):
            findings, exchange = _add_up(analysis, check, question)
            analysis.exchanges.append(exchange)
            survey = with_findings(survey, check.purpose, findings)
            checks += check.further_checks(findings)
    analysis.survey = survey
    analysis.preparation = None if survey.errors else preparation


def run_recorded(analysis, algorithm):
    """Run the rounds after the survey, and keep the totals of each."""
    finish = RoundStep.finish

    def answer(step, member):
        return algorithm.contribute(step.state, ClientSite(member.table, base=None, train=None))

    def record(step, totals):
        assert not analysis.clearance or set(totals.weights.values()) == {1}
        values = {name: np.array(total) for name, total in totals.values.items()}
        name = f"round {step.state.round}"
        analysis.exchanges.append(Exchange(name, values, partial(answer, step), dict(step.state.arrays)))
        return finish(step, totals)

    tables = [member.table for member in analysis.members.values()]
    for table in tables:
        table.prepare(analysis.preparation)
    with mock.patch.object(RoundStep, "finish", record):
        (analysis.result,) = run_rounds(algorithm, tables, analysis.preparation, rounds=MAX_ROUNDS).results
