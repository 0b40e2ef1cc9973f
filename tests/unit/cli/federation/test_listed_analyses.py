"""Which drafted jobs an entry of ``analyses`` covers. Each job is built as a researcher's call builds it."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from fedjob_operator._api.resolve import layout
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._build.job_scope import Pins, analysis_of
from fedjob_operator._build.requested_job import requested_job
from fedjob_protocol._federation.analyses import ListedAnalysis, analysis_in, covers, entry_to_paste
from fedjob_protocol._federation.entry_problems import entry_problems
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.project_api import ProjectView
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._federation.workload import Sample
from fedjob_workloads._studies.analyses import ComparedStudy
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._tables.api.arguments import split_parameters
from fedjob_workloads._tables.drafting.federation.project_draft import draft_request
from fedjob_workloads._tables.drafting.request import TablesRequest

KEY = f"ed25519:{'0' * 64}"
COLUMNS = [
    {"name": "ill", "kind": "Category", "categories": ["no", "yes"]},
    {"name": "Sex", "kind": "Category", "categories": ["female", "male"]},
    {"name": "stage", "kind": "Number", "categories": ["1", "2", "3"]},
    *({"name": name, "kind": "Number"} for name in ("age", "weight", "days")),
]
OFFER = {
    "data": {"patients": {"format": "table", "columns": COLUMNS}},
    "trainers": [f"builtin:{name}" for name in ("logistic", "linear", "ordinal", "cox", "trees")],
    "algorithms": ["Study", "Boosting"],
    "consents": ["allowQuantiles", "allowSmallGroups", "allowSiteEstimates"],
}
THREE = ("north", "south", "east")
PLAN = {
    "formula": "ill ~ age + sex",
    "subset": "age >= 18",
    "models": {"crude": "ill ~ age", "men": {"subset": 'sex == "male"'}, "heavy": "ill ~ age + weight"},
}
TREES = {"label": "ill", "model": "trees"}


def project_with(entry, sites=THREE, **fields):
    document = {"name": "risk", "purpose": "Risks", "researchers": ["ada"], "keys": {"ada": KEY}, "hub": KEY}
    document |= {"data": "patients", "columns": [column["name"] for column in COLUMNS], "declared": COLUMNS}
    document |= {"sites": sites, "revision": 1, "until": "2999-01-01", "workloads": ["studies", "trees"]}
    document |= {"derived": {"older": "age >= 65"}, "analyses": [{"name": "it", **entry}] if entry else []}
    return Project.model_validate(document | fields)


def job_for(project, model=None, **arguments):
    table, study = split_parameters({"formula": None, **arguments})
    request = TablesRequest(tables=(), parameters=table, folder=Path(), model=model, study=study)
    view = ProjectView(project=project, offers=dict.fromkeys(project.sites, OFFER))
    job = requested_job(draft_request("heart", view, request).analysis, project, "heart")
    metadata = job.metadata.model_copy(update={"uid": "one"})
    job = job.model_copy(update={"metadata": metadata, "status": FederatedJobStatus(layout=layout(job.spec))})
    scope = analysis_of(job, Pins(job.spec.rounds, code=None, init_from=None))
    return JobScope.model_validate_json(scope.model_dump_json(by_alias=True))


def is_listed(entry, call, **fields):
    project = project_with(entry, **fields)
    assert not [*entry_problems(project.analyses[0], project)]
    return project.listed_as(analysis_in(job_for(project, **call))) == "it"


@pytest.mark.parametrize("sites", [THREE, THREE[:2]])
@pytest.mark.parametrize(
    "entry",
    [
        {"formula": "ill ~ ."},
        {"formula": "ill ~ sex + age", "by": "sex", "describe": "weight", "positive": "yes", "model": "logistic"},
        {"formula": "weight ~ factor(stage) + older", "by": "weight > 80", "robust": True},
        {"formula": "ordered(stage) ~ age", "derived": {"twice": "2 * age"}, "describe": ["twice"]},
        {"formula": "Surv(days, ill) ~ sex", "time_grid": 30.0, "times": [90]},
        {"formula": "ill ~ stage", "categorical": "stage", "reference": {"stage": 2}},
        PLAN,
        TREES,
        {"label": "weight", "model": "trees", "ignore": ["days"], "heldOut": 0.3},
    ],
    ids=str,
)
def test_an_entry_covers_the_call_with_its_arguments_and_so_does_the_entry_to_paste(entry, sites):
    assert is_listed(entry, entry, sites=sites)
    asked = analysis_in(job_for(project_with(entry, sites), **entry).config)
    pasted = ListedAnalysis.model_validate(json.loads(entry_to_paste("it", asked)))
    assert covers(pasted.analysis(data=None), asked, Sample())


@pytest.mark.parametrize(
    ("term", "factors"),
    [
        ("factor(stage > 1)", set()),
        ("factor(stage)", {"stage"}),
        ("factor(stage, levels = c(1, 2, 3), labels = c(1, 1, 3))", {"stage"}),
    ],
)
def test_an_entry_has_the_categories_that_a_draft_declares(term, factors):
    entry = {"formula": f"weight ~ {term}"}
    declared = job_for(project_with(entry), **entry).config.privacy.columns
    _, listed = ComparedStudy(StudyParameters.model_validate(entry)).inputs({"weight", "stage"})
    assert listed == {column.name for column in declared if column.categories} == factors


@pytest.mark.parametrize(
    ("entry", "call"),
    [
        ({"formula": "ill ~ age + sex"}, {"formula": "ILL~Sex+age", "labels": {"age": "Age"}, "units": {"age": "y"}}),
        (
            {"formula": "ill ~ 1", "subset": "age > 18 & weight < 80"},
            {"formula": "ill~1", "subset": "(weight<80.0)&age>18"},
        ),
        ({"formula": "ill ~ 1", "describe": ["age", "weight"]}, {"formula": "ill ~ 1", "describe": ["weight", "age"]}),
        ({"formula": "ill ~ older"}, {"formula": "ill ~ old", "derived": {"old": "age>=65"}}),
        (PLAN, PLAN | {"models": dict(reversed(PLAN["models"].items()))}),
        (PLAN, PLAN | {"models": None}),
    ],
    ids=str,
)
def test_spelling_order_and_the_words_of_the_report_do_not_matter(entry, call):
    assert is_listed(entry, call)


@pytest.mark.parametrize(
    "change",
    [
        {"subset": "weight < 80"},
        {"subset": "weight <= 80.1"},
        {"subset": "weight <= 80 | age > 1"},
        {"subset": None},
        {"formula": "ill ~ age * older"},
        {"formula": "ill ~ age"},
        {"derived": {"older": "age >= 66"}},
        {"by": "sex"},
        {"describe": "weight"},
        {"positive": "no"},
        {"robust": True},
        {"models": {"crude": "ill ~ age"}},
        {"validation": "Apparent"},
        {"reference": {"ill": "yes"}},
    ],
    ids=str,
)
def test_any_other_change_is_not_listed(change):
    entry = {"formula": "ill ~ age + older", "subset": "weight <= 80"}
    assert not is_listed(entry, entry | change)


def test_a_further_model_runs_alone_only_if_its_table_one_tells_nothing_new():
    crude = {"formula": "ill ~ age", "subset": "age >= 18"}
    assert is_listed(PLAN, crude, complete=["sex"])
    assert not is_listed(PLAN, crude)  # it would describe the patients without a sex too
    assert not is_listed(PLAN, crude | {"formula": "ill ~ age + weight"}, complete=["sex", "weight"])
    assert is_listed(
        PLAN | {"describe": "weight"}, crude | {"formula": "ill ~ age + weight"}, complete=["sex", "weight"]
    )
    assert not is_listed(PLAN, {"formula": "ill ~ age + sex", "subset": 'age >= 18 & sex == "male"'})
    assert not is_listed(PLAN, PLAN | {"models": {"crude": "ill ~ age"}})


def altered(job, path, value):
    document = job.model_dump(mode="json", by_alias=True)
    *outer, last = path
    part = document
    for name in outer:
        part = part[name]
    part[last] = value(part[last]) if callable(value) else value
    return JobScope.model_validate(document)


@pytest.mark.parametrize(
    ("entry", "path", "value"),
    [
        (TREES, ["rounds"], 101),
        (TREES, ["initFrom"], f"sha256:{'0' * 64}"),
        (TREES, ["config", "seed"], 1),
        (TREES, ["config", "model", "parameters", "depth"], 7),
        (TREES, ["config", "algorithm", "parameters", "depth"], 7),
        (TREES, ["config", "data", "parameters", "heldOut"], 0.21),
        (TREES, ["config", "data", "parameters", "label"], "sex"),
        (TREES, ["config", "data", "maxTrainSamples"], 99),
        (TREES, ["config", "privacy", "columns"], lambda columns: columns[1:]),
        ({"formula": "ill ~ ."}, ["config", "privacy", "columns"], lambda columns: columns[1:]),
        ({"formula": "stage ~ 1"}, ["config", "privacy", "columns", 0, "categories"], ["1", "2", "3"]),
        ({"formula": "ill ~ 1"}, ["config", "privacy", "columns", 0, "categories"], ["yes"]),
        ({"formula": "age ~ 1"}, ["config", "privacy", "columns", 0, "mean"], 61.5),
        ({"formula": "age ~ 1"}, ["config", "data", "name"], "staff"),
        ({"formula": "age ~ 1"}, ["config", "trainer"], "mine:Trainer"),
    ],
)
def test_settings_that_only_a_manifest_can_change_count_too(entry, path, value):
    project = project_with(entry)
    assert project.listed_as(analysis_in(altered(job_for(project, **entry), path, value))) is None


def test_a_setting_that_is_added_later_counts():
    class Later(StudyParameters):
        trimming: float = 0.0

    listed = ListedAnalysis(name="it", formula="ill ~ age").analysis("patients")
    studies = [ComparedStudy(Later(formula="ill ~ age", trimming=share)) for share in (0, 0.1)]
    plain, trimmed = (replace(listed, study=study) for study in studies)
    assert covers(trimmed, trimmed, Sample())
    assert not covers(plain, trimmed, Sample())


@pytest.mark.parametrize(
    ("entry", "problem"),
    [
        ({"formula": "ill ~ age +"}, "formula"),
        ({"formula": "ill ~ crp"}, "'crp' is not among the columns"),
        ({"formula": "ill ~ age", "subsets": "age > 1"}, "subsets"),
        ({"formula": "ill ~ age", "sheet": "first"}, "sheet cannot be set in a project"),
        ({"formula": "ill ~ age", "data": "staff"}, "only the data patients"),
        ({"label": "ill"}, "needs a formula, or else a label and a model"),
        ({"label": "ill", "model": "logistic"}, "write a formula, or use trees"),
        (TREES | {"parameters": {"depth": 99}}, "depth"),
        (TREES, "add that to workloads"),
    ],
)
def test_an_entry_that_cannot_run_has_a_problem(entry, problem):
    project = project_with(entry, workloads=["studies"])
    assert problem in "".join(entry_problems(project.analyses[0], project))


def test_the_list_is_a_part_of_the_digest_unless_it_is_empty():
    assert "analyses" not in project_with(None).model_dump_json()
    entries = [None, {"formula": "ill ~ age"}, {"formula": "ill ~ age", "subset": "age > 1"}]
    assert len({project_with(entry).digest for entry in entries}) == len(entries)
    with pytest.raises(ValueError, match="two analyses have the name 'it'"):
        project_with(None, analyses=[{"name": "it", "formula": "ill ~ age"}] * 2)
