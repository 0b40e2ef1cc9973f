"""The real members of a project in the test's event loop, with real cohorts and masks. The test is their operator."""

import json
from dataclasses import replace

import numpy as np
import pandas as pd

from fedjob_agent._member.mandated import with_mandate
from fedjob_agent._policy.policy_file import read_site
from fedjob_client._policy.mandate import MANDATE_VARIABLE, Mandate, ProjectMandate
from fedjob_client._policy.policy import SecureRule
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_client._secure.job import site_identity
from fedjob_client.settings import Settings
from fedjob_operator._api.resolve import layout
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._build.job_scope import Pins, analysis_of
from fedjob_operator._build.requested_job import parse_analysis, requested_job
from fedjob_operator._core.steps.secure_totals import unmasked
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._messages.party_api import PartyView, RevealTask, RosterTask
from fedjob_protocol._messages.screening_api import AskedCounts, Transcript
from fedjob_protocol._privacy.secure_api import seal_of
from fedjob_protocol._statistics.interface import Inquiry
from fedjob_protocol._statistics.screening import COUNTING_STATISTICS, Screening
from fedjob_protocol._steps.api import StepTask, StepView
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.algorithms import Totals
from fedjob_workloads._tables.cohort import changes
from fedjob_workloads._tables.survey.statistic import SurveyStatistic
from tests.support.parties import Member

SITES = ("north", "south", "east")
ROWS = {"north": 83, "south": 71, "east": 67}
CATEGORIES = {"sex": ["female", "male"]}
COLUMNS = ("pressure", "age", "sex", "pulse")
KEY = f"ed25519:{'0' * 64}"


class SiteRefusalError(Exception):
    """A site has refused a request in its own name."""


def patients(site):
    """Each site has three women. Only north has a patient aged 51, and one without a pulse."""
    rows = ROWS[site]
    random = np.random.default_rng(rows)
    table = pd.DataFrame({name: random.normal(100, 15, rows).round(1) for name in ("pressure", "pulse", "hdl", "ldl")})
    table["age"] = 2 * random.integers(15, 36, rows)
    table["sex"] = np.where(np.arange(rows) < 3, "female", "male")
    if site == "north":
        table.loc[10, "age"] = 51
        table.loc[11, "pulse"] = np.nan
    return table


class Sites:
    """The folders of three sites."""

    def __init__(self, folder, session):
        self.folder, self.session, self.jobs, self.policies = folder, session, [], {}
        for site in SITES:
            (folder / site).mkdir()
            patients(site).to_csv(folder / site / "patients.csv", index=False)
            self.set_limits(site)
        self.rule = SecureRule(parties={site: site_identity(folder / site).public for site in SITES})

    def allow_overlap(self, *projects):
        for site in SITES:
            self.set_limits(site, allowOverlapWith=projects)

    def set_limits(self, site, table=(), **statistics):
        offer = {name: {"categories": CATEGORIES.get(name)} for name in (*COLUMNS, "hdl", "ldl")}
        data = {"patients": {"name": "table", "path": "patients.csv", "offer": offer, **dict(table)}}
        policy = {
            "strict": True,
            "statistics": statistics,
            "data": data,
            "trainers": ["builtin:linear", "builtin:trees"],
        }
        (file := self.folder / site / "site.yaml").write_text(json.dumps(policy))
        self.policies[site] = read_site(file)

    def projects(self, site):
        return self.folder / site / "projects"

    def history(self, site):
        return ProjectHistory(self.projects(site) / "risk")

    async def job(self, formula, *, project="risk", sites=SITES, exception=(), terms=(), **parameters):
        """Start the members of a study, or of trees if there is no formula; without a project, of an ordinary job."""
        document = _document(project or "none", sites, **dict(terms))
        asked = _study({"formula": formula, "model": "linear", **parameters}) if formula else _trees()
        scope = _scope(document, f"job-{len(self.jobs)}", asked)
        scope = scope.model_copy(update={"config": scope.config.model_copy(update={"project": project})})
        job = Job(scope)
        self.jobs.append(job)
        for site in sites:
            approved = self._approved(site, document, site in exception) if project else None
            job.members[site] = self._member(site, scope, approved)
            await job.join(site)
        return job

    async def verdict(self, formula, **settings):
        return await (await self.job(formula, **settings)).run()

    async def ordinary(self, site, formula, **parameters):
        """Let one site send the plain survey of a study outside any project."""
        job = await self.job(formula, project=None, sites=(site,), **parameters)
        await job.ask(site, SurveyStatistic(), Question(), is_masked=False)

    def _approved(self, site, document, is_exception):
        folder = self.projects(site) / document.name
        folder.mkdir(parents=True, exist_ok=True)
        state = changes.freeze(self.policies[site], document, folder, self.folder / site)
        return ProjectMandate(
            document=document, researcher="ada", folder=folder, cohort=state.version, is_exception=is_exception
        )

    def _member(self, site, scope, project):
        (folder := self.folder / site / scope.config.job_uid).mkdir()
        rule = self.rule if scope.config.privacy else None
        columns = project.document.columns if project else None
        mandate = Mandate(site=site, analysis=scope, folder=folder, rule=rule, columns=columns, project=project)
        (file := folder / "mandate.json").write_text(mandate.model_dump_json(by_alias=True))
        settings = Settings(site=self.policies[site], server_urls=("http://127.0.0.1:1",), state_dir=self.folder / site)
        return Member(with_mandate(settings, {MANDATE_VARIABLE: str(file)}), self.session)


def _document(name, sites, columns=COLUMNS, **terms):
    declared = [
        {"name": column, "kind": "Category" if column in CATEGORIES else "Number", "categories": CATEGORIES.get(column)}
        for column in columns
    ]
    proposal = {"name": name, "purpose": "Risks", "researchers": ["ada"], "data": "patients", "until": "2999-01-01"}
    proposal["workloads"] = ["studies", "trees"]
    proposal |= terms
    return Project(**proposal, columns=columns, sites=sites, hub=KEY, revision=1, keys={"ada": KEY}, declared=declared)


def _trees():
    table = {"label": "pressure", "numeric": ["pressure"]}
    return {"model": {"name": "trees"}, "table": table, "columns": [{"name": "age"}]}


def _study(study):
    named = [name for name in (*COLUMNS, "hdl", "ldl") if name in str(study)]
    columns = [{"name": name, "categories": CATEGORIES.get(name)} for name in named]
    return {"model": {"name": "none"}, "strategy": {"name": "Study", "parameters": study}, "columns": columns}


def _scope(document, uid, asked):
    job = requested_job(parse_analysis(asked | {"rounds": 50}), document, "heart")
    metadata = job.metadata.model_copy(update={"uid": uid})
    job = job.model_copy(update={"metadata": metadata, "status": FederatedJobStatus(layout=layout(job.spec))})
    return analysis_of(job, Pins(job.spec.rounds, code=None, init_from=None))


class Job:
    """One job up to the totals of its survey. `before_call` may wait, crash a member, or raise."""

    def __init__(self, scope):
        self.scope, self.uid, self.members = scope, scope.config.job_uid, {}
        self.answers, self.attempt, self.survey = [], 1, None

    async def before_call(self, site, message):
        pass

    async def call(self, site, path, message, method="POST"):
        if method == "POST":
            await self.before_call(site, message)
        answer = await self.members[site].call(method, path, message.model_dump(mode="json", by_alias=True))
        self.answers.append(answer)
        if problem := answer.get("detail") or answer.get("message"):
            raise SiteRefusalError(f"{site}: {problem}")
        return answer

    async def join(self, site):
        await self.call(site, "/v1/job", self.scope.config_of(site), "PUT")

    async def restart(self, site):
        self.members[site].service.guard.close()
        await self.members[site].restart()
        await self.join(site)

    async def close(self):
        for member in self.members.values():
            await member.close()
            member.service.guard.close()

    async def ask(self, site, statistic, question, *, is_masked=True):
        task = StepTask(
            job_uid=self.uid,
            purpose=statistic.purpose,
            round=0,
            clients=(self.scope.config_of(site).index,),
            question=question,
            masked_attempt=self.attempt if is_masked else None,
        )
        return StepView.model_validate(await self.call(site, "/v1/steps?wait=60", task))

    async def step(self, transcript):
        views = [await self.ask(site, Screening(), transcript, is_masked=False) for site in self.members]
        values = {client: answer.value for view in views for client, answer in view.answers.items()}
        return Screening().update(Inquiry(question=transcript), Totals({"answer": values}, {}, len(views))).result

    async def total(self, statistic, question):
        self.attempt += 1
        parties = [(await self.ask(site, statistic, question)).party for site in self.members]
        roster = tuple(sorted((party.ready for party in parties), key=lambda ready: ready.party))
        mask = RosterTask(job_uid=self.uid, sum=parties[0].sum, roster=roster)
        masked = [await self.call(site, "/v1/secure/roster", mask) for site in self.members]
        reveal = RevealTask(job_uid=self.uid, sum=mask.sum, seal=seal_of(roster))
        seeds = [(await self.call(site, "/v1/secure/reveal", reveal))["seed"] for site in self.members]
        views = [PartyView.model_validate(view | {"seed": seed}) for view, seed in zip(masked, seeds, strict=True)]
        state = Inquiry(question=question, is_masked=True, roster=roster)
        state = replace(state, schemas={party.ready.party: party.blank for party in parties})
        return statistic.update(state, Totals(unmasked(views, statistic.layout(state)), {}, len(views))).result

    async def screen(self):
        step = await self.step(Transcript())
        self.transcript = Transcript(terms=step.terms)
        while (step := await self.step(self.transcript)).size:
            counting = COUNTING_STATISTICS[len(self.transcript.totals)]
            self.transcript = await self.total(counting, AskedCounts(transcript=self.transcript, size=step.size))
        return step

    async def run(self):
        """Return the verdict, after the survey of an accepted analysis."""
        verdict = await self.screen()
        if verdict.clearance:
            self.survey, self.preparation = await self.total(SurveyStatistic(), Question(transcript=verdict.digest))
        return verdict
