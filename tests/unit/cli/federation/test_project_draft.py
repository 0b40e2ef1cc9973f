"""A researcher's request gives the same job everywhere, and cannot carry more than an analysis."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from fedjob import FedjobError
from fedjob.__main__ import cli
from fedjob._federation.project_offers import offers_for
from fedjob._manifest.reading import check_document
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.requested_job import UnfitRequestError, queued_job, subject_of
from fedjob_protocol._federation.project_api import ProjectView, QueuedRequest
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._federation.requests import SignedRequest
from fedjob_workloads._tables.drafting.federation.project_draft import draft_in_project, draft_request
from fedjob_workloads._tables.drafting.request import TablesRequest
from tests.unit.cli.federation.test_catalogue import offer, words

SITES = ("north", "south", "east")
MEMBERS = "spec.clientGroups[0].external.members"
STUDY = {"formula": "ill ~ age + factor(stage)"}
OFFER = offer(
    trainers=["builtin:logistic", "builtin:trees"],
    algorithms=["Study", "Newton", "Boosting"],
    consents=["allowQuantiles", "allowSmallGroups"],
)


def a_view(sites=SITES, offers=(), *, has_ended=False, **changes):
    fields = {"name": "heart-risk", "data": "patients", "researchers": ("coordinator",), **changes}
    project = Project.model_construct(sites=sites, declared=OFFER.data["patients"].columns, **fields)
    all_offers = dict.fromkeys(sites, OFFER) | dict(offers)
    return ProjectView.model_construct(project=project, offers=all_offers, has_ended=has_ended)


def asking(study=STUDY, model=None, privacy=None, **parameters):
    return TablesRequest(tables=(), parameters=parameters, folder=Path(), model=model, study=study, privacy=privacy)


def queued(draft, **changes):
    request = SignedRequest.model_construct(id="a" * 32, subject=draft.subject)
    return QueuedRequest.model_construct(request=request, number=7, analysis=dump(draft.analysis) | changes)


def as_go_reads(text):
    return int(float(text)) if float(text).is_integer() else float(text)


@pytest.mark.parametrize("sites", [SITES, SITES[:2]])
@pytest.mark.parametrize(
    "options",
    [asking(), asking(STUDY | {"by": "sex"}, reference={"stage": 2.0}), asking({}, "trees", label="ill", heldOut=0.25)],
    ids=["study", "options", "trees"],
)
def test_the_signed_subject_survives_hub_and_api_server(options, sites):
    view = a_view(sites, workloads=("studies", "trees"))
    draft = draft_request("heart", view, options)
    job = queued_job(queued(draft), view.project, "heart")
    stored = FederatedJob.from_document(json.loads(json.dumps(dump(job), sort_keys=True), parse_float=as_go_reads))
    assert (stored.metadata.name, subject_of(stored)) == ("heart-risk-7", draft.subject)
    assert (job.spec.privacy is not None) == (len(sites) >= 3)


@pytest.mark.parametrize("options", [asking(), asking({}, "trees", label="ill")], ids=["study", "trees"])
def test_a_request_asks_of_the_sites_what_the_drafted_manifest_does(options):
    view = a_view(workloads=("studies", "trees"))
    manifest = check_document(draft_in_project("heart", view, options).document, [f"{MEMBERS}={list(SITES)}"])
    draft = draft_request("heart", view, options)
    spec = queued_job(queued(draft), view.project, "heart").spec
    assert (draft.subject, spec.objective, spec.stop) == (
        subject_of(manifest),
        manifest.spec.objective,
        manifest.spec.stop,
    )


@pytest.mark.costly
@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"aggregator": {"template": {}}}, "aggregator"),
        ({"name": "../other"}, "name"),
        ({"table": {"testPath": "other.csv"}}, "'testPath' cannot be set"),
        ({"table": {"test_path": "other.csv"}}, "'test_path' cannot be set"),
        ({"strategy": {"name": "own.code:Class"}}, "strategy.name"),
        ({"strategy": {"name": "EntryPoint"}}, "cannot be requested"),
        ({"strategy": {"name": "Study", "parameters": STUDY | {"file": "a"}}}, "file"),
        ({"strategy": {"name": "Study", "parameters": {"formula": "ill ~ system(age)"}}}, "system"),
        ({"model": {"name": "none", "initFrom": {"file": "a"}}}, "initFrom"),
        ({"model": {"name": "language-model"}, "strategy": {"name": "FedAvg"}}, "cannot be requested"),
        ({"model": {"name": "trees"}, "strategy": {"name": "FedAvg"}}, "allows studies, but not trees"),
        ({"rounds": 10**6}, "rounds"),
        ({"rounds": 999}, "the signature is for another job"),
    ],
)
def test_a_request_with_more_than_its_signed_analysis_gets_no_job(changes, cause):
    draft = draft_request("heart", a_view(), asking())
    with pytest.raises(UnfitRequestError, match=cause):
        queued_job(queued(draft, **changes), a_view().project, "heart")


@pytest.mark.parametrize(
    ("view", "options", "cause"),
    [
        (a_view(), asking({"formula": "ill ~ chol"}), "project heart-risk has no column 'chol'"),
        (a_view(), asking(delimiter=";"), "'delimiter' cannot be set in a project"),
        (a_view(), asking(privacy={"secure_aggregation": {"min_parties": 3}, "tls": True}), "omit privacy"),
        (a_view(), asking({}, label="ill"), "allows studies, but not the model logistic"),
        (a_view(has_ended=True), asking(), "has ended"),
        (a_view(offers={"east": offer({"weight": {"unit": "lb"}})}), asking({"formula": "ill ~ weight"}), "unit 'lb'"),
    ],
)
def test_a_mistake_is_refused_before_anything_is_signed(view, options, cause):
    with pytest.raises(FedjobError, match=cause):
        draft_request("heart", view, options)


def test_a_factor_with_merged_levels_declares_the_values_of_its_column():
    options = asking({"formula": "ill ~ factor(stage, levels = c(1, 2, 3), labels = c(1, 1, 3))"})
    columns = draft_request("heart", a_view(), options).analysis.columns
    assert {column.name: column.categories for column in columns}["stage"] == ("1", "2", "3")


def test_levels_stay_those_of_the_project_when_a_site_lists_others():
    later = a_view(offers={"east": offer({"sex": words("female", "male", "diverse")})})
    options = asking({"formula": "ill ~ sex"})
    assert draft_request("heart", later, options).subject == draft_request("heart", a_view(), options).subject


@pytest.mark.parametrize(
    ("view", "overrides", "cause"),
    [
        (a_view(researchers=("analyst",)), [], "takes no manifests; add coordinator"),
        (a_view(), [f"{MEMBERS}=[south, north, east]"], "has the sites north, south, east"),
    ],
)
def test_a_manifest_has_to_fit_its_project(view, overrides, cause):
    job = check_document(draft_in_project("heart", view, asking()).document, overrides)
    with pytest.raises(FedjobError, match=cause):
        offers_for(job.spec, SimpleNamespace(project=lambda _: view))


@pytest.mark.parametrize(
    ("options", "cause"),
    [([], "--project needs --federation"), (["--federation=heart", "--no-secure-aggregation"], "not for a project")],
)
def test_init_refuses_options_that_a_project_sets(options, cause):
    done = CliRunner().invoke(cli, ["init", "--project=heart-risk", "--formula=ill ~ age", *options])
    assert (done.exit_code, cause in done.output) == (2, True)


def test_a_refusal_names_the_arguments_of_fit():
    view = a_view(offers=dict.fromkeys(SITES, offer(trainers=["builtin:cox"], algorithms=["Study"], consents=[])))
    with pytest.raises(FedjobError, match="round the times with time_grid="):
        draft_request("heart", view, asking({"formula": "Surv(age, ill) ~ sex"}))
