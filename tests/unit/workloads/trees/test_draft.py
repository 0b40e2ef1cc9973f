"""``fedjob init --model trees``, from files and from a catalogue."""

import pytest
import yaml

import fedjob
from fedjob._manifest.checks import problems_here
from fedjob._manifest.reading import load_manifest
from tests.integration.steering import invoke
from tests.support.cohorts import cohort, cohorts, write_table
from tests.unit.cli.federation.test_catalogue import OFFERS, drafted, offer, words

FOR_TREES = {"trainers": ["builtin:trees"], "algorithms": ["Boosting"], "consents": ["allowQuantiles"]}


def init(folder, sites, *options):
    files = [write_table(folder / f"{name}.csv", columns) for name, columns in sites.items()]
    done = invoke("init", "--model", "trees", *options, *(f"--table={file}" for file in files), cwd=folder)
    assert done.exit_code == 0, done.stdout + done.stderr
    assert problems_here(load_manifest(folder / "job.yaml", ())) == []
    text = (folder / "job.yaml").read_text()
    return yaml.safe_load(text)["spec"], done.stdout + text


def test_the_draft_has_the_usual_settings_and_stops_early(tmp_path):
    sites = cohorts()
    sites["north"]["weight"] = [""] * 80 + [*sites["north"]["weight"][80:]]
    spec, text = init(tmp_path, sites, "--label", "ill")
    assert (spec["rounds"], spec["model"]) == (100, {"name": "trees", "parameters": {"depth": 6, "learningRate": 0.1}})
    assert (spec["objective"], spec["stop"]) == ({"metric": "loss", "mode": "Min"}, {"patienceRounds": 20})
    assert not spec.keys() & {"strategy", "training"}
    assert "is missing in most rows" in text
    assert not any(word in text for word in ("fill", "indicator", "localBaseline", "--formula"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("model", "label", "stated"),
    [
        ("logistic", "ill", {"classes": ["0", "1"]}),
        ("logistic", "ward", {"classes": ["east", "main", "west"]}),
        ("linear", "cost", {"numeric": ["cost"]}),
    ],
)
def test_with_secure_sums_the_draft_states_what_the_label_is(tmp_path, model, label, stated):
    spec, _ = init(tmp_path, cohorts(model), "--label", label, "--secure-aggregation")
    assert spec["data"]["parameters"] == {"label": label, **stated}


@pytest.mark.costly
@pytest.mark.parametrize(("options", "has_figures"), [((), True), (("--secure-aggregation",), False)])
def test_only_a_manifest_without_privacy_describes_the_rows(tmp_path, options, has_figures):
    init(tmp_path, cohorts(), "--label", "ill", *options)
    assert ("Found in the training rows" in (tmp_path / "job.yaml").read_text()) is has_figures


@pytest.mark.slow
def test_a_rare_value_that_every_site_would_read_in_the_manifest_is_pointed_out(tmp_path):
    sites = cohorts()
    sites["north"]["ward"] = ["isolation"] * 3 + [*sites["north"]["ward"][3:]]
    _, text = init(tmp_path, sites, "--label", "ill", "--secure-aggregation")
    assert "privacy.columns names values of 'ward' that fewer than 5 rows have" in text


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["spec.data.parameters.heldOut=0.05", "spec.evaluation.modes=[]"])
def test_nothing_stops_early_without_enough_held_out_rows(tmp_path, setting):
    spec, _ = init(tmp_path, cohorts(), "--label", "ill", "--set", setting)
    assert not spec.keys() & {"objective", "stop"}


@pytest.mark.slow
def test_python_drafts_the_same(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    init(tmp_path, {"north": cohort(0, 200)}, "--label", "ill")
    assert fedjob.Job.from_tables("north.csv", label="ill", model="trees").spec == fedjob.Job.from_yaml("job.yaml").spec


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--formula y~x", "trees have no formula"),
        ("--time t --event y", "trees predict no time"),
        ("--label y --set spec.training.learningRate=0.3", "set spec.model.parameters.learningRate"),
        ("--label y --set spec.model.parameters.depth=30", "spec.model.parameters.depth"),
        ("--label y --set spec.strategy.name=Newton", "remove spec.strategy"),
    ],
)
def test_wrong_usage_writes_nothing(tmp_path, arguments, message):
    (tmp_path / "a.csv").touch()
    done = invoke("init", "--table", "a.csv", "--model", "trees", *arguments.split(), cwd=tmp_path)
    assert (done.exit_code, message in done.stderr, (tmp_path / "job.yaml").exists()) == (2, True, False), done.stderr


@pytest.mark.parametrize(
    ("given", "stated"),
    [
        ({"label": "ill"}, {"classes": ["no", "yes"]}),
        ({"label": "ward"}, {"classes": ["a", "b", "c"]}),
        ({"label": "stage"}, {"classes": ["1", "2", "3"]}),
        ({"label": "stage", "numeric": ["stage"]}, {}),
        ({"label": "age"}, {"numeric": ["age"]}),
    ],
)
def test_the_catalogue_decides_between_classes_and_a_number(given, stated):
    offers = dict.fromkeys(OFFERS, offer({"ward": words("c", "a", "b")}, **FOR_TREES))
    spec = drafted(offers, model="trees", **given).document["spec"]
    assert spec["data"]["parameters"] == given | stated
    assert ("strategy" in spec, "stop" in spec, "secureAggregation" in spec["privacy"]) == (False, True, True)


def test_sites_that_do_not_list_trees_are_named():
    with pytest.raises(
        fedjob.ManifestError, match="north, south, east: trainers: 'builtin:trees' is not allowed"
    ) as found:
        drafted(model="trees", label="ill")
    assert "Boosting" not in str(found.value)


def test_trees_without_secure_sums_need_the_consent_of_each_site():
    plain = FOR_TREES | {"requires_secure_aggregation": False}
    offers = {"north": offer(**plain | {"consents": ["allowQuantiles", "allowSmallGroups"]}), "south": offer(**plain)}
    with pytest.raises(fedjob.ManifestError, match=r"external: south: statistics\.allowSmallGroups: .* histograms"):
        drafted(offers, model="trees", label="ill")
    assert "privacy" not in drafted({"north": offers["north"]}, model="trees", label="ill").document["spec"]
