"""Drafting and checking a job from the offers of its sites."""

from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml
from click.testing import CliRunner

import fedjob
from fedjob.__main__ import cli
from fedjob._cluster.code import packing
from fedjob._cluster.code.images import Image
from fedjob._federation.checks import CatalogueComparison, check_offers
from fedjob._local.code import Code
from fedjob._manifest.reading import check_document
from fedjob._manifest.request import CatalogueSource
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.units import unit_conflicts, unit_key
from fedjob_workloads._tables.drafting.federation.draft import draft_from
from fedjob_workloads._tables.drafting.request import TablesRequest

COLUMNS = {
    "age": {},
    "weight": {"unit": "kg"},
    "sex": {"kind": "Category", "categories": ["female", "male"]},
    "stage": {"categories": ["1", "2", "3"]},
    "ill": {"categories": ["no", "yes"]},
}
FORMULA = "ill ~ age + weight + sex"
LIST_IT = "list it in the site's policy"


def offer(columns=None, name="patients", *, records=False, **terms):
    given = (COLUMNS | (columns or {})).items()
    listed = [{"name": key, "kind": "Number", **own} for key, own in given if own is not None]
    usual = {
        "trainers": [f"builtin:{model}" for model in ("logistic", "linear", "cox", "softmax")],
        "algorithms": ["FedAvg", "Newton", "Study"],
        "requires_secure_aggregation": True,
    }
    data = {"format": "table", "rows": 200, "columns": listed, "requires_record_privacy": records}
    return SiteOffer(data={name: data}, **usual | terms)


def words(*values):
    return {"kind": "Category", "categories": values}


OFFERS = dict.fromkeys(("north", "south", "east"), offer())


def drafted(offers=OFFERS, formula=None, *, data=None, secure=None, model=None, study=None, **parameters):
    study = {"formula": formula, **(study or {})} if formula else {}
    request = TablesRequest(tables=(), parameters=parameters, folder=Path(), model=model, study=study)
    return draft_from(CatalogueSource(federation="heart", offers=offers, data=data, secure=secure), request)


def a_job(*overrides):
    return check_document(drafted(formula=FORMULA).document, overrides)


def test_a_formula_declares_its_columns_and_levels_only_where_it_needs_them():
    offers = OFFERS | {"east": offer({"stage": {"categories": ["2", "10"]}}), "west": None}
    found = drafted(offers, "ill ~ sex + factor(stage)", study={"subset": "age > 18"})
    assert found.document["spec"]["clientGroups"] == [{"name": "sites", "external": {"federation": "heart"}}]
    assert found.document["spec"]["privacy"]["columns"] == [
        {"name": "ill"},
        {"name": "sex", "categories": ["female", "male"]},
        {"name": "stage", "categories": ["1", "2", "3", "10"]},
    ]
    assert "the model is logistic, and the event is ill = yes" in found.notes[1]
    assert found.notes[-1].startswith("yet to join: west")


def test_an_event_that_only_the_alphabet_decides_is_refused_before_any_site_is_asked():
    offers = dict.fromkeys(OFFERS, offer({"ill": words("ano", "ne")}))
    with pytest.raises(fedjob.DataError, match="'ne' would count as the event"):
        drafted(offers, FORMULA)
    assert "the event is ill = ano" in " ".join(drafted(offers, FORMULA, positive=["ano"]).notes)


@pytest.mark.parametrize(
    ("label", "model", "strategy", "classes"),
    [
        ("ill", "logistic", {"name": "Newton"}, ["no", "yes"]),
        ("age", "linear", {"name": "Newton"}, None),
        ("stage", "linear", {"name": "Newton"}, None),
        ("ward", "softmax", {"name": "FedAvg", "weighting": "Uniform"}, ["a", "b", "c"]),
    ],
)
def test_the_label_decides_model_classes_and_weighting(label, model, strategy, classes):
    spec = drafted(dict.fromkeys(OFFERS, offer({"ward": words("c", "a", "b")})), label=label).document["spec"]
    assert (spec["model"]["name"], spec["strategy"]) == (model, strategy)
    assert spec["data"]["parameters"].get("classes") == classes
    assert {column["name"] for column in spec["privacy"]["columns"]} == {*COLUMNS, "ward"} - {label}


@pytest.mark.parametrize("outcome", [{"label": "ill"}, {"formula": "ill ~ ."}])
def test_a_column_of_only_some_sites_is_left_out_with_a_note(outcome):
    found = drafted(OFFERS | {"east": offer({"stage": None})}, **outcome)
    assert found.document["spec"]["data"]["parameters"]["ignore"] == ["stage"]
    assert "stage" not in str(found.document["spec"]["privacy"])
    assert "only some sites offer: stage" in str(found.notes)


@pytest.mark.parametrize(
    ("words", "name"),
    [
        ([], "study"),
        (["Cox_2.yaml"], "cox-2"),
        (["no.yaml"], "no"),
        (["größe.yaml"], "study"),
        (["cox.yaml", "--set", "metadata.name=other"], "other"),
    ],
)
def test_a_job_is_named_after_its_file(tmp_path, monkeypatch, words, name):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("fedjob._federation.hub.running_hub", lambda *_: SimpleNamespace(offers=lambda: OFFERS))
    done = CliRunner().invoke(cli, ["init", *words, "--federation", "heart", "--formula", FORMULA])
    assert done.exit_code == 0, done.output
    assert [yaml.safe_load(file.read_bytes())["metadata"]["name"] for file in tmp_path.glob("*.yaml")] == [name]


def test_a_draft_warns_if_the_report_will_lack_its_curves():
    formula, offers = "Surv(age, ill) ~ sex + strata(.site)", OFFERS | {"south": offer(consents=["allowEventTimes"])}
    (warning,) = drafted(offers, formula).warnings
    assert warning.startswith("north, east: exact event times are not allowed, so there will be no survival curves")
    assert drafted(offers, formula, study={"timeGrid": 5}).warnings == ()


def test_two_sites_do_without_secure_sums():
    found = drafted({"north": offer(), "south": offer()}, FORMULA)
    assert "privacy" not in found.document["spec"]
    assert "cannot hide fewer than three" in found.notes[0]


def test_a_site_without_the_data_is_no_member_and_the_others_must_allow_that():
    offers = OFFERS | {"west": offer(name="images")}
    found = drafted(offers, FORMULA, data="patients")
    assert found.document["spec"]["clientGroups"][0]["external"]["members"] == [*OFFERS]
    assert "require.secureAggregation: the job leaves out west" in found.warnings[0]
    job = check_document(found.document)
    with pytest.raises(fedjob.ManifestError, match="ChangingRoster"):
        CatalogueComparison(job, offers).check()
    assert CatalogueComparison(job, offers | dict.fromkeys(OFFERS, offer(allow=["ChangingRoster"]))).check() == []


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"formula": "ill ~ wieght"}, "north, south, east: patients has no column 'wieght'; did you mean 'weight'"),
        ({"formula": "ill ~ age + cluster(MRN)"}, "fedjob-client set data.patients.offer.MRN.kind=Identifier"),
        ({"label": "il"}, "did you mean 'ill'"),
        ({"label": "ill", "data": "patient"}, "offer patients, but not 'patient'"),
        ({"label": "ill", "secure": False}, "require.secureAggregation: the job has no secure aggregation"),
        ({"label": "ill", "recode": {"age": {}}}, "is not for a federation"),
        ({"label": "ill", "model": "logistc"}, "logistic"),
        ({"label": "sex", "positive": ["woman"]}, "female, male, but positive lists none"),
        ({"label": "stage", "model": "logistic"}, "list those that count as the event"),
        ({"formula": "Surv(age, ill) ~ sex"}, "needs sums by the time of each event.*allowEventTimes"),
        ({"formula": "ill ~ factor(age)"}, "needs the values of column 'age'"),
        ({"formula": "ill ~ age * .site"}, "allowSiteEstimates"),
        ({"formula": "stage ~ age", "model": "logistic"}, "list those that count as the event"),
        ({"time": "age", "event": "sex"}, "list those that count as the event"),
        ({"formula": "ill ~ age +"}, "formula"),
        ({"label": "ill", "offers": {"north": None}}, "wait for north to join"),
    ],
)
def test_a_draft_that_could_not_run_is_refused(given, message):
    with pytest.raises(fedjob.FedjobError, match=message):
        drafted(**given)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("south", "message"),
    [
        (offer(name="cases"), f"data: 'patients' is not known here; {LIST_IT} (the site offers cases;"),
        (
            offer({"weight": None, "weight_in_kilos": {}}),
            "patients has no column 'weight'; did you mean 'weight_in_kilos'",
        ),
        (offer({"weight": {"unit": "lb"}}), "column 'weight' has the unit 'lb', but 'kg' at north, east"),
        (offer({"sex": {"categories": ["1", "2"]}}), "column 'sex' has the kind Number, but Category at north, east"),
        (offer({"sex": words("m", "w")}), "column 'sex' has m, w, but female, male at north, east"),
        (offer({"sex": words("Female", "Male", "x")}), "column 'sex' has 'x', which privacy.columns lacks"),
        (offer({"sex": words("femal", "male")}), "column 'sex' has 'femal', which privacy.columns lacks; is 'female'"),
        (
            offer(trainers=["builtin:cox"]),
            f"trainers: 'builtin:logistic' is not allowed here; {LIST_IT} (the site allows only builtin:cox)",
        ),
        (
            offer(algorithms=["Newton"]),
            f"algorithms: 'Study' is not allowed here; {LIST_IT} (the site allows only Newton)",
        ),
        (offer(records=True), "require.recordPrivacy: a job on patients needs privacy.differential"),
    ],
)
def test_a_check_names_the_site(south, message):
    with pytest.raises(fedjob.ManifestError) as caught:
        CatalogueComparison(a_job(), OFFERS | {"south": south}).check()
    (problem,) = caught.value.problems
    assert problem.message.startswith(f"south: {message}")


def test_harmless_differences_pass_and_an_unstated_unit_is_a_warning():
    south = offer({"sex": words("MALE"), "age": {"categories": ["0"]}, "stage": words("i"), "weight": {}}, trainers=[])
    (warning,) = CatalogueComparison(a_job(), OFFERS | {"south": south}).check()
    assert warning.startswith("south: column 'weight' states no unit")


def test_an_edited_formula_is_told_the_entry_that_it_needs():
    with pytest.raises(fedjob.ManifestError, match=r'add {"name": "stage", "categories": \["1", "2", "3"\]}$'):
        CatalogueComparison(a_job("spec.strategy.parameters.formula=ill ~ age + factor(stage)"), OFFERS).check()


def test_an_unknown_member_is_named():
    with pytest.raises(fedjob.ManifestError, match="heart has no site nort, only north"):
        CatalogueComparison(a_job("spec.clientGroups[0].external.members=[nort, south, east]"), OFFERS)


def test_latecomers_cannot_outvote_the_unit_that_a_job_began_with():
    analysis = JobScope.model_construct(config=CatalogueComparison(a_job(), OFFERS).config, sites=(*OFFERS, "west"))
    offers = dict.fromkeys(OFFERS, offer({"weight": {"unit": "lb"}})) | {"north": offer()}
    assert unit_conflicts(analysis, offers).keys() == {"north"}
    assert unit_conflicts(analysis, offers, settled=["north"]).keys() == {"south", "east"}


def test_units_differ_by_more_than_their_spelling():
    assert [*map(unit_key, ["\N{MICRO SIGN}mol / L", "mm Hg", "Years"])] == [
        *map(unit_key, ["umol/l", "mmhg", "years"])
    ]
    assert len({*map(unit_key, ["g/l", "G/l", "mU", "MU"])}) == 4


@pytest.fixture
def own(tmp_path):
    (tmp_path / "own.py").write_text("class Own: ...")
    return check_document(drafted(label="ill", model="softmax").document, ["spec.clientGroups[0].trainer=own:Own"])


def test_code_is_sent_unless_all_sites_have_the_class(own, tmp_path):
    having, asking, code = offer(trainers=["own:Own"]), offer(accepts_code=True), Code(tmp_path)
    assert not check_offers(own, dict.fromkeys(OFFERS, having), code)
    assert check_offers(own, dict.fromkeys(OFFERS, asking), code)
    with pytest.raises(fedjob.ManifestError, match=": east: code: the job brings code"):
        check_offers(own, dict.fromkeys(OFFERS, asking) | {"east": offer()}, code)


@pytest.mark.parametrize(("goes_to_sites", "groups"), [(True, ["sites"]), (False, [])])
def test_code_for_an_evaluator_names_the_sites_only_if_they_need_it(own, tmp_path, monkeypatch, goes_to_sites, groups):
    monkeypatch.setattr(packing, "default_image", lambda *_, **__: Image.STOCK)
    job = check_document(
        own.model_dump(mode="json", by_alias=True, exclude_unset=True), ["spec.evaluation.modes=[Evaluator]"]
    )
    archive = packing.archive_for(None, job, Code(tmp_path, goes_to_sites=goes_to_sites), is_wanted=False, include=())
    assert (archive.files, archive.fields["groups"]) == (["own.py"], groups)


def test_an_expression_in_by_becomes_a_derived_column():
    study = {"by": "age > 65", "models": [{"name": "other", "by": "age > 50"}, {"name": "same", "by": "age>65"}]}
    parameters = drafted(formula="ill ~ age", study=study).document["spec"]["strategy"]["parameters"]
    definitions = {each["name"]: each["expression"] for each in parameters["derived"]}
    groups = [definitions[model["by"]] for model in (parameters, *parameters["models"])]
    assert groups == ["age > 65", "age > 50", "age > 65"]


def test_a_plan_declares_the_columns_of_all_models():
    models = [
        {"name": "weighted", "propensity": "sex ~ older + factor(stage)"},
        {"name": "size", "formula": "weight ~ sex"},
    ]
    study = {"derived": [{"name": "older", "expression": "age > 60"}], "models": models}
    columns = drafted(OFFERS, "ill ~ sex", study=study).document["spec"]["privacy"]["columns"]
    assert [column["name"] for column in columns] == ["age", "ill", "sex", "stage", "weight"]
    assert columns[3]["categories"] == ["1", "2", "3"]
    with pytest.raises(fedjob.FedjobError, match="height"):
        drafted(OFFERS, "ill ~ sex", study={"models": [{"name": "size", "formula": "height ~ sex"}]})
    with pytest.raises(fedjob.FedjobError, match=r"negbin.*in model 'counts'"):
        drafted(OFFERS, "age ~ sex", study={"models": [{"name": "counts", "model": "negbin"}]})
