"""No sum leaves a site for an analysis that its steward has not approved, whichever way the analysis comes.

The site is real, and the test is its hub. Only a member computes sums, and in a federation only the agent starts one.
So all that the hub can get before then is the agent's decision, and the audit log has to agree with that.
"""

import json
from dataclasses import replace

import pytest
import yaml

from fedjob._manifest.reading import check_document
from fedjob._manifest.request import CatalogueSource
from fedjob_agent._approval.desk import Desk
from fedjob_agent._approval.standing_limits import read_limits
from fedjob_agent._commands.site_options import SiteOptions
from fedjob_agent._offer.catalogue import stated_offer
from fedjob_agent._policy.listed import check_listed
from fedjob_agent._policy.manifest import decisions
from fedjob_agent._running.jobs import SiteJobs
from fedjob_client._tasks.transfer.aggregator import open_session
from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_operator._api.resolve import layout
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._build.job_scope import Pins, analysis_of
from fedjob_operator._build.requested_job import requested_job
from fedjob_protocol._federation.project_api import ProjectView
from fedjob_protocol._runtime.process import utc_now
from fedjob_workloads._tables.api.listed import requested_tables
from fedjob_workloads._tables.drafting.federation.draft import draft_from
from fedjob_workloads._tables.drafting.federation.project_draft import draft_in_project, draft_request
from tests.support.parties import Member
from tests.support.queries import Medians
from tests.unit.agent.approval.hospital import SITES, an_analysis
from tests.unit.agent.projects.site import PASS, ProjectSite, a_project
from tests.unit.client.policy import strict_member

OFFER = {
    "age": {"kind": "Number"},
    "weight": {"kind": "Number"},
    "arm": {"kind": "Category", "categories": ["drug", "placebo"]},
    "ill": {"kind": "Number", "categories": ["0", "1"]},
}
TRAINERS = ["builtin:logistic", "builtin:trees"]
STUDY = {"formula": "ill ~ age + arm", "by": "arm", "subset": "weight <= 80"}
TREES = {"label": "ill", "model": "trees"}
LISTED = {"study": STUDY, "trees": TREES | {"parameters": {"depth": 3}, "rounds": 20}}
UNLISTED = {"study": STUDY | {"subset": "weight < 80"}, "trees": TREES}
OWN = "tests.support.queries:Medians"
REASONS = ("", "the analysis is not listed, so the steward has to approve it")


class Site(ProjectSite):
    def __init__(self, path, sites=SITES, **policy):
        super().__init__(path, trusts=False)
        statistics = {"allowQuantiles": True, "allowSmallGroups": True, "allowSiteEstimates": True}
        self.edit(entry={"offer": OFFER}, trainers=TRAINERS, statistics=statistics, **policy)
        self.list_keys(sites, waives=len(sites) < 3)
        self.offers = dict.fromkeys(sites, stated_offer(self.policy, {}))

    def accept_project(self):
        declared = [{"name": name, **column} for name, column in OFFER.items()]
        fields = {"sites": [*self.offers], "workloads": ["studies", "trees"], "analyses": LISTED}
        self.accept(a_project(columns=[*OFFER], declared=declared, **fields))
        self.view = ProjectView(project=self.project, offers=self.offers)

    def by_call(self, arguments):
        request, _ = requested_tables(self.project, arguments, None)
        return self.scope(requested_job(draft_request("heart", self.view, request).analysis, self.project, "heart"))

    def by_manifest(self, arguments):
        request, _ = requested_tables(self.project, arguments, None)
        return self.scope(check_document(draft_in_project("heart", self.view, request).document))

    def single(self, arguments):
        request, _ = requested_tables(a_project(), arguments, None)
        if arguments.get("model") == "logistic":
            request = replace(request, overrides=["spec.strategy.name=Newton"])
        source = CatalogueSource(federation="heart", offers=self.offers, data=None, secure=None)
        return self.scope(check_document(draft_from(source, request).document))

    def scope(self, job):
        document = job.model_dump(mode="json", by_alias=True, exclude_unset=True)
        document["metadata"]["uid"] = f"{next(self._numbers):08}"
        document["spec"]["clientGroups"][0]["external"]["members"] = [*self.offers]
        job = type(job).from_document(document)
        job = job.model_copy(update={"status": FederatedJobStatus(layout=layout(job.spec))})
        return analysis_of(job, Pins(job.spec.rounds, code=None, init_from=None))

    def assert_sends_nothing(self, verdict="AwaitingApproval"):
        """Poll as the agent does, with a hub that already offers the member's pass."""
        review = SiteJobs(self.folder, Desk(self.folder)).review([self.notice], self.policy)
        assert not review.launches
        told = review.decisions[self.notice.uid].model_dump(mode="json", by_alias=True)
        message = told["message"]
        assert message in REASONS or verdict == "Refused"
        known = {"analysis": self.notice.analysis, "keys": self.notice.keys, "hasResults": False}
        assert told == {"verdict": verdict, "message": message, **known}
        lines = [line for line in self.audit() if line.get("job_uid") == self.notice.uid]
        assert {(line["task"], line["sent_bytes"]) for line in lines} == {("decision", 0)}
        assert lines[-1]["told"] == told

    def assert_waits_for_steward(self):
        self.assert_sends_nothing()
        self.show()  # reading it computes on the rows
        self.assert_sends_nothing()
        self.approve()
        assert self.runs_member()


@pytest.mark.parametrize("kind", LISTED)
@pytest.mark.parametrize("way", [Site.by_call, Site.by_manifest], ids=["call", "manifest"])
@pytest.mark.parametrize("sites", [SITES, SITES[:2]], ids=["three", "two"])
def test_in_a_project(tmp_path, sites, way, kind):
    site = Site(tmp_path, sites, approval="Policy")
    site.accept_project()
    assert site.ask(way(site, {"formula": kind})) == "Approved"
    assert site.runs_member()
    site.ask(way(site, UNLISTED[kind]))
    site.assert_waits_for_steward()
    assert site.ask(way(site, UNLISTED[kind])) == "Approved"


@pytest.mark.parametrize(
    "arguments", [STUDY, TREES, {"label": "ill", "model": "logistic"}], ids=["study", "trees", "newton"]
)
@pytest.mark.parametrize("approval", ["Ask", "Policy"])
def test_as_a_single_job(tmp_path, approval, arguments):
    site = Site(tmp_path, approval=approval)
    for _ in range(2):  # the rows may have changed, so one approval does not cover a repetition
        site.announce(site.single(arguments), member_pass=PASS)
        site.assert_waits_for_steward()
    site.review.approve_standing(site.notice.uid, read_limits(utc_now().date().isoformat(), "2", utc_now()))
    assert site.announce(site.single(arguments), member_pass=PASS) == "Approved"


def test_the_policy_still_approves_trainings_and_the_analyses_that_it_lists(tmp_path):
    site = Site(tmp_path, SITES[:2], approval="Policy", analyses={"main": "ill ~ age"})
    assert site.announce(an_analysis(sites=SITES[:2])) == "Approved"
    assert site.announce(site.single({"formula": "ill~age"})) == "Approved"
    site.edit(approval="Ask", trustResearchers=True)
    assert site.answer() == "AwaitingApproval"


def test_from_a_hub_that_alters_or_replays_a_listed_analysis(tmp_path):
    site = Site(tmp_path, approval="Policy")
    site.accept_project()
    listed = site.by_call(STUDY)
    assert site.ask(listed) == "Approved"
    signed = {"request": site.notice.request, "member_pass": PASS}
    altered = site.by_call(UNLISTED["study"])
    same_job = altered.model_copy(
        update={"config": altered.config.model_copy(update={"job_uid": listed.config.job_uid})}
    )
    for job in (site.by_call(STUDY), altered, same_job):
        site.announce(job, **signed)
        site.assert_sends_nothing("Refused")

    site.ask(site.by_call(UNLISTED["study"]))  # with a researcher's help
    site.assert_sends_nothing()

    approved = site.project
    site.propose(approved.model_copy(update={"analyses": a_project(analyses=UNLISTED).analyses, "revision": 2}))
    site.ask(site.by_call(UNLISTED["study"]), project=approved.digest)
    site.assert_sends_nothing()

    site.announce(site.single(STUDY), member_pass=PASS)  # without the project's rules
    site.assert_sends_nothing()


@pytest.mark.parametrize(
    "arguments", [STUDY, TREES, {"label": "ill", "model": "logistic"}], ids=["study", "trees", "newton"]
)
async def test_at_a_member_outside_a_federation(tmp_path, arguments):
    job = Site(tmp_path / "drafting", SITES[:2]).single(arguments).config_of("north")
    statistics = {"allowQuantiles": True, "allowSmallGroups": True, "allowSiteEstimates": True}

    async def answers(job, **policy):
        site = strict_member.Member(tmp_path, trainers=TRAINERS, statistics=statistics, **policy).site
        async with open_session(None) as session:
            member = Member(Settings(site=site, server_urls=("http://127.0.0.1:1",), state_dir=tmp_path), session)
            survey = {"jobUid": job.job_uid, "clients": [0], "round": 0, "purpose": "Survey", "question": {}}
            try:
                taken = await member.call("PUT", "/v1/job", job.model_dump(mode="json", by_alias=True))
                return taken, await member.call("POST", "/v1/steps?wait=30", survey)
            finally:
                await member.close()

    refusal, survey = await answers(job)
    assert "code" in survey
    assert "answers" not in survey
    entry = yaml.safe_load(refusal["detail"].partition("analyses there: ")[2])
    _, survey = await answers(job, analyses=[entry])
    assert survey["answers"]["0"]["value"]["rows"] > 0
    refusal, survey = await answers(job.model_copy(update={"seed": 1}), analyses=[entry])
    assert '"job": {"seed": 1}' in refusal["detail"]
    assert "answers" not in survey


def own_analysis(**parameters):
    algorithm = {"name": OWN, "parameters": parameters, "traits": Medians.traits}
    data = {"name": "patients"}
    return an_analysis(sites=SITES[:2], model={"name": "none"}, data=data, strategy=OWN, algorithm=algorithm)


def test_with_an_installed_algorithm_that_does_not_train(tmp_path):
    site = Site(tmp_path, SITES[:2], approval="Policy", algorithms=[OWN])
    site.announce(own_analysis(columns=["age"]), member_pass=PASS)
    site.assert_sends_nothing()
    site.show()
    site.assert_sends_nothing()
    site.edit(analyses=[{"name": "ages", "algorithm": OWN, "parameters": {"columns": ["age"]}}])
    assert site.answer() == "Approved"
    assert site.announce(own_analysis(columns=["weight"])).startswith("AwaitingApproval")


def test_an_installed_algorithm_needs_an_entry_outside_a_federation(tmp_path):
    def check(job, **policy):
        check_listed(strict_member.Member(tmp_path, algorithms=[OWN], **policy).site, job.config)

    with pytest.raises(RefusedError) as refusal:
        check(own_analysis(columns=["age"]))
    entry = yaml.safe_load(str(refusal.value).partition("analyses there: ")[2])
    assert entry == {"name": "risk", "data": "patients", "algorithm": OWN, "parameters": {"columns": ["age"]}}
    check(own_analysis(columns=["age"]), analyses=[entry])
    with pytest.raises(RefusedError, match="weight"):
        check(own_analysis(columns=["weight"]), analyses=[entry])


@pytest.mark.parametrize("trusts", [False, True])
def test_a_member_outside_a_federation_is_told_what_trust_means(tmp_path, caplog, trusts):
    strict_member.Member(tmp_path, trustResearchers=trusts)
    SiteOptions(file=tmp_path / "site.yaml").read()
    assert ("researchers can read the values of single patients" in caplog.text) == trusts


def test_the_check_of_a_manifest_prints_the_entry_to_paste(tmp_path):
    spec = {"model": {"name": "none"}, "strategy": {"name": "Study", "parameters": STUDY}, "data": {"name": "patients"}}
    spec["clientGroups"] = [{"name": "sites", "external": {"members": ["north"]}}]
    (manifest := tmp_path / "job.yaml").write_text(json.dumps({"spec": spec}))

    def decision(**policy):
        ((_, _, outcome),) = decisions(strict_member.Member(tmp_path, trainers=TRAINERS, **policy).site, manifest)
        return outcome

    entry = yaml.safe_load(str(decision()).partition("analyses there: ")[2])
    assert entry == {"name": "job", "data": "patients", **STUDY}
    assert decision(analyses=[entry]).site_algorithm.name == "Study"
