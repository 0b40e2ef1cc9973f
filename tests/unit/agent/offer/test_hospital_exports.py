"""The patient's column and personal columns are recognised under the names that hospitals give them."""

import numpy as np
import pytest

from fedjob import Job
from fedjob_agent._offer.workload import offer_part
from fedjob_client.errors import DataError
from fedjob_workloads._tables.drafting.proposals import with_proposals
from fedjob_workloads._tables.drafting.request import TablesRequest
from fedjob_workloads._tables.offering.profiles import read_profiles
from fedjob_workloads._tables.offering.review import _check_fit
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.site.personal_columns import personal_columns
from fedjob_workloads._tables.survey.pooling import pool
from tests.support.visits import names, visits, written
from tests.unit.agent.offer.test_draft import Drafted
from tests.unit.agent.offer.test_patients import entry_of, without_ids
from tests.unit.client.datasets.test_reading import read
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL, Member
from tests.unit.workloads.tables.test_held_out_patients import surveyed, table

AT = np.arange(60)
IDS = 2_000_000 + 7919 * AT
PERSONAL = {
    "last_name": names(9)[AT % 9],
    "zip_cd": 50667 + AT % 4,
    "seen": 20230301 + AT % 28,
    "by": np.resize(["Dr Meyer", "Dr. Rossi", "Prof Ito"], 60),
}


def export(**by_patient):
    return without_ids(visits(**by_patient))


@pytest.mark.parametrize("ids", [IDS, AT + 1, IDS / 1, [f"K-{at}" for at in AT]])
def test_the_patient_is_recognised_by_the_cells(tmp_path, ids):
    columns = {"stay": 7_000_000 + np.arange(360) // 2} | export(chart=ids)
    columns["height"][7] = 17.2
    order = np.random.default_rng(0).permutation(360)
    site = table(tmp_path, {name: cells[order] for name, cells in columns.items()})
    assert site.train.table.likely_group == "chart"
    assert "'chart' repeats" in "".join(surveyed(site).errors)


def test_a_column_that_the_policy_offers_is_not_taken_for_the_patient():
    content = "patient_id,ill\n" + "".join(f"{IDS[at // 6]},{at % 2}\n" for at in range(360))
    assert read(content).likely_group == "patient_id"
    assert read(content, Wanted(released=frozenset({"patient_id", "ill"}))).likely_group is None


def test_a_hospital_is_no_patient(tmp_path):
    at = np.arange(300) % 30
    columns = without_ids(visits(300, 1, clinic=IDS[at], beds=100 + 7 * at, region=at % 4, name=names(30)[at]))
    assert table(tmp_path, columns).train.table.likely_group is None


def test_a_patient_index_is_noticed_but_stays_an_input(tmp_path):
    rows = table(tmp_path, {"Patient_index": AT // 5, "ill": AT % 2}).train.table
    assert (rows.likely_group, rows.columns["patient_index"].kind) == ("patient_index", "Number")


@pytest.mark.parametrize(
    ("title", "cells", "content"),
    [
        ("surgeon", ["MEYER, A", "Rossi"], "names"),
        ("surgeon", ["Consultant", "Trainee"], None),
        ("eye", ["DR mild", "DR severe"], None),
        ("area", ["LS1 4AP", "M1 1AE"], "postcodes or contact details"),
        ("has_zip_cd", [0, 1], None),
        ("taken", [202301311405, 202302010830], "dates"),
        ("op_dt", [44927, 45001], "dates"),
        ("dt", [180, 220], None),
        ("copies", [20231345, 19500000], None),
    ],
)
def test_the_values_decide_what_is_personal(tmp_path, title, cells, content):
    assert personal_columns(table(tmp_path, visits(**{title: np.resize(cells, 60)}))).get(title) == content


def test_a_job_with_personal_columns_warns_and_keeps_them(tmp_path):
    survey = surveyed(table(tmp_path, visits(**PERSONAL), numeric=["seen"]))
    (warning,) = (line for line in survey.warnings if "personal" in line)
    assert [key for key in PERSONAL if repr(key) in warning] == ["last_name", "zip_cd", "by"]
    assert "Meyer" in survey.model_dump_json()


def test_a_draft_counts_patients_and_offers_nothing_personal(tmp_path):
    site = Drafted(tmp_path, export(chart=IDS, pump=(AT < 2) * 1, **PERSONAL))
    assert entry_of(site)["group"] == "chart"
    assert [*site.columns] == ["age", "height", "arm", "ill", "pump", "pulse"]
    assert site.answer("pulse ~ pump").startswith(SMALL)


def test_an_earlier_policy_draws_warnings_and_needs_its_patients(tmp_path, caplog):
    offer = {name: {"kind": "Number"} for name in ("chart", "zip_cd", "pulse")} | {"by": {"kind": "Category"}}
    member = Member(tmp_path, export(chart=IDS, **PERSONAL), entry={"offer": offer})
    assert len(offer_part().site_offer(member.site, tmp_path / "state").data["patients"].columns) == 4
    assert "set it to 'chart'" in caplog.text
    assert "'zip_cd' is offered, but seems to have postcodes" in caplog.text
    assert member.answer("pulse ~ zip_cd + by").startswith("group: ")
    assert (
        Member(tmp_path, export(chart=IDS, **PERSONAL), entry={"offer": offer, "group": "chart"}).answer(
            "pulse ~ zip_cd"
        )
        == ACCEPTED
    )


@pytest.mark.parametrize(
    ("group", "remedy"), [("chart", "set data.patients.group to 'MRN'"), ("MRN", "--unset data.patients.offer.chart")]
)
def test_the_old_name_of_a_renamed_column_is_explained(tmp_path, group, remedy):
    offer = {"MRN": {"from": "chart", "kind": "Identifier"}, "chart": {}}
    policy = Member(tmp_path, export(chart=IDS), entry={"offer": offer, "group": group}).site
    with pytest.raises(DataError, match=f"'chart' is renamed.*{remedy}"):
        _check_fit(policy, "patients", read_profiles(policy, ["patients"])["patients"])


@pytest.mark.parametrize("group", [None, "patient_id"])
def test_a_site_without_a_group_is_named(tmp_path, group):
    (here,) = surveyed(table(tmp_path, visits(), group="patient_id")).sites
    (east,) = surveyed(table(tmp_path, visits(each=1), group=group)).sites
    survey, _ = pool([here, east.model_copy(update={"client": 1, "name": "east"})], "logistic")
    assert any(line.startswith("east: each row counts") for line in survey.warnings) == (group is None)


def test_the_note_on_a_group_names_the_sites(tmp_path):
    proposals = {"a": {"group": "mrn"}, "b": {"group": "chart"}, "c": {}}
    _, (note,) = with_proposals(TablesRequest(tables=[], parameters={}, folder=tmp_path), proposals)
    assert "'mrn' at a and 'chart' at b (none was chosen for c)" in note


@pytest.mark.slow
def test_a_drafted_manifest_ignores_personal_columns(tmp_path):
    file = written(tmp_path / "north.csv", export(chart=IDS, **PERSONAL))
    parameters = Job.from_tables([file], label="ill", model="trees", ignore=["arm"]).spec.data.parameters
    assert (parameters["group"], parameters["ignore"]) == ("chart", ["arm", *PERSONAL])
