"""Tables hold out whole patients, obey a given split, and refuse what would make metrics too good."""

from collections import defaultdict

import numpy as np
import pytest

from fedjob import Job
from fedjob_client._datasets.column_order import column_order
from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_client._datasets.registry import load_dataset
from fedjob_client.errors import ClientError
from fedjob_operator._report.suppression import min_cell
from fedjob_protocol._numerics.sums import added
from fedjob_protocol._tables.summary import Question, SurveyedSite
from fedjob_protocol.config import ClientConfig, DataConfig
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.statistics import summarise
from fedjob_workloads._tables.survey.pooling import pool
from fedjob_workloads._tables.survey.totals import total_summary, with_patient_rows
from tests.support.visits import visits, written

AT = np.arange(60)
SIDES = np.where(AT < 45, "Train", "test")


def table(folder, columns, partition=None, **parameters):
    path = str(written(folder / "rows.csv", columns))
    config = DataConfig(name="table", path=path, partition=partition, parameters={"label": "ill", **parameters})
    return SiteTable(config, "logistic")


def surveyed(site):
    return pool([SurveyedSite(client=0, name="here", summary=summarise(site, Question(), OWN_CLIENT))], "logistic")[0]


@pytest.mark.parametrize("scheme", ["IID", "Dirichlet"])
@pytest.mark.parametrize("reader", ["table", "csv"])
def test_each_patient_is_on_one_side_of_one_client(tmp_path, scheme, reader):
    columns = visits(each=1 + AT % 5, arm=AT % 2)
    parts = []
    for index in range(3):
        site = table(tmp_path, columns, {"scheme": scheme, "count": 3, "index": index}, group="patient_id")
        if reader == "csv":
            site = load_dataset(site.config.model_copy(update={"name": "csv"}))
            assert "patient_id" not in site.train.names
        parts += [site.train.patients, site.test.patients]
    assert sum(map(len, parts)) == 180
    assert sum(len({*part}) for part in parts) == 60
    assert sum(map(len, parts[1::2])) == pytest.approx(36, abs=2)


def test_patients_with_one_row_are_held_out_as_rows_are(tmp_path):
    named, unnamed = (table(tmp_path, visits(each=1), group=group) for group in ("patient_id", None))
    assert named.test.numbers.tolist() == unnamed.test.numbers.tolist()


def test_ids_are_the_same_in_another_export(tmp_path):
    spellings = ([form.format(at) for at in AT] for form in ("{}", "{:04}", " {}.0"))
    sites = [table(tmp_path, visits(patient_id=ids), group="patient_id") for ids in spellings]
    assert len({tuple(site.test.numbers) for site in sites}) == 1


@pytest.mark.parametrize("ignore", [[], ["patient_id", "split"]])
def test_columns_that_are_not_named_are_refused(tmp_path, ignore):
    errors = "\n".join(surveyed(table(tmp_path, visits(split=SIDES), ignore=ignore)).errors)
    assert "both trained on and held out; name it in data.parameters.group" in errors
    assert ("name it in data.parameters.split" in errors) == (not ignore)
    site = table(tmp_path, visits(split=SIDES), ignore=ignore, group="patient_id", split="split")
    assert site.test.numbers.tolist() == [*range(270, 360)]
    assert "split" not in {column.key for column in site.features}
    survey = surveyed(site)
    assert survey.errors == survey.warnings == ()


def test_test_rows_beside_validation_rows_are_left_out(tmp_path):
    recode = {"fold": {"values": {"0": "train", "1": "val", "2": "test"}}}
    site = table(tmp_path, visits(each=1, fold=AT // 20), split="fold", recode=recode)
    assert (site.train.numbers.tolist(), site.test.numbers.tolist()) == ([*range(20)], [*range(20, 40)])


@pytest.mark.parametrize(
    ("changed", "parameters", "message"),
    [
        ({"split": ["train", "test"]}, {"split": "split"}, "a patient has both training and held-out rows"),
        ({"split": ["train"]}, {"split": "split"}, "no row with a label is held out"),
        ({"split": ["train", "later"]}, {"split": "split"}, "line 3 has an unknown word"),
        ({"patient_id": ["7", ""]}, {}, "have no id"),
        ({"patient_id": ["7"]}, {}, "all rows have the same patient"),
        ({}, {"group": "person"}, "no column 'person' for data.parameters.group"),
        ({}, {"group": "ill"}, "also the outcome"),
        ({}, {"numeric": ["patient_id"]}, "neither an input"),
    ],
)
def test_wrong_columns_are_refused(tmp_path, changed, parameters, message):
    columns = visits() | {name: np.resize(cells, 360) for name, cells in changed.items()}
    with pytest.raises(ClientError, match=message):
        table(tmp_path, columns, **{"group": "patient_id"} | parameters)


def test_a_patient_in_both_files_is_refused(tmp_path):
    test_path = written(tmp_path / "test.csv", visits(10, 1))
    with pytest.raises(ClientError, match="a patient has both"):
        table(tmp_path, visits(each=1), group="patient_id", testPath=str(test_path))


@pytest.mark.parametrize(
    ("if_ill", "if_well", "is_told"), [(1, 0, True), (0, 1, True), (1, 0.02, True), (0.5, 0, True), (0.8, 0.4, False)]
)
def test_gaps_can_give_the_label_away(tmp_path, if_ill, if_well, is_told):
    columns = visits(400, 1)
    is_filled = np.random.default_rng(1).random(400) < np.where(columns["ill"], if_ill, if_well)
    survey = surveyed(table(tmp_path, columns | {"days": np.where(is_filled, columns["pulse"], np.nan)}))
    assert ["'days' gives the label away" in line for line in survey.errors] == [True] * is_told


@pytest.mark.parametrize(("having", "hidden_below"), [(4, 33), (5, 5)])
def test_a_report_hides_the_rows_of_few_patients(tmp_path, having, hidden_below):
    site = table(tmp_path, visits(diet=np.where(having > AT, "tube", "normal")), group="patient_id", heldOut=0)
    assert min_cell(surveyed(site).sites) == hidden_below


@pytest.mark.parametrize(("told", "largest"), [([None] * 3, None), ([1, None], 1), ([2] * 500 + [8, 1], 8)])
def test_a_secure_sum_shows_the_most_rows_of_a_patient(tmp_path, told, largest):
    totals = added(with_patient_rows({"outcome/unlisted": 1}, rows) for rows in told)
    blank = surveyed(table(tmp_path, visits())).sites[0].summary
    assert total_summary(blank, defaultdict(int, totals)).patient_rows == largest


@pytest.mark.slow
def test_a_draft_names_the_columns_of_each_site(tmp_path):
    south = visits(seed=6, split=SIDES)
    south["mrn"] = south.pop("patient_id")
    files = [written(tmp_path / "north.csv", visits(split=SIDES)), written(tmp_path / "south.csv", south)]
    spec = Job.from_tables(files, label="ill", model="trees").spec
    assert spec.data.parameters["split"] == "split"
    assert [group.data.parameters["group"] for group in spec.client_groups] == ["patient_id", "mrn"]


@pytest.mark.parametrize(
    ("each", "parameters", "privacy", "is_refused"),
    [
        (3, {}, None, True),
        (1, {}, None, False),
        (3, {"group": "patient_id"}, None, False),
        (3, {"testPath": "rows.csv"}, None, False),
        (3, {}, {"differential": {"unit": "Client", "clipNorm": 1, "noiseMultiplier": 1, "maxEpsilon": 8}}, False),
    ],
)
def test_csv_refuses_to_part_a_patient_s_rows(tmp_path, monkeypatch, each, parameters, privacy, is_refused):
    monkeypatch.chdir(tmp_path)
    written(tmp_path / "rows.csv", visits(each=each, arm=AT % 2))
    data = DataConfig(name="csv", path="rows.csv", parameters={"label": "ill", "features": ["arm"], **parameters})
    names = {"job_uid": "job", "job_name": "job", "name": "site", "group": "site"}
    config = ClientConfig(**names, index=0, seed=0, data=data, model={"name": "logistic"}, privacy=privacy)
    order = column_order(config)
    if is_refused:
        with pytest.raises(ClientError, match=r"'patient_id' repeats.*data\.parameters\.group"):
            order.load(data, load_dataset)
    else:
        assert order.load(data, load_dataset).train.names == ("arm",)


@pytest.mark.parametrize("noise", [0, 3])
def test_the_time_of_follow_up_in_another_unit_is_no_input(tmp_path, noise):
    rng = np.random.default_rng(2)
    days = rng.integers(1, 900, 60)
    columns = visits(each=1, days=days, months=(days / 30.4 + rng.normal(0, noise, 60)).round(1))
    path = str(written(tmp_path / "rows.csv", columns))
    site = SiteTable(DataConfig(name="table", path=path, parameters={"time": "days", "event": "ill"}), "cox")
    survey, _ = pool([SurveyedSite(client=0, name="here", summary=summarise(site, Question(), OWN_CLIENT))], "cox")
    assert [error.partition(";")[0] for error in survey.errors] == (
        [] if noise else ["here: column 'months' gives the label away"]
    )


@pytest.mark.parametrize("valid", [[], ["placebo", "drug."]])
def test_a_level_with_a_stray_mark_at_one_site_is_refused_unless_it_is_valid(tmp_path, valid):
    (here,) = surveyed(table(tmp_path, visits(each=1))).sites
    marked = visits(each=1, seed=6, arm=np.resize(["drug.", "placebo"], 60))
    (east,) = surveyed(table(tmp_path, marked, recode={"arm": {"valid": valid}})).sites
    survey, _ = pool([here, east.model_copy(update={"client": 1, "name": "east"})], "logistic")
    assert any("drug., placebo at east" in error for error in survey.errors) == (not valid)
